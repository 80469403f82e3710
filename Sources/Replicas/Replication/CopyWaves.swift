import DequeModule
import Essentials

/// Limits how many adding replicas catch up from one leader at a time, so that each of them completes soon.
///
/// A replica that wants to fetch waits for a slot, and keeps it across fetches. It releases the slot:
/// - when it has caught up, after which it fetches without a slot;
/// - after an error, or when no response arrives within `timeout`, in which case it resumes later;
/// - when producers have outpaced it for a `period`, in which case it goes to the back of the queue.
struct CopyWaves {
    static let places = 4
    static let patience = Duration.seconds(5)
    static let term = Duration.seconds(60)
    /// How long a caught-up replica may lag again without a slot.
    ///
    /// It may be in the ISR already, because its leader learns that before its own broker does.
    static let leeway = Duration.seconds(5)

    private var replicas: Set<TopicPartition> = []
    private var waiting: Set<TopicPartition> = []
    /// The waiting replicas in order; may contain stale entries.
    private var line = Deque<TopicPartition>()
    /// The slot holders, with the send time of the in-flight fetch, or `distantFuture` if there is none.
    private var placed: [TopicPartition: MonotonicTime] = [:]
    /// Each slot holder's progress at the start of its current period.
    private var terms: [TopicPartition: (start: MonotonicTime, place: CopyProgress)] = [:]
    /// The replicas that lost their slot at the end of a period, and queue last.
    private var outrun: Set<TopicPartition> = []
    /// The caught-up replicas, with the time at which each last had the whole log.
    private var keepingUp: [TopicPartition: MonotonicTime] = [:]

    var isAnyWaiting: Bool { !waiting.isEmpty }

    func isWaiting(_ replica: TopicPartition) -> Bool { waiting.contains(replica) }

    func contains(_ replica: TopicPartition) -> Bool { replicas.contains(replica) }

    func keepsUp(_ replica: TopicPartition) -> Bool { keepingUp[replica] != nil }

    mutating func add(_ replica: TopicPartition) { replicas.insert(replica) }

    mutating func remove(_ replica: TopicPartition) {
        replicas.remove(replica)
        outrun.remove(replica)
        rest(replica)
    }

    /// Releases the replica's slot after an error.
    mutating func rest(_ replica: TopicPartition) {
        waiting.remove(replica)
        placed[replica] = nil
        terms[replica] = nil
        keepingUp[replica] = nil
    }

    /// Releases all slots, so that every replica must queue again.
    mutating func restAll() {
        waiting = []
        line = []
        placed = [:]
        terms = [:]
    }

    /// Returns whether the replica may fetch now; otherwise queues it for `assignSlots`.
    ///
    /// - Parameter hasStarted: whether it has part of the log, which gives it priority unless it was outpaced.
    mutating func want(_ replica: TopicPartition, hasBegun: Bool) -> Bool {
        guard placed[replica] == nil, keepingUp[replica] == nil else { return true }
        guard waiting.insert(replica).inserted else { return false }
        let wasOutrun = outrun.remove(replica) != nil
        if hasBegun, !wasOutrun { line.prepend(replica) } else { line.append(replica) }
        return false
    }

    /// Assigns the free slots to waiting replicas, and returns those replicas.
    mutating func begin(now: MonotonicTime) -> [TopicPartition] {
        guard !waiting.isEmpty else { return [] }
        for (replica, time) in placed where time + Self.patience < now { placed[replica] = nil }
        var begun: [TopicPartition] = []
        while placed.count < Self.places, let replica = line.popFirst() {
            guard waiting.remove(replica) != nil else { continue }
            placed[replica] = .distantFuture
            terms[replica] = nil
            begun.append(replica)
        }
        return begun
    }

    mutating func asked(_ replica: TopicPartition, now: MonotonicTime) {
        if placed[replica] != nil { placed[replica] = now }
    }

    /// Records a fetch response, which may be empty.
    mutating func received(
        _ replica: TopicPartition, hasMore: Bool, at place: CopyProgress? = nil, now: MonotonicTime
    ) {
        guard replicas.contains(replica) else { return }
        if !hasMore {
            keepingUp[replica] = now
            placed[replica] = nil
            terms[replica] = nil
        } else if let time = keepingUp[replica], time + Self.leeway < now {
            keepingUp[replica] = nil
        } else if placed[replica] != nil {
            placed[replica] = .distantFuture
            if let place, isOutrun(replica, at: place, now: now), isAnyWaiting {
                placed[replica] = nil
                outrun.insert(replica)
            }
        }
    }

    /// Returns whether a period has ended in which the replica made little or no progress towards the log end.
    private mutating func isOutrun(
        _ replica: TopicPartition, at place: CopyProgress, now: MonotonicTime
    ) -> Bool {
        guard let term = terms[replica] else {
            terms[replica] = (now, place)
            return false
        }
        guard term.start + Self.term < now else { return false }
        terms[replica] = (now, place)
        return place.offset <= term.place.offset || place.isOutrun(since: term.place)
    }
}
