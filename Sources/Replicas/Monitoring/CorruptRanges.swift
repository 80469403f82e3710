import Essentials

/// The corrupt offset ranges of a log that stays in service because no other replica could lead.
struct CorruptRanges {
    /// The corruption that was found, if any.
    var reason: String?
    private var ranges: [Range<Offset>] = []
    /// The offset at which a storage thread is searching for the end of a corrupt range.
    private var searchOffset: Offset?

    /// The number of ranges kept; an older one is found again when a client reads it.
    private static let limit = 100

    /// Returns whether the caller must search for the end of the corruption at `offset`.
    mutating func startSearch(at offset: Offset) -> Bool {
        guard searchOffset == nil, !contains(offset) else { return false }
        searchOffset = offset
        return true
    }

    /// Ends a search; `range` is `nil` if the search failed.
    mutating func add(_ range: Range<Offset>?) {
        searchOffset = nil
        // Another replica may have taken over since.
        guard let range, reason != nil else { return }
        ranges.append(range)
        if ranges.count > Self.limit { ranges.removeFirst() }
    }

    private func contains(_ offset: Offset) -> Bool { ranges.contains { $0.contains(offset) } }

    /// Returns the error for a read at `offset`, or `nil` if that record is not known to be corrupt.
    func error(at offset: Offset, of replica: Replica) -> Failure? {
        guard let range = ranges.first(where: { $0.contains(offset) }) else { return nil }
        let (topic, partition) = (replica.topic, replica.id.partition)
        return Failure(
            status: .dataLoss,
            "the records of \(replica.name) from offset \(range.lowerBound) to"
                + " \(range.upperBound + -1) are corrupt on the disk of broker"
                + " \(replica.environment.nodeID), and no other replica has them: resume from offset"
                + " \(range.upperBound), or delete all records before it with: millrace topic"
                + " delete-records \(topic) --partition \(partition) --before-offset"
                + " \(range.upperBound)")
    }
}
