import Essentials
import NIOCore

/// Schedules the fetches of one fetcher's adding replicas: a few at a time, within the replication throttle.
///
/// Confined to the fetcher's event loop.
final class ThrottledFetchScheduler {
    private var slots = CatchUpSlots()
    private let usage: CatchUpSlotUsage
    private let shard: Int
    private let throttle: ReplicationThrottle
    private let eventLoop: any EventLoop
    private let fetch: (TopicPartition) -> Void
    /// The replicas that hold a slot and are ready to fetch.
    private var readyReplicas: [TopicPartition] = []
    /// The reservations of those replicas and of in-flight fetches.
    private var reservations: [TopicPartition: ReplicationThrottle.Reservation] = [:]
    private var progress: [TopicPartition: CatchUpProgress] = [:]
    private var timer: Scheduled<Void>?

    /// Bounds the wait, because the rate may change or a fetch may time out meanwhile.
    private static let maxDelay = Duration.milliseconds(250)
    private static let minDelay = Duration.milliseconds(1)

    /// - Parameter fetch: called when a replica may fetch.
    init(
        _ throttle: ReplicationThrottle, on eventLoop: any EventLoop, shard: Int,
        usage: CatchUpSlotUsage,
        fetch: @escaping (TopicPartition) -> Void
    ) {
        self.usage = usage
        self.shard = shard
        self.throttle = throttle
        self.eventLoop = eventLoop
        self.fetch = fetch
    }

    private var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    func contains(_ replica: TopicPartition) -> Bool { slots.contains(replica) }

    func add(_ replica: TopicPartition) { slots.add(replica) }

    /// - Returns: whether the replica was waiting to fetch.
    @discardableResult
    func remove(_ replica: TopicPartition) -> Bool {
        guard slots.contains(replica) else { return false }
        let wasWaiting = slots.isWaiting(replica) || readyReplicas.contains(replica)
        slots.remove(replica)
        progress[replica] = nil
        release(replica)
        return wasWaiting
    }

    /// Releases the slot and reservation of a replica that will retry later.
    func failed(_ replica: TopicPartition) {
        guard slots.contains(replica) else { return }
        slots.release(replica)
        release(replica)
    }

    private func release(_ replica: TopicPartition) {
        readyReplicas.removeAll { $0 == replica }
        if let reservation = reservations.removeValue(forKey: replica) {
            throttle.settle(reservation, copied: 0)
        }
        schedule()
    }

    /// Releases all slots and reservations after the connection was lost.
    func releaseAll() {
        slots.releaseAll()
        usage.record(slots, of: shard)
        readyReplicas = []
        for reservation in reservations.values { throttle.settle(reservation, copied: 0) }
        reservations = [:]
        timer?.cancel()
        timer = nil
    }

    /// Records a fetch response with `bytes` of records.
    func received(
        _ replica: TopicPartition, bytes: Int, hasMore: Bool, at position: CatchUpProgress
    ) {
        guard slots.contains(replica) else { return }
        throttle.settle(
            reservations.removeValue(forKey: replica), copied: bytes,
            isOutpaced: position.isOutpaced(since: progress.updateValue(position, forKey: replica)))
        slots.received(
            replica, hasMore: hasMore, at: position, isAnyWaitingElsewhere: usage.isAnyWaiting,
            now: now)
        schedule()
    }

    /// Queues a fetch for the replica, which may start immediately.
    ///
    /// - Parameter hasStarted: whether the replica already has part of the log.
    func requestFetch(_ replica: TopicPartition, hasStarted: Bool) {
        if slots.requestFetch(replica, hasStarted: hasStarted), !readyReplicas.contains(replica) {
            readyReplicas.append(replica)
        }
        schedule()
    }

    /// Starts the fetches that are due, and sets the timer for the rest.
    private func schedule() {
        defer { usage.record(slots, of: shard) }
        guard slots.isAnyWaiting || !readyReplicas.isEmpty else { return }
        let now = self.now
        readyReplicas += usage.assign(&slots, of: shard, now: now)
        var delay = Self.maxDelay
        var due: [TopicPartition] = []
        readyReplicas.removeAll { replica in
            if !slots.isCaughtUp(replica) {
                let reservation = reservations[replica] ?? throttle.reserve(now: now)
                reservations[replica] = reservation
                let wait = throttle.wait(for: reservation, now: now)
                guard wait == .zero else {
                    delay = min(delay, wait)
                    return false
                }
            }
            due.append(replica)
            return true
        }
        for replica in due {
            slots.fetchSent(replica, now: now)
            fetch(replica)
        }
        timer?.cancel()
        timer = nil
        guard !readyReplicas.isEmpty || slots.isAnyWaiting else { return }
        timer = eventLoop.assumeIsolated().scheduleTask(
            in: .nanoseconds(max(delay, Self.minDelay).nanoseconds)
        ) { self.schedule() }
    }
}
