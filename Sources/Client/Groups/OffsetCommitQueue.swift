/// Coalesces a consumer's offset commits, with one request in flight at a time.
///
/// A retry uses any newer offsets instead of its own, so that a committed offset never moves back.
struct OffsetCommitQueue {
    typealias Completion = @Sendable (Result<Void, MillraceError>) -> Void

    struct Outcome {
        var done: Completion
        var error: MillraceError?

        init(done: @escaping Completion, error: MillraceError? = nil) {
            self.done = done
            self.error = error
        }

        func complete() { done(error.map { .failure($0) } ?? .success(())) }
    }

    private struct Request {
        var offsets: [TopicPartition: GroupOffset] = [:]
        var waiters: [(names: Set<TopicPartition>, done: Completion)] = []

        var isEmpty: Bool { offsets.isEmpty && waiters.isEmpty }

        /// Removes the offsets of `names` and fails their waiters.
        mutating func drop(_ names: Set<TopicPartition>, _ error: MillraceError) -> [Outcome] {
            for name in names { offsets[name] = nil }
            let dropped = waiters.filter { !$0.names.isDisjoint(with: names) }
            waiters.removeAll { !$0.names.isDisjoint(with: names) }
            return dropped.map { Outcome(done: $0.done, error: error) }
        }
    }

    private var waiting = Request()
    private var inFlight: Request?
    /// The offset that was last committed, by partition.
    private var committed: [TopicPartition: Int64] = [:]

    /// Records offsets that the group has already committed.
    mutating func setCommitted(_ offsets: [GroupOffset]) {
        for offset in offsets { committed[offset.topicPartition] = offset.offset }
    }

    /// Returns the offsets that differ from the committed ones.
    func changed(in offsets: [GroupOffset]) -> [GroupOffset] {
        offsets.filter { committed[$0.topicPartition] != $0.offset }
    }

    /// Queues offsets or, if there are none, a waiter for all earlier commits.
    ///
    /// - Returns: An outcome to complete immediately, if there is nothing to wait for.
    mutating func add(_ offsets: [GroupOffset], done: @escaping Completion) -> Outcome? {
        let waiter = (names: Set(offsets.map(\.topicPartition)), done: done)
        guard offsets.isEmpty, waiting.isEmpty else {
            for offset in offsets { waiting.offsets[offset.topicPartition] = offset }
            waiting.waiters.append(waiter)
            return nil
        }
        guard inFlight != nil else { return Outcome(done: done) }
        inFlight?.waiters.append(waiter)
        return nil
    }

    /// Returns the offsets to send, or `nil` if a request is in flight or nothing is queued.
    mutating func next() -> [GroupOffset]? {
        guard inFlight == nil, !waiting.isEmpty else { return nil }
        inFlight = waiting
        waiting = Request()
        return inFlight?.offsets.values.sorted { $0.topicPartition < $1.topicPartition }
    }

    /// Completes the in-flight request, with errors for some partitions.
    mutating func succeeded(_ errors: [TopicPartition: MillraceError] = [:]) -> [Outcome] {
        guard let request = inFlight else { return [] }
        inFlight = nil
        for (name, offset) in request.offsets where errors[name] == nil {
            committed[name] = offset.offset
        }
        return request.waiters.map { names, done in
            Outcome(done: done, error: names.sorted().lazy.compactMap { errors[$0] }.first)
        }
    }

    /// Fails the whole in-flight request.
    mutating func failed(_ error: MillraceError) -> [Outcome] {
        let request = inFlight
        inFlight = nil
        return request?.waiters.map { Outcome(done: $0.done, error: error) } ?? []
    }

    /// Requeues the in-flight request, or returns false if there is none.
    @discardableResult
    mutating func requeue() -> Bool {
        guard let request = inFlight else { return false }
        inFlight = nil
        waiting.offsets.merge(request.offsets) { newer, _ in newer }
        waiting.waiters = request.waiters + waiting.waiters
        return true
    }

    /// Fails the commits of lost partitions.
    mutating func drop(_ names: [TopicPartition], _ error: MillraceError) -> [Outcome] {
        let names = Set(names)
        for name in names { committed[name] = nil }
        return (inFlight?.drop(names, error) ?? []) + waiting.drop(names, error)
    }

    /// Fails all commits.
    mutating func end(_ error: MillraceError) -> [Outcome] {
        let waiters = (inFlight?.waiters ?? []) + waiting.waiters
        self = OffsetCommitQueue()
        return waiters.map { Outcome(done: $0.done, error: error) }
    }
}
