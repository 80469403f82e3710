import Essentials

/// Tracks the groups' progress as seen by members, and records invariant violations.
struct GroupChecker {
    struct Key: Hashable {
        var group: String
        var partition: TopicPartition
    }

    struct MemberKey: Hashable {
        var group: String
        var member: String
    }

    /// A commit whose outcome may be unknown.
    private struct Attempt {
        var number: Int
        var offset: Int64?
    }

    private struct Progress {
        /// All records below were processed or deliberately skipped.
        var done: Int64 = 0
        /// The last acknowledged commit, and later ones with an unknown outcome.
        var attempts = [Attempt(number: 0, offset: nil)]
    }

    private(set) var violations: [String] = []
    private var progress: [Key: Progress] = [:]
    private var epochs: [MemberKey: Int32] = [:]
    private var attemptCount = 0
    private(set) var partitionsBegun = 0
    private(set) var commitsAccepted = 0

    mutating func fail(_ text: String) { violations.append(text) }

    func done(_ key: Key) -> Int64 { progress[key]?.done ?? 0 }

    /// Records that the member received this epoch.
    mutating func receivedEpoch(_ epoch: Int32, _ member: MemberKey) {
        if let known = epochs[member], epoch < known {
            fail("G3: \(member.member) was in epoch \(known), and now in \(epoch)")
        }
        epochs[member] = epoch
    }

    /// Forgets a deleted group; a new group of the same name is unrelated.
    mutating func deleted(_ group: String) {
        epochs = epochs.filter { $0.key.group != group }
    }

    /// Records that a member starts consuming a partition at the committed offset `start`.
    mutating func began(_ key: Key, at committed: Int64?, by member: String) {
        partitionsBegun += 1
        let start = Self.progress(committed)
        let known = progress[key, default: Progress()]
        if start ?? 0 > known.done {
            fail(
                "G9: \(member) begins \(key.partition) at \(start ?? 0), and no member has processed "
                    + "the records after \(known.done)")
        }
        if !known.attempts.contains(where: { $0.offset == start }) {
            let possible = known.attempts.map { $0.offset.map { "\($0)" } ?? "-" }
            fail(
                "G5: \(member) begins \(key.partition) at \(start.map { "\($0)" } ?? "-"), and "
                    + "\(possible.joined(separator: ", ")) was committed")
        }
        progress[key, default: Progress()].attempts = [Attempt(number: 0, offset: start)]
    }

    mutating func finished(_ key: Key, upTo end: Int64) {
        progress[key, default: Progress()].done = max(done(key), end)
    }

    /// - Parameter offset: `nil` to delete the committed offset.
    /// - Returns: the number of the attempt.
    mutating func tries(toCommit offset: Int64?, _ key: Key) -> Int {
        attemptCount += 1
        progress[key, default: Progress()].attempts.append(
            Attempt(number: attemptCount, offset: Self.progress(offset)))
        return attemptCount
    }

    /// Committing the first offset is equivalent to having no committed offset.
    private static func progress(_ committed: Int64?) -> Int64? { committed == 0 ? nil : committed }

    /// Records the definite outcome of an attempt.
    mutating func responded(_ number: Int, _ key: Key, isAccepted: Bool) {
        if isAccepted { commitsAccepted += 1 }
        // A member may have started since and already observed the outcome.
        guard
            let place = progress[key]?.attempts.firstIndex(where: { $0.number == number })
        else { return }
        if isAccepted {
            progress[key]?.attempts.removeSubrange(..<place)
        } else {
            progress[key]?.attempts.remove(at: place)
        }
    }
}
