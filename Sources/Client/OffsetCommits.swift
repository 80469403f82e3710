/// What a consumer has to commit: one request at a time, in which everything that has gathered goes together.
///
/// A request that has to be sent again takes newer offsets in place of its own, so that none ever steps back.
struct OffsetCommits {
    typealias Completion = @Sendable (Result<Void, MillraceError>) -> Void

    struct Outcome {
        var done: Completion
        var error: MillraceError?

        init(done: @escaping Completion, error: MillraceError? = nil) {
            self.done = done
            self.error = error
        }

        func tell() { done(error.map { .failure($0) } ?? .success(())) }
    }

    private struct Round {
        var offsets: [TopicPartition: GroupOffset] = [:]
        var waiters: [(names: Set<TopicPartition>, done: Completion)] = []

        var isEmpty: Bool { offsets.isEmpty && waiters.isEmpty }

        /// Takes those out that wait for one of `names`.
        mutating func drop(_ names: Set<TopicPartition>, _ error: MillraceError) -> [Outcome] {
            for name in names { offsets[name] = nil }
            let dropped = waiters.filter { !$0.names.isDisjoint(with: names) }
            waiters.removeAll { !$0.names.isDisjoint(with: names) }
            return dropped.map { Outcome(done: $0.done, error: error) }
        }
    }

    private var waiting = Round()
    private var underWay: Round?
    /// The offset that was last committed, by partition.
    private var committed: [TopicPartition: Int64] = [:]

    /// The group has committed these offsets already.
    mutating func note(_ offsets: [GroupOffset]) {
        for offset in offsets { committed[offset.topicPartition] = offset.offset }
    }

    /// The offsets that differ from what is committed.
    func news(in offsets: [GroupOffset]) -> [GroupOffset] {
        offsets.filter { committed[$0.topicPartition] != $0.offset }
    }

    /// Adds offsets; without any, `done` is called when all that was added before is committed.
    ///
    /// - Returns: what to tell at once.
    mutating func add(_ offsets: [GroupOffset], done: @escaping Completion) -> Outcome? {
        let waiter = (names: Set(offsets.map(\.topicPartition)), done: done)
        guard offsets.isEmpty, waiting.isEmpty else {
            for offset in offsets { waiting.offsets[offset.topicPartition] = offset }
            waiting.waiters.append(waiter)
            return nil
        }
        guard underWay != nil else { return Outcome(done: done) }
        underWay?.waiters.append(waiter)
        return nil
    }

    /// What to send now; `nil` while a request is under way, or if there is nothing.
    mutating func next() -> [GroupOffset]? {
        guard underWay == nil, !waiting.isEmpty else { return nil }
        underWay = waiting
        waiting = Round()
        return underWay?.offsets.values.sorted { $0.topicPartition < $1.topicPartition }
    }

    /// The request was answered, with errors for some partitions.
    mutating func answered(_ errors: [TopicPartition: MillraceError] = [:]) -> [Outcome] {
        guard let round = underWay else { return [] }
        underWay = nil
        for (name, offset) in round.offsets where errors[name] == nil {
            committed[name] = offset.offset
        }
        return round.waiters.map { names, done in
            Outcome(done: done, error: names.sorted().lazy.compactMap { errors[$0] }.first)
        }
    }

    /// The request was refused as a whole.
    mutating func refused(_ error: MillraceError) -> [Outcome] {
        let round = underWay
        underWay = nil
        return round?.waiters.map { Outcome(done: $0.done, error: error) } ?? []
    }

    /// The request has to be sent again; false if nobody waits for it any more.
    @discardableResult
    mutating func sendAgain() -> Bool {
        guard let round = underWay else { return false }
        underWay = nil
        waiting.offsets.merge(round.offsets) { newer, _ in newer }
        waiting.waiters = round.waiters + waiting.waiters
        return true
    }

    /// These partitions are not ours any more.
    mutating func drop(_ names: [TopicPartition], _ error: MillraceError) -> [Outcome] {
        let names = Set(names)
        for name in names { committed[name] = nil }
        return (underWay?.drop(names, error) ?? []) + waiting.drop(names, error)
    }

    /// Nothing can be committed any more.
    mutating func end(_ error: MillraceError) -> [Outcome] {
        let waiters = (underWay?.waiters ?? []) + waiting.waiters
        self = OffsetCommits()
        return waiters.map { Outcome(done: $0.done, error: error) }
    }
}
