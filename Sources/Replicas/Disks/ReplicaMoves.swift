import Essentials
import Logging
import NIOCore
package import Storage
import Synchronization

/// The moves of replicas between this broker's log directories, which run one at a time; thread-safe.
package final class ReplicaMoves: Sendable {
    package final class Move: Sendable {
        package let replica: Replica
        package let target: ReplicaDisk
        package let progress = LogCopy.Progress()
        /// Limits the copy rate, and is stopped to cancel the move.
        fileprivate let throttle: IOThrottle
        private let reason = Mutex<String?>(nil)

        /// - Parameter rate: bytes per second; 0 for no limit.
        init(replica: Replica, target: ReplicaDisk, rate: Int) {
            self.replica = replica
            self.target = target
            throttle = IOThrottle(bytesPerSecond: rate > 0 ? Int64(rate) : nil)
        }

        var isCancelled: Bool { throttle.isStopping }
        package var failure: String? { reason.withLock { $0 } }

        func cancel() { throttle.stop() }
        func fail(_ reason: String) { self.reason.withLock { $0 = reason } }
    }

    private struct State {
        /// The queued, running and failed moves; a failed one stays until it is retried.
        var moves: [TopicPartition: Move] = [:]
        var isStopping = false
    }

    private let state = Mutex(State())

    /// Registers a move in place of an earlier one of the same replica, or returns `false` if the broker is stopping.
    func begin(_ move: Move) -> Bool {
        let earlier = state.withLock { state -> Move? in
            guard !state.isStopping else { return move }
            return state.moves.updateValue(move, forKey: move.replica.id)
        }
        earlier?.cancel()
        return earlier !== move
    }

    func cancel(_ id: TopicPartition) {
        state.withLock { $0.moves.removeValue(forKey: id) }?.cancel()
    }

    func ended(_ move: Move) {
        state.withLock { state in
            if state.moves[move.replica.id] === move { state.moves[move.replica.id] = nil }
        }
    }

    package var all: [Move] { state.withLock { Array($0.moves.values) } }

    func stop() {
        let moves = state.withLock { state in
            state.isStopping = true
            return Array(state.moves.values)
        }
        for move in moves { move.cancel() }
    }
}

extension ReplicaManager {
    /// The replica is paused for the final copy once at most this many bytes remain.
    private static let maxFinalBytes = 4 << 20
    /// The move fails after this many rounds, because producers write as fast as it copies.
    private static let maxRounds = 100

    /// Starts moving a replica to another log directory.
    ///
    /// - Parameter rate: bytes per second; 0 for no limit.
    package func move(_ replica: Replica, to target: ReplicaDisk, rate: Int) {
        let move = ReplicaMoves.Move(replica: replica, target: target, rate: rate)
        guard moves.begin(move) else { return }
        pools.moves.run { [self] in
            do throws(LogError) {
                try perform(move)
                moves.ended(move)
            } catch {
                if move.isCancelled { return moves.ended(move) }
                logger.error(
                    "failed to move a replica",
                    metadata: [
                        "partition": "\(replica.name)", "to": "\(target.directory.path)",
                        "error": "\(error)",
                    ])
                move.fail("\(error)")
            }
        }
    }

    private func perform(_ move: ReplicaMoves.Move) throws(LogError) {
        let replica = move.replica
        guard let source = onLoop(replica, { $0.inService?.disk }) else { throw .closed }
        guard source !== move.target else { return }
        let copy = try LogCopy(
            of: replica.folder, from: source.directory, to: move.target.directory,
            progress: move.progress)
        logger.info(
            "moving a replica",
            metadata: [
                "partition": "\(replica.name)", "from": "\(source.directory.path)",
                "to": "\(move.target.directory.path)",
            ])
        do throws(LogError) {
            var round = 0
            while true {
                guard let plan = onLoop(replica, { $0.log?.copyPlan() }) else {
                    throw .closed
                }
                if round > 0, copy.remainingBytes(of: plan) <= Self.maxFinalBytes { break }
                guard round < Self.maxRounds else {
                    throw .offline("records arrive as fast as they are copied; raise the rate")
                }
                try checkFreeSpace(for: copy.remainingBytes(of: plan), on: move.target)
                round += 1
                try copy.copy(plan) { count throws(LogError) in
                    guard !move.isCancelled else { throw .closed }
                    move.throttle.wait(after: count)
                }
            }
            guard !move.isCancelled else { throw .closed }
        } catch {
            copy.abandon()
            throw error
        }
        try finish(move, copy, from: source)
    }

    /// C19: rejects a copy that would fill the target disk, which would take the replicas there offline.
    private func checkFreeSpace(for bytes: Int, on target: ReplicaDisk) throws(LogError) {
        let directory = target.directory
        guard let free = (try? directory.fileSystem.space(at: directory.path))?.free, free < bytes
        else { return }
        throw .offline(
            "\(directory.path) has \(free) bytes free, and the move needs \(bytes); free some space there"
        )
    }

    /// Pauses the replica, copies the rest of its log, and switches to the copy.
    private func finish(
        _ move: ReplicaMoves.Move, _ copy: LogCopy, from source: ReplicaDisk
    ) throws(LogError) {
        let replica = move.replica
        // Neither directory may be reopened after a failure until it is settled which of the two logs is current.
        let fences = [source.fence, move.target.fence].filter { $0.beginWriting() }
        defer { for fence in fences { fence.endWriting() } }
        guard fences.count == 2 else {
            copy.abandon()
            throw .offline("a log directory failed during the move")
        }
        var paused: (opened: OpenedLog, highWatermark: Offset)?
        while paused == nil {
            switch onLoop(replica, { $0.pause() }) {
            case .paused(let opened, let highWatermark):
                paused = (opened, highWatermark)
            case .busy where !move.isCancelled:
                move.throttle.sleep(.milliseconds(2))
            case .busy, .unavailable, nil:
                copy.abandon()
                throw .closed
            }
        }
        guard let (opened, highWatermark) = paused else { return }
        let folder = replica.folder
        var failure: LogError?
        var leftover: String?
        do throws(LogError) {
            leftover = try copy.finish(opened.log, highWatermark: highWatermark)
            disks.recordPlacement(folder, to: move.target)
        } catch {
            failure = error
            copy.abandon()
        }
        let result: Result<(OpenResult, Offset), LogError>
        do throws(LogError) {
            // If the copy failed, the old log is reopened; it is unchanged, but may be closed.
            if failure != nil { try source.directory.closeLog(opened.log) }
            let disk = failure == nil ? move.target : source
            var config = LogConfig()
            replica.initialSettings.apply(to: &config)
            let (log, report) = try disk.directory.openLog(
                folder.name, config: config, options: RecoveryOptions(failsIfUnreadable: true))
            let opened = OpenedLog(log: log, disk: disk)
            if case .corrupt(let offset, _) = report.outcome {
                result = .success(
                    (.corrupt(CorruptLog(opened: opened, offset: offset)), highWatermark))
            } else {
                result = .success((.healthy(opened), highWatermark))
            }
        } catch {
            // The replica abandons a log of a failed directory, for which it needs to know what is durable.
            let isAbandoned = failure != nil && source.hasFailed
            result = isAbandoned ? .success((.healthy(opened), highWatermark)) : .failure(error)
        }
        replica.eventLoop.execute { self.returnLog(replica, result) }
        if let failure { throw failure }
        logger.info(
            "a replica was moved",
            metadata: [
                "partition": "\(replica.name)", "to": "\(move.target.directory.path)",
                "bytes": "\(move.progress.total)",
            ])
        guard let leftover else { return }
        do throws(LogError) {
            try source.directory.removeDeleted(leftover)
        } catch {
            // The next start finishes it.
            logger.error(
                "failed to remove the old files of a moved log",
                metadata: ["path": "\(source.directory.path)/\(leftover)", "error": "\(error)"])
        }
    }

    /// Runs `body` on the replica's event loop and waits for it; returns `nil` if the loop has shut down.
    private func onLoop<T: Sendable>(
        _ replica: Replica, _ body: @escaping @Sendable (Replica) -> T?
    ) -> T? {
        try? replica.eventLoop.submit { body(replica) }.wait()
    }
}
