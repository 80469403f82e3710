import Essentials

/// The records that can't be read in a partition whose only usable replica leads; the others stay in service.
struct BadRecords {
    /// Why the log is known to be damaged; `nil` while it isn't.
    var reason: String?
    private var ranges: [Range<Offset>] = []
    /// The offset from which on a thread finds out how much can't be read.
    private var searched: Offset?

    /// How many ranges are remembered, the newest ones; others are found again when somebody reads there.
    private static let limit = 100

    /// Whether it has to be found out how far the damage at `offset` goes.
    mutating func beginSearch(at offset: Offset) -> Bool {
        guard searched == nil, !contains(offset) else { return false }
        searched = offset
        return true
    }

    /// Ends a search; `range` is `nil` if it has failed.
    mutating func add(_ range: Range<Offset>?) {
        searched = nil
        // Another replica may have taken over since.
        guard let range, reason != nil else { return }
        ranges.append(range)
        if ranges.count > Self.limit { ranges.removeFirst() }
    }

    private func contains(_ offset: Offset) -> Bool { ranges.contains { $0.contains(offset) } }

    /// What whoever reads at `offset` is told; `nil` if nothing is known to be wrong there.
    func error(at offset: Offset, of replica: Replica) -> Failure? {
        guard let range = ranges.first(where: { $0.contains(offset) }) else { return nil }
        let (topic, partition) = (replica.topic, replica.id.partition)
        return Failure(
            status: .dataLoss,
            "the records of \(replica.name) from offset \(range.lowerBound) up to"
                + " \(range.upperBound + -1) are damaged on the disk of broker"
                + " \(replica.environment.nodeID), and no other replica has them: go on from offset"
                + " \(range.upperBound), or give up all before it with: millrace topic"
                + " delete-records \(topic) --partition \(partition) --before-offset"
                + " \(range.upperBound)")
    }
}
