import DequeModule
import Essentials

/// Which of the replicas that are being added copy the logs of one leader now: a few at a time, so that each has
/// soon come to its end.
///
/// A replica *rests* while it deals with an answer, or pauses. It *waits* once it wants more, and gets a *place*, with
/// which it may ask again and again. Others get the place
/// - when it has all that the leader has; from then on it *keeps up*, for which it needs none;
/// - when something fails, or nothing comes for `patience`: then it rests, and goes on later;
/// - when clients write so fast that it has come no closer to the end in a `term`: then it goes on after all others.
struct CopyWaves {
    static let places = 4
    static let patience = Duration.seconds(5)
    static let term = Duration.seconds(60)
    /// So long a replica that had everything may be behind again without a place.
    ///
    /// Clients may wait for it by then, as its leader knows earlier than its own broker.
    static let leeway = Duration.seconds(5)

    private var replicas: Set<TopicPartition> = []
    private var waiting: Set<TopicPartition> = []
    /// Those that wait, in their order, and some that do no more.
    private var line = Deque<TopicPartition>()
    /// Who has a place, and since when the leader owes an answer; `distantFuture` while it owes none.
    private var placed: [TopicPartition: MonotonicTime] = [:]
    /// Where those that have a place were when their present term began.
    private var terms: [TopicPartition: (start: MonotonicTime, place: CopyProgress)] = [:]
    /// Who lost its place at the end of a term, and goes last.
    private var outrun: Set<TopicPartition> = []
    /// Who keeps up, and when it last had everything.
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

    /// Something failed, so that a pause follows.
    mutating func rest(_ replica: TopicPartition) {
        waiting.remove(replica)
        placed[replica] = nil
        terms[replica] = nil
        keepingUp[replica] = nil
    }

    /// The leader has to be asked anew, and by everybody.
    mutating func restAll() {
        waiting = []
        line = []
        placed = [:]
        terms = [:]
    }

    /// A replica wants to ask; `true` if it may, else `begin` names it later.
    ///
    /// - Parameter hasBegun: whether it has some of the log: such a one goes first, unless it was outrun.
    mutating func want(_ replica: TopicPartition, hasBegun: Bool) -> Bool {
        guard placed[replica] == nil, keepingUp[replica] == nil else { return true }
        guard waiting.insert(replica).inserted else { return false }
        let wasOutrun = outrun.remove(replica) != nil
        if hasBegun, !wasOutrun { line.prepend(replica) } else { line.append(replica) }
        return false
    }

    /// Gives the places that are free to those that wait, and returns who they are.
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

    /// The leader has answered with records, or that there are none, to what was asked at `place`.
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

    /// Whether a term is over in which the replica came no closer to the end, or hardly.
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
