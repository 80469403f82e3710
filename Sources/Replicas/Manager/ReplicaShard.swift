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

/// The replicas of one data event loop, with their shared broker statuses, timer and flush queue.
package final class ReplicaShard: @unchecked Sendable {
    // Sendable: `flushResults` and `stalls` are locked; everything else is confined to `eventLoop`.

    private struct FlushResult: Sendable {
        var replica: Replica
        var ticket: FlushTicket
        var result: Result<Void, LogError>
    }

    struct ReadSlotKey: Hashable {
        var follower: NodeID
        var disk: ObjectIdentifier
        /// Whether the reads are for adding replicas, which must not delay other reads.
        var areThrottled: Bool

        init(_ read: FollowerRead) {
            follower = read.follower
            disk = ObjectIdentifier(read.disk)
            areThrottled = read.isThrottled
        }
    }

    /// A new leadership, for logging.
    struct Leadership {
        var partition: String
        var epoch: LeaderEpoch
        var logEndOffset: Offset
    }

    package let eventLoop: any EventLoop
    package private(set) var replicas: [TopicPartition: Replica] = [:]
    private(set) var brokers: [NodeID: BrokerStatus] = [:]
    private(set) var addresses: [NodeID: Endpoint] = [:]
    private(set) var maxReplicaLag: Duration
    /// How long a write may wait for a minority of the ISR (P23).
    private(set) var maxWriteWait: Duration
    /// The running reads per follower and disk, counted separately so that a hung disk does not block other disks.
    private var followerReads: [ReadSlotKey: Int] = [:]
    /// The partitions that wait for a read slot, in order.
    private(set) var awaitingRead: [ReadSlotKey: Deque<FollowedPartition>] = [:]
    private var timer: RepeatedTask?
    /// The replicas with a near deadline, usually a few out of thousands.
    private var nearDeadlineReplicas: [Replica] = []
    /// The replicas with a distant deadline, such as the maximum follower lag; there may be thousands.
    private var deferredReplicas: [Replica] = []
    /// The replicas with recent client traffic.
    private var activeReplicas: [Replica] = []
    private var ticks = 0
    private var newLeaderships: [Leadership] = []
    package let waitingFetches = WaitingFetches()
    /// The client traffic by topic, for metrics.
    package let topicTraffic: TopicTrafficRegistry
    package internal(set) var replicationCounts = ReplicationCounts()
    /// The recent produce latencies, for the adaptive replication throttle.
    var produceLatencies = DurationHistogram.writeLatencies
    /// The replicas to flush at the end of this event loop tick.
    private var replicasToFlush: [Replica] = []
    private var stallDetector = StallDetector()
    /// The findings of the last `detectStalls`; locked, so that they can be read while the loop is busy.
    let stalls = Mutex<[String]>([])
    // Locked, because flusher threads append here, so that many results reach the loop in one task.
    private let flushResults = Mutex<[FlushResult]>([])

    /// The interval at which client and follower deadlines are checked.
    private static let tickInterval = TimeAmount.milliseconds(20)
    /// Deferred replicas are checked once in this many ticks; a deadline within `deferralHorizon` is never deferred.
    private static let ticksPerDeferral = 25
    private static let deferralHorizon = Duration.seconds(1)
    /// Idle logs return memory above their share of `log.tail.cache.max.bytes` once in this many ticks.
    private static let ticksPerCacheTrim = 250

    /// - Parameter measuredTopics: the topics that have metrics of their own; shared by all shards.
    init(
        eventLoop: any EventLoop, maxReplicaLag: Duration, maxWriteWait: Duration,
        measuredTopics: MetricLabelLimiter = MetricLabelLimiter(limit: 0)
    ) {
        topicTraffic = TopicTrafficRegistry(measuredTopics)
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
            waitingFetches.expire(now: now)
            ticks += 1
            if ticks % Self.ticksPerDeferral == 0 { endDeferrals() }
            if ticks % Self.ticksPerCacheTrim == 0 {
                for replica in replicas.values { replica.log?.trimTailCache() }
            }
            guard !nearDeadlineReplicas.isEmpty else { return }
            let replicas = nearDeadlineReplicas
            nearDeadlineReplicas = []
            for replica in replicas {
                let isDeferred = replica.timer.fire(now: now, horizon: now + Self.deferralHorizon)
                if isDeferred { deferredReplicas.append(replica) }
            }
        }
    }

    private func endDeferrals() {
        let replicas = deferredReplicas
        deferredReplicas = []
        for replica in replicas { replica.timer.endDeferral() }
    }

    /// Checks the replica's deadlines on every tick until it has none; see `ReplicaTimer.arm`.
    func scheduleTick(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        nearDeadlineReplicas.append(replica)
    }

    private func stop() {
        eventLoop.preconditionInEventLoop()
        timer?.cancel()
        timer = nil
        nearDeadlineReplicas = []
        deferredReplicas = []
        activeReplicas = []
        replicas = [:]
    }

    /// Logs a new leadership: one line each for the first ten in a tick, and a count of the rest.
    func logLeadership(_ leadership: Leadership, _ logger: Logger) {
        // The controller logs new partitions.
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

    /// Enforces retention on every leader of this shard.
    ///
    /// - Parameter wallClock: milliseconds since 1970.
    func enforceRetention(wallClock: Int64) {
        eventLoop.preconditionInEventLoop()
        for replica in replicas.values { replica.retention.enforce(wallClock: wallClock) }
    }

    /// Includes the replica in load reports until it is idle.
    func watchTraffic(of replica: Replica) {
        eventLoop.preconditionInEventLoop()
        activeReplicas.append(replica)
    }

    /// Returns the loads that differ significantly from the last report; see `ReplicaTraffic.takeLoad`.
    ///
    /// - Parameter includingIdle: whether to include idle replicas.
    package func collectLoads(
        isComplete: Bool, includingIdle: Bool, minInterval gap: Duration
    ) -> [LoadReport.Partition] {
        eventLoop.preconditionInEventLoop()
        var loads: [LoadReport.Partition] = []
        for replica in includingIdle ? Array(replicas.values) : activeReplicas {
            guard let load = replica.traffic.takeLoad(isComplete: isComplete, minInterval: gap)
            else {
                continue
            }
            loads.append(LoadReport.Partition(id: replica.id, load: load))
        }
        activeReplicas.removeAll { !$0.traffic.isActive || $0.isClosed }
        return loads
    }

    /// Returns the checkpoints of the logs whose high watermark or durable end has moved.
    func takeCheckpoints() -> [(disk: ReplicaDisk, logs: [String: LogCheckpoint])] {
        eventLoop.preconditionInEventLoop()
        var byDisk: [ObjectIdentifier: (disk: ReplicaDisk, logs: [String: LogCheckpoint])] = [:]
        // Limited per call, because a broker failure gives thousands of logs a new epoch.
        var epochFiles = 100
        for replica in replicas.values {
            if epochFiles > 0, replica.inService?.log.requestEpochFile() == true {
                epochFiles -= 1
                replica.flusher.schedule()
            }
            guard let disk = replica.inService?.disk, let checkpoint = replica.takeCheckpoint()
            else { continue }
            byDisk[ObjectIdentifier(disk), default: (disk, [:])].logs[replica.name] = checkpoint
        }
        return Array(byDisk.values)
    }

    /// Detects partitions that make no progress.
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

    /// Closes all replicas, and returns their logs for the caller to close.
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
        for replica in replicas.values { replica.updateLeaderCore() }
    }

    func update(maxReplicaLag: Duration, maxWriteWait: Duration) {
        eventLoop.preconditionInEventLoop()
        guard maxReplicaLag != self.maxReplicaLag || maxWriteWait != self.maxWriteWait else {
            return
        }
        self.maxReplicaLag = maxReplicaLag
        self.maxWriteWait = maxWriteWait
        for replica in replicas.values { replica.updateLeaderCore() }
    }

    /// Takes a read slot if one is free; `end` releases it.
    func acquireReadSlot(_ read: FollowerRead) -> Bool {
        eventLoop.preconditionInEventLoop()
        let count = followerReads[ReadSlotKey(read), default: 0]
        guard count < FollowerRead.limit else { return false }
        followerReads[ReadSlotKey(read)] = count + 1
        return true
    }

    func releaseReadSlot(_ read: FollowerRead) {
        eventLoop.preconditionInEventLoop()
        let count = followerReads[ReadSlotKey(read), default: 0]
        invariant(count > 0, "a read for \(read.follower) ended twice")
        followerReads[ReadSlotKey(read)] = count > 1 ? count - 1 : nil
        wakeFollowerReads()
    }

    /// Queues `partition` until a slot for `read` is free.
    func awaitSlot(of read: FollowerRead, for partition: FollowedPartition) {
        eventLoop.preconditionInEventLoop()
        guard !partition.isAwaitingRead else { return }
        partition.isAwaitingRead = true
        awaitingRead[ReadSlotKey(read), default: []].append(partition)
    }

    /// Dequeues the partitions of a closed stream, which would otherwise stay queued while a disk hangs.
    func endWaiting(for feed: FollowerFeed) {
        eventLoop.preconditionInEventLoop()
        for (key, waiting) in awaitingRead where key.follower == feed.stream.follower {
            let others = waiting.filter { $0.feed !== feed }
            awaitingRead[key] = others.isEmpty ? nil : Deque(others)
        }
    }

    /// Wakes the next queued partition wherever a read slot is free.
    ///
    /// Also called after a woken partition has run, because it may not have needed its slot.
    func wakeFollowerReads() {
        guard !awaitingRead.isEmpty else { return }
        for (key, var waiting) in awaitingRead
        where followerReads[key, default: 0] < FollowerRead.limit {
            while let next = waiting.popFirst() {
                next.isAwaitingRead = false
                guard next.isFetchPending, !next.feed.isClosed else { continue }
                next.markReady()
                break
            }
            awaitingRead[key] = waiting.isEmpty ? nil : waiting
        }
    }

    /// Schedules `ReplicaFlusher.takeScheduled` for the end of this event loop tick.
    func flushSoon(_ replica: Replica) {
        eventLoop.preconditionInEventLoop()
        replicasToFlush.append(replica)
        if replicasToFlush.count == 1 { eventLoop.execute { self.submitScheduledFlushes() } }
    }

    /// Submits the scheduled flushes to their log directories.
    private func submitScheduledFlushes() {
        let replicas = replicasToFlush
        replicasToFlush = []
        var flushes: [(disk: ReplicaDisk, tickets: [LogFlusher.Flush])] = []
        for replica in replicas {
            guard let (ticket, disk) = replica.flusher.takeScheduled() else { continue }
            let completion: LogFlusher.Completion = { result in
                self.enqueue(FlushResult(replica: replica, ticket: ticket, result: result))
            }
            if let index = flushes.firstIndex(where: { $0.disk === disk }) {
                flushes[index].tickets.append((ticket, completion))
            } else {
                flushes.append((disk, [(ticket, completion)]))
            }
        }
        for (disk, tickets) in flushes { disk.submit(tickets) }
    }

    /// Queues a flush result for the event loop; called on a flusher thread.
    private func enqueue(_ result: FlushResult) {
        let isFirst = flushResults.withLock { results in
            results.append(result)
            return results.count == 1
        }
        guard isFirst else { return }
        eventLoop.execute { self.deliverFlushResults() }
    }

    private func deliverFlushResults() {
        let results = flushResults.withLock { results in
            defer { results = [] }
            return results
        }
        for flush in results { flush.replica.flusher.completed(flush.ticket, flush.result) }
        // Records that were appended meanwhile need not wait for another tick.
        submitScheduledFlushes()
    }
}

extension TopicPartition {
    /// Returns the index of the shard, and so of the event loop, that holds this partition's replica.
    func shardIndex(of count: Int) -> Int {
        Int((topic.low &+ UInt64(truncatingIfNeeded: partition)) % UInt64(count))
    }
}
