import Configuration
package import Controller
import DequeModule
package import Essentials
import Logging
package import NIOCore
import NodeCore
import Replication
import Storage
import Synchronization

/// The replicas of one data event loop, and what they share: what is known of brokers, the timer, and the way
/// back for flush results.
package final class ReplicaShard: @unchecked Sendable {
    // Sendable: but for `flushed` and `stalls`, which have their own locks, everything is touched on `eventLoop` only.

    private struct FlushResult: Sendable {
        var replica: Replica
        var ticket: FlushTicket
        var result: Result<Void, LogError>
    }

    struct FollowerReads: Hashable {
        var follower: NodeID
        var disk: ObjectIdentifier
        /// Whether they are for replicas that are being added, which hold up no others.
        var areCopies: Bool

        init(_ read: FollowerRead) {
            follower = read.follower
            disk = ObjectIdentifier(read.disk)
            areCopies = read.isCopy
        }
    }

    /// What the log tells of a partition that is led here from now on.
    struct Leadership {
        var partition: String
        var epoch: LeaderEpoch
        var logEndOffset: Offset
    }

    package let eventLoop: any EventLoop
    package private(set) var replicas: [TopicPartition: Replica] = [:]
    private(set) var brokers: [NodeID: BrokerStatus] = [:]
    private(set) var addresses: [NodeID: Endpoint] = [:]
    /// How long a follower may lag.
    private(set) var maxReplicaLag: Duration
    /// How long a write may wait for a few followers alone.
    private(set) var maxWriteWait: Duration
    /// How many reads there are for each follower from each disk; counted apart, so that a disk that hangs
    /// does not hold up reads from others.
    private var followerReads: [FollowerReads: Int] = [:]
    /// The partitions that wait until there may be another read for their follower, in their order.
    private(set) var awaitingRead: [FollowerReads: Deque<FollowedPartition>] = [:]
    private var timer: RepeatedTask?
    /// The replicas that wait for time to pass: usually a few of thousands.
    private var awake: [Replica] = []
    /// Those that wait for a time that is far away: there may be thousands, for as long as a follower may lag.
    private var dozing: [Replica] = []
    /// Those that clients write to or read from, or did so lately.
    private var busy: [Replica] = []
    private var ticks = 0
    private var newLeaderships: [Leadership] = []
    package let waitingFetches = WaitingFetches()
    /// What clients do with the topics here, for metrics.
    package let traffics: TopicTraffics
    /// How long clients have lately waited for the acknowledgement of what they wrote.
    var writeWaits = DurationHistogram.writeLatencies
    /// Those whose logs are flushed at the end of this turn of the loop.
    private var unflushed: [Replica] = []
    private var stallDetector = StallDetector()
    /// What the last `detectStalls` found, each in a sentence; a lock, so that it can be read while the loop is busy.
    let stalls = Mutex<[String]>([])
    // A lock, because flusher threads report here: many results cross over in one hop.
    private let flushed = Mutex<[FlushResult]>([])

    /// How often deadlines of clients and of followers are looked at.
    private static let tickInterval = TimeAmount.milliseconds(20)
    /// After so many ticks those that doze are looked at; what is due earlier than `nearby` does not doze.
    private static let ticksOfDoze = 25
    private static let nearby = Duration.seconds(1)

    /// - Parameter measuredTopics: the topics that have metrics of their own; shared by all shards.
    init(
        eventLoop: any EventLoop, maxReplicaLag: Duration, maxWriteWait: Duration,
        measuredTopics: MeasuredNames = MeasuredNames(limit: 0)
    ) {
        traffics = TopicTraffics(measuredTopics)
        self.eventLoop = eventLoop
        self.maxReplicaLag = maxReplicaLag
        self.maxWriteWait = maxWriteWait
    }

    package var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    func start() {
        eventLoop.preconditionInEventLoop()
        timer = eventLoop.scheduleRepeatedTask(
            initialDelay: Self.tickInterval, delay: Self.tickInterval
        ) { [unowned self] _ in
            let now = self.now
            waitingFetches.look(now: now)
            ticks += 1
            if ticks % Self.ticksOfDoze == 0 { endDoze() }
            guard !awake.isEmpty else { return }
            let replicas = awake
            awake = []
            for replica in replicas {
                let isDeferred = replica.timer.fire(now: now, horizon: now + Self.nearby)
                if isDeferred { dozing.append(replica) }
            }
        }
    }

    private func endDoze() {
        let replicas = dozing
        dozing = []
        for replica in replicas { replica.timer.endDeferral() }
    }

    /// Has `replica` tick until nothing there waits for time any more; see `ReplicaTimer.arm`.
    func tick(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        awake.append(replica)
    }

    private func stop() {
        eventLoop.preconditionInEventLoop()
        timer?.cancel()
        timer = nil
        awake = []
        dozing = []
        busy = []
        replicas = [:]
    }

    /// Writes down which partitions are led here from now on: a line for each of the first ten of one turn of the loop,
    /// and one that counts the others.
    func began(_ leadership: Leadership, _ logger: Logger) {
        // The controller tells of new partitions.
        guard leadership.epoch > 0 else { return }
        newLeaderships.append(leadership)
        guard newLeaderships.count == 1 else { return }
        eventLoop.execute { [self] in
            for new in newLeaderships.prefix(10) {
                logger.info(
                    "leading",
                    metadata: [
                        "partition": "\(new.partition)", "epoch": "\(new.epoch)",
                        "logEndOffset": "\(new.logEndOffset)",
                    ])
            }
            if newLeaderships.count > 10 {
                logger.info(
                    "leading more partitions", metadata: ["count": "\(newLeaderships.count - 10)"])
            }
            newLeaderships = []
        }
    }

    /// Lets every leader here remove what its topic keeps no longer.
    ///
    /// - Parameter wallClock: milliseconds since 1970.
    func retain(wallClock: Int64) {
        eventLoop.preconditionInEventLoop()
        for replica in replicas.values { replica.retention.enforce(wallClock: wallClock) }
    }

    /// Has the traffic of `replica` looked at until there is none any more.
    func watchTraffic(of replica: Replica) {
        eventLoop.preconditionInEventLoop()
        busy.append(replica)
    }

    /// The loads that differ noticeably from what was told last; see `ReplicaTraffic.takeLoad`.
    ///
    /// - Parameter ofAll: also replicas are looked at that have no traffic.
    package func takeLoads(
        isComplete: Bool, ofAll: Bool, atLeast gap: Duration
    ) -> [LoadReport.Partition] {
        eventLoop.preconditionInEventLoop()
        var loads: [LoadReport.Partition] = []
        for replica in ofAll ? Array(replicas.values) : busy {
            guard let load = replica.traffic.takeLoad(isComplete: isComplete, atLeast: gap) else {
                continue
            }
            loads.append(LoadReport.Partition(id: replica.id, load: load))
        }
        busy.removeAll { !$0.traffic.isActive || $0.isClosed }
        return loads
    }

    /// What is to be noted of the logs here: those whose high watermark or durable end has moved.
    func takeCheckpoints() -> [(disk: ReplicaDisk, logs: [String: LogCheckpoint])] {
        eventLoop.preconditionInEventLoop()
        var byDisk: [ObjectIdentifier: (disk: ReplicaDisk, logs: [String: LogCheckpoint])] = [:]
        // Some at a time: after the death of a broker thousands of logs have a new epoch.
        var epochFiles = 100
        for replica in replicas.values {
            if epochFiles > 0, replica.inService?.log.askForEpochFile() == true {
                epochFiles -= 1
                replica.flusher.schedule()
            }
            guard let disk = replica.inService?.disk, let checkpoint = replica.takeCheckpoint()
            else { continue }
            byDisk[ObjectIdentifier(disk), default: (disk, [:])].logs[replica.name] = checkpoint
        }
        return Array(byDisk.values)
    }

    /// Looks for partitions that make no progress.
    ///
    /// - Parameter transactionTimeout: the longest that a transaction may stay open.
    func detectStalls(transactionTimeout: Duration) {
        eventLoop.preconditionInEventLoop()
        let samples = replicas.values.flatMap {
            $0.stallSamples(transactionTimeout: transactionTimeout)
        }
        let findings = stallDetector.update(samples, now: now)
        stalls.withLock { $0 = findings }
    }

    /// Ends all service here; the logs are the caller's to close.
    func closeAll() -> [(opened: OpenedLog, highWatermark: Offset)] {
        eventLoop.preconditionInEventLoop()
        let logs = replicas.values.compactMap {
            replica -> (opened: OpenedLog, highWatermark: Offset)? in
            switch replica.close(isRemoved: false) {
            case .log(let opened): (opened, replica.highWatermark)
            case .unopened, .nothing: nil
            }
        }
        stop()
        return logs
    }

    func add(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        replicas[replica.id] = replica
    }

    func remove(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        if replicas[replica.id] === replica { replicas[replica.id] = nil }
    }

    func update(brokers: [NodeID: BrokerStatus], at addresses: [NodeID: Endpoint]) {
        eventLoop.preconditionInEventLoop()
        self.addresses = addresses
        self.brokers = brokers
        for replica in replicas.values { replica.standingChanged() }
    }

    func update(maxReplicaLag: Duration, maxWriteWait: Duration) {
        eventLoop.preconditionInEventLoop()
        guard maxReplicaLag != self.maxReplicaLag || maxWriteWait != self.maxWriteWait else {
            return
        }
        self.maxReplicaLag = maxReplicaLag
        self.maxWriteWait = maxWriteWait
        for replica in replicas.values { replica.standingChanged() }
    }

    /// Whether there may be this one, too; `end` ends it.
    func begin(_ read: FollowerRead) -> Bool {
        eventLoop.preconditionInEventLoop()
        let count = followerReads[FollowerReads(read), default: 0]
        guard count < FollowerRead.limit else { return false }
        followerReads[FollowerReads(read)] = count + 1
        return true
    }

    func end(_ read: FollowerRead) {
        eventLoop.preconditionInEventLoop()
        let count = followerReads[FollowerReads(read), default: 0]
        invariant(count > 0, "a read for \(read.follower) ended twice")
        followerReads[FollowerReads(read)] = count > 1 ? count - 1 : nil
        wakeFollowerReads()
    }

    /// Has `partition` looked at again when there may be another read like `read`.
    func awaitTurn(of read: FollowerRead, for partition: FollowedPartition) {
        eventLoop.preconditionInEventLoop()
        guard !partition.isAwaitingRead else { return }
        partition.isAwaitingRead = true
        awaitingRead[FollowerReads(read), default: []].append(partition)
    }

    /// Forgets the partitions of a stream that is over: as long as a disk hangs, nobody else would.
    func endWaiting(for feed: FollowerFeed) {
        eventLoop.preconditionInEventLoop()
        for (key, waiting) in awaitingRead where key.follower == feed.stream.follower {
            let others = waiting.filter { $0.feed !== feed }
            awaitingRead[key] = others.isEmpty ? nil : Deque(others)
        }
    }

    /// Lets the next of those that wait look, wherever there may be another read.
    ///
    /// Called also after they have looked, since one of them may not have needed the disk any more.
    func wakeFollowerReads() {
        guard !awaitingRead.isEmpty else { return }
        for (key, var waiting) in awaitingRead
        where followerReads[key, default: 0] < FollowerRead.limit {
            while let next = waiting.popFirst() {
                next.isAwaitingRead = false
                guard next.isAsking, !next.feed.isOver else { continue }
                next.newsArrived()
                break
            }
            awaitingRead[key] = waiting.isEmpty ? nil : waiting
        }
    }

    /// Has `ReplicaFlusher.takeScheduled` called at the end of this turn of the loop.
    func flushSoon(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        unflushed.append(replica)
        if unflushed.count == 1 { eventLoop.execute { self.flushDue() } }
    }

    /// Hands all flushes that are due to the log directories' flushers, and their results back to the replicas.
    private func flushDue() {
        let replicas = unflushed
        unflushed = []
        var flushes: [(flusher: LogFlusher, tickets: [LogFlusher.Flush])] = []
        for replica in replicas {
            guard let (ticket, flusher) = replica.flusher.takeScheduled() else { continue }
            let completion: LogFlusher.Completion = { result in
                self.note(FlushResult(replica: replica, ticket: ticket, result: result))
            }
            if let index = flushes.firstIndex(where: { $0.flusher === flusher }) {
                flushes[index].tickets.append((ticket, completion))
            } else {
                flushes.append((flusher, [(ticket, completion)]))
            }
        }
        for (flusher, tickets) in flushes { flusher.submit(tickets) }
    }

    /// On a thread of a flusher.
    private func note(_ result: FlushResult) {
        let isFirst = flushed.withLock { results in
            results.append(result)
            return results.count == 1
        }
        guard isFirst else { return }
        eventLoop.execute { self.handOutFlushResults() }
    }

    private func handOutFlushResults() {
        let results = flushed.withLock { results in
            defer { results = [] }
            return results
        }
        for flush in results { flush.replica.flusher.completed(flush.ticket, flush.result) }
        // What was appended meanwhile need not wait for another turn.
        flushDue()
    }
}
