import DequeModule
import Essentials

/// Limits how many adding replicas catch up from one leader at a time, so that each of them completes soon.
///
/// A replica that wants to fetch waits for a slot, and keeps it across fetches. It releases the slot:
/// - when it has caught up, after which it fetches without a slot;
/// - after an error, or when no response arrives within `timeout`, in which case it resumes later;
/// - when producers have outpaced it for a `period`, in which case it goes to the back of the queue.
struct CatchUpSlots {
    /// The slots per leader, which the event loops share; see `CatchUpSlotUsage`.
    static let totalSlots = 4
    static let timeout = Duration.seconds(5)
    static let period = Duration.seconds(60)
    /// How long a caught-up replica may lag again without a slot.
    ///
    /// It may be in the ISR already, because its leader learns that before its own broker does.
    static let gracePeriod = Duration.seconds(5)

    private var replicas: Set<TopicPartition> = []
    private var waiting: Set<TopicPartition> = []
    /// The waiting replicas in order; may contain stale entries.
    private var queue = Deque<TopicPartition>()
    /// The slot holders, with the send time of the in-flight fetch, or `distantFuture` if there is none.
    private var holders: [TopicPartition: MonotonicTime] = [:]
    /// Each slot holder's progress at the start of its current period.
    private var periods: [TopicPartition: (start: MonotonicTime, progress: CatchUpProgress)] = [:]
    /// The replicas that lost their slot at the end of a period, and queue last.
    private var outpaced: Set<TopicPartition> = []
    /// The caught-up replicas, with the time at which each last had the whole log.
    private var caughtUp: [TopicPartition: MonotonicTime] = [:]

    /// When each held slot times out.
    var deadlines: [MonotonicTime] { holders.values.map { $0 + Self.timeout } }

    var isAnyWaiting: Bool { !waiting.isEmpty }

    func isWaiting(_ replica: TopicPartition) -> Bool { waiting.contains(replica) }

    func contains(_ replica: TopicPartition) -> Bool { replicas.contains(replica) }

    func isCaughtUp(_ replica: TopicPartition) -> Bool { caughtUp[replica] != nil }

    mutating func add(_ replica: TopicPartition) { replicas.insert(replica) }

    mutating func remove(_ replica: TopicPartition) {
        replicas.remove(replica)
        outpaced.remove(replica)
        release(replica)
    }

    /// Releases the replica's slot after an error.
    mutating func release(_ replica: TopicPartition) {
        waiting.remove(replica)
        holders[replica] = nil
        periods[replica] = nil
        caughtUp[replica] = nil
    }

    /// Releases all slots, so that every replica must queue again.
    mutating func releaseAll() {
        waiting = []
        queue = []
        holders = [:]
        periods = [:]
    }

    /// Returns whether the replica may fetch now; otherwise queues it for `assignSlots`.
    ///
    /// - Parameter hasStarted: whether it has part of the log, which gives it priority unless it was outpaced.
    mutating func requestFetch(_ replica: TopicPartition, hasStarted: Bool) -> Bool {
        guard holders[replica] == nil, caughtUp[replica] == nil else { return true }
        guard waiting.insert(replica).inserted else { return false }
        let wasOutpaced = outpaced.remove(replica) != nil
        if hasStarted, !wasOutpaced { queue.prepend(replica) } else { queue.append(replica) }
        return false
    }

    /// Assigns the free slots to waiting replicas, and returns those replicas.
    ///
    /// - Parameter heldElsewhere: the number of slots that other event loops hold.
    mutating func assignSlots(heldElsewhere: Int = 0, now: MonotonicTime) -> [TopicPartition] {
        guard !waiting.isEmpty else { return [] }
        for (replica, time) in holders where time + Self.timeout < now { holders[replica] = nil }
        var assigned: [TopicPartition] = []
        while holders.count + heldElsewhere < Self.totalSlots, let replica = queue.popFirst() {
            guard waiting.remove(replica) != nil else { continue }
            holders[replica] = .distantFuture
            periods[replica] = nil
            assigned.append(replica)
        }
        return assigned
    }

    mutating func fetchSent(_ replica: TopicPartition, now: MonotonicTime) {
        if holders[replica] != nil { holders[replica] = now }
    }

    /// Records a fetch response, which may be empty.
    ///
    /// - Parameter isAnyWaitingElsewhere: whether a replica on another event loop waits for a slot.
    mutating func received(
        _ replica: TopicPartition, hasMore: Bool, at position: CatchUpProgress? = nil,
        isAnyWaitingElsewhere: Bool = false, now: MonotonicTime
    ) {
        guard replicas.contains(replica) else { return }
        if !hasMore {
            caughtUp[replica] = now
            holders[replica] = nil
            periods[replica] = nil
        } else if let time = caughtUp[replica], time + Self.gracePeriod < now {
            caughtUp[replica] = nil
        } else if holders[replica] != nil {
            holders[replica] = .distantFuture
            if let position, isOutpaced(replica, at: position, now: now),
                isAnyWaiting || isAnyWaitingElsewhere
            {
                holders[replica] = nil
                outpaced.insert(replica)
            }
        }
    }

    /// Returns whether a period has ended in which the replica made little or no progress towards the log end.
    private mutating func isOutpaced(
        _ replica: TopicPartition, at position: CatchUpProgress, now: MonotonicTime
    ) -> Bool {
        guard let period = periods[replica] else {
            periods[replica] = (now, position)
            return false
        }
        guard period.start + Self.period < now else { return false }
        periods[replica] = (now, position)
        return position.offset <= period.progress.offset
            || position.isOutpaced(since: period.progress)
    }
}
