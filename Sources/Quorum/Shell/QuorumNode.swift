package import Essentials
package import Logging
package import NIOCore
package import Raft
package import Storage

/// The shell of one replica of the metadata log: it tells the state machine what the network, the disk and
/// the clock say, and does what the state machine decides, in its order.
///
/// What happens is a `QuorumEvent` and comes in through `admit`; what the state machine wants done is a
/// `RaftEffect` and goes out through `perform`. `QuorumPhase` says what the node has at which time; beside
/// it are only the parts that outlive an absence from the quorum.
///
/// Everything runs on the control loop. The disk is written on other threads, which report back, and what
/// depends on durability leaves only after that report, because the state machine holds it until then.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
package final class QuorumNode: @unchecked Sendable {
    package typealias Options = QuorumOptions

    /// How often the recovery point is noted, at most.
    private static let checkpointInterval = TimeAmount.seconds(5)
    /// How long a leader that stops waits for the others to hear of it.
    private static let farewell = TimeAmount.milliseconds(300)

    let options: QuorumOptions
    package let eventLoop: any EventLoop
    let fileSystem: any FileSystem
    let logger: Logger
    let peers: any QuorumPeers
    weak var listener: (any QuorumListener)?
    /// Called when the replica can't take part, and never will by itself.
    package var onFailure: ((any Error) -> Void)?

    var phase = QuorumPhase.created
    var lastKnown = LastKnown()
    /// The last leader that was known.
    var lastLeader: NodeID?
    let threads = QuorumThreads()
    /// A controller's directory, locked from the start to the end.
    var directory: LogDirectory?
    let stateFile: QuorumStateFile
    private var timers: [RepeatedTask] = []
    private var lastToken: UInt64 = 0
    /// How often the log was opened.
    var participations = 0

    var addresses: PeerAddresses
    /// The offset after the last batch, or the last snapshot, that the listener was given.
    var deliveredOffset: Offset = 0
    /// The first records of a new cluster, for its first leader to write.
    package internal(set) var bootstrapRecords: [[UInt8]] = []
    /// What an observer knows to be committed.
    var commit = CommitNote()
    /// What an observer makes of the leaders that it meets.
    var recognition = LeaderRecognition()
    /// When a controller last said why nobody is elected.
    var standstill = StandstillNotice()
    /// The most bytes to ask a leader for; less when its answers don't arrive in time.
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

    // MARK: What is known

    var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    /// The present participation; `nil` while the node takes no part in the quorum.
    var running: Participation? {
        if case .running(let running) = phase { running } else { nil }
    }

    func isRunning(_ participation: Participation) -> Bool { running === participation }

    package var epoch: LeaderEpoch { running?.raft.election.epoch ?? .none }
    /// The epoch when the node last left the quorum.
    package var lastEpoch: LeaderEpoch { lastKnown.epoch }
    /// The end, exclusive, of what is known to be committed.
    package var highWatermark: Offset { max(running?.raft.highWatermark ?? 0, deliveredOffset) }
    package var logEndOffset: Offset { running?.raft.log.endOffset ?? lastKnown.endOffset }

    /// The voters in force, sorted by id; none while this node has not learned of any.
    package var voters: [Voter] {
        guard let running else { return lastKnown.voters }
        return running.raft.voterSet?.voters ?? []
    }

    func newToken() -> RequestToken {
        lastToken += 1
        return RequestToken(rawValue: lastToken)
    }

    // MARK: Starting and stopping

    /// Opens the log and takes part.
    ///
    /// - Throws: `QuorumError`, when what is on disk is unusable, in use, or another cluster's.
    package func start() throws {
        eventLoop.preconditionInEventLoop()
        guard case .created = phase else { return }
        threads.writer.start()
        threads.snapshots.start()
        peers.onDisconnect = { [weak self] peer in self?.handle(.connectionLost(to: peer)) }
        do throws(QuorumError) {
            if options.isController { directory = try lockDirectory() }
            try open(backTo: nil)
        } catch  where options.isController && error.isOfMetadataFiles {
            awaitRefetch(after: error)
        } catch {
            // Whoever repairs what is wrong may start another node here.
            closeFiles()
            threads.end()
            throw error
        }
        timers = [
            repeated(.checkpoint, every: Self.checkpointInterval),
            repeated(.everySecond, every: .seconds(1)),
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

    private func repeated(_ timer: QuorumTimer, every interval: TimeAmount) -> RepeatedTask {
        eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
            self?.handle(.timer(timer))
        }
    }

    /// Hands a leadership over, and closes the log.
    package func stop() async {
        let wasLeading = (try? await eventLoop.submit { self.resign() }.get()) ?? false
        if wasLeading {
            try? await eventLoop.scheduleTask(in: Self.farewell) {}.futureResult.get()
        }
        try? await eventLoop.submit { self.leaveForGood() }.get()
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

    /// Takes no part any more; what was begun on the disk goes on until the threads have ended.
    private func leaveForGood() {
        switch phase {
        case .created, .away, .corrupt: phase = .ended
        case .running(let running):
            phase = .stopping(running)
            lastKnown = LastKnown(running.raft)
            finish(running, requests: .stopped, callers: .stopped)
        case .stopping, .ended: break
        }
        peers.close()
    }

    /// Closes what is open on the disk; nothing writes there any more.
    private func closeFiles() {
        // The next start remembers less without it.
        try? commit.unwritten?.write(to: options.directoryPath, fileSystem)
        do throws(LogError) {
            if case .stopping(let last) = phase {
                try last.log.close(clean: true, committed: committedOffset(of: last))
            }
            try directory?.close(clean: true)
        } catch {
            logger.warning("the metadata log was not closed in order: \(error)")
        }
        phase = .ended
        directory = nil
    }
}

/// The threads that do what would hold up the event loop.
struct QuorumThreads {
    /// Makes the log durable.
    let flusher = LogFlusher(threads: 1)
    /// Writes small files, one after the other.
    let writer = WorkerPool(name: "quorum-writer", threads: 1)
    /// One thread for the snapshot that is taken, and one for the one that is fetched or loaded.
    let snapshots = WorkerPool(name: "quorum-snapshot", threads: 2)

    /// Ends them after a start that failed: nobody stops that node.
    func end() {
        flusher.stop()
        writer.stop()
        snapshots.stop()
    }

    /// Ends them once they have done what was submitted.
    func stop() async {
        flusher.stop()
        await writer.shutdown()
        await snapshots.shutdown()
    }
}
