package import Essentials
package import Logging
package import NIOCore
package import Raft
package import Storage

/// The driver of one metadata log replica: it connects `RaftNode` to the network, the disk and the clock.
///
/// Inputs are `QuorumEvent`s and enter through `handle`; outputs are `RaftEffect`s and leave through `perform`.
/// `QuorumPhase` holds the state of each phase; the fields here survive leaving and rejoining the quorum.
///
/// Everything runs on the control loop. Other threads write to disk and report back, and the state machine holds every
/// message that depends on durability until then.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
package final class QuorumNode: @unchecked Sendable {
    package typealias Options = QuorumOptions

    /// The minimum interval between checkpoints.
    private static let checkpointInterval = TimeAmount.seconds(5)
    /// How long a stopping leader waits for its EndQuorumEpoch requests to arrive.
    private static let resignationGracePeriod = TimeAmount.milliseconds(300)

    let options: QuorumOptions
    package let eventLoop: any EventLoop
    let fileSystem: any FileSystem
    let logger: Logger
    let peers: any QuorumPeers
    weak var listener: (any QuorumListener)?
    /// Called when the replica has permanently left the quorum after an error.
    package var onFailure: ((any Error) -> Void)?

    var phase = QuorumPhase.created
    var lastKnown = LastKnown()
    var lastLeader: NodeID?
    let threads = QuorumThreads()
    /// A controller's directory, locked while the node runs.
    var directory: LogDirectory?
    let stateFile: QuorumStateFile
    private var timers: [RepeatedTask] = []
    private var lastToken: UInt64 = 0
    /// The number of times that the log was opened.
    var sessionCount = 0

    var addresses: PeerAddresses
    /// The end offset of the last batch or snapshot delivered to the listener.
    var deliveredOffset: Offset = 0
    /// The first records of a new cluster, for its first leader to write.
    package internal(set) var bootstrapRecords: [[UInt8]] = []
    /// An observer's latest known commit.
    var commit = CommitCheckpoint()
    var verification = LeaderVerification()
    var electionStall = ElectionStallMonitor()
    /// The current fetch size, which is halved when a fetch times out.
    var fetchBytes: Int

    package init(
        options: QuorumOptions, listener: any QuorumListener, peers: any QuorumPeers,
        eventLoop: any EventLoop, fileSystem: any FileSystem = .local, logger: Logger
    ) {
        self.options = options
        self.fileSystem = fileSystem
        self.listener = listener
        self.peers = peers
        self.eventLoop = eventLoop
        self.logger = logger
        fetchBytes = options.maxFetchBytes
        stateFile = QuorumStateFile(directory: options.directoryPath, fileSystem: fileSystem)
        addresses = PeerAddresses(
            local: options.local, listener: options.listener,
            bootstrapServers: options.bootstrapServers)
    }

    // MARK: State

    var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    /// The current session; `nil` while the node is out of the quorum.
    var running: QuorumSession? {
        if case .running(let running) = phase { running } else { nil }
    }

    func isRunning(_ session: QuorumSession) -> Bool { running === session }

    package var epoch: LeaderEpoch { running?.raft.election.epoch ?? .none }
    /// The epoch when the node last left the quorum.
    package var lastEpoch: LeaderEpoch { lastKnown.epoch }
    /// The end, exclusive, of what is known to be committed.
    package var highWatermark: Offset { max(running?.raft.highWatermark ?? 0, deliveredOffset) }
    package var logEndOffset: Offset { running?.raft.log.endOffset ?? lastKnown.endOffset }

    /// The current voters, sorted by id; empty if none are known.
    package var voters: [Voter] {
        guard let running else { return lastKnown.voters }
        return running.raft.voterSet?.voters ?? []
    }

    func newToken() -> RequestToken {
        lastToken += 1
        return RequestToken(rawValue: lastToken)
    }

    // MARK: Starting and stopping

    /// Opens the log and joins the quorum.
    ///
    /// - Throws: `QuorumError` if the directory is unusable, locked, or belongs to another cluster.
    package func start() throws {
        eventLoop.preconditionInEventLoop()
        guard case .created = phase else { return }
        threads.writer.start()
        threads.snapshots.start()
        peers.onDisconnect = { [weak self] peer in self?.handle(.connectionLost(to: peer)) }
        do throws(QuorumError) {
            if options.isController { directory = try lockDirectory() }
            try open(resumingWith: nil)
        } catch  where options.isController && error.requiresRefetch {
            awaitRefetch(after: error)
        } catch {
            // Release the directory, so that another node can start here after a repair.
            closeFiles()
            threads.end()
            throw error
        }
        timers = [
            scheduleRepeating(.checkpoint, every: Self.checkpointInterval),
            scheduleRepeating(.everySecond, every: .seconds(1)),
        ]
        step(.timePassed)
    }

    private func lockDirectory() throws(QuorumError) -> LogDirectory {
        do throws(LogError) {
            return try LogDirectory.open(options.directoryPath, fileSystem: fileSystem)
        } catch {
            throw .storage(error)
        }
    }

    private func scheduleRepeating(_ timer: QuorumTimer, every interval: TimeAmount) -> RepeatedTask
    {
        eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
            self?.handle(.timer(timer))
        }
    }

    /// Resigns if this node leads, and closes the log.
    package func stop() async {
        let wasLeading = (try? await eventLoop.submit { self.resign() }.get()) ?? false
        if wasLeading {
            try? await eventLoop.scheduleTask(in: Self.resignationGracePeriod) {}.futureResult.get()
        }
        try? await eventLoop.submit { self.leavePermanently() }.get()
        await threads.stop()
        try? await eventLoop.submit { self.closeFiles() }.get()
    }

    /// Returns whether this node was the leader.
    private func resign() -> Bool {
        for timer in timers { timer.cancel() }
        timers = []
        guard let running, case .leader = running.raft.role else { return false }
        handle(.caller(.resign))
        return true
    }

    /// Leaves the quorum; disk operations in progress continue until the threads stop.
    private func leavePermanently() {
        switch phase {
        case .created, .reopening, .corrupt: phase = .ended
        case .running(let running):
            phase = .stopping(running)
            lastKnown = LastKnown(running.raft)
            failPendingRequests(running, requests: .stopped, callers: .stopped)
        case .stopping, .ended: break
        }
        peers.close()
    }

    /// Closes all files; no thread may be writing any more.
    private func closeFiles() {
        // If this fails, the next start uses an older checkpoint.
        try? commit.pendingWrite?.write(to: options.directoryPath, fileSystem)
        do throws(LogError) {
            if case .stopping(let last) = phase {
                try last.log.close(clean: true, committed: committedOffset(of: last))
            }
            try directory?.close(clean: true)
        } catch {
            logger.warning("failed to close the metadata log cleanly: \(error)")
        }
        phase = .ended
        directory = nil
    }
}

/// The threads for blocking disk work.
struct QuorumThreads {
    /// Makes the log durable.
    let flusher = LogFlusher(threads: 1)
    /// Writes small files sequentially.
    let writer = WorkerPool(name: "quorum-writer", threads: 1)
    /// One thread for the snapshot that is taken, and one for the one that is fetched or loaded.
    let snapshots = WorkerPool(name: "quorum-snapshot", threads: 2)

    /// Stops the threads after a failed start, because `stop` is never called then.
    func end() {
        flusher.stop()
        writer.stop()
        snapshots.stop()
    }

    /// Stops the threads after they have finished the submitted work.
    func stop() async {
        flusher.stop()
        await writer.shutdown()
        await snapshots.shutdown()
    }
}
