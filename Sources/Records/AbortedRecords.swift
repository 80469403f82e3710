package import Essentials

/// The offset ranges of aborted transactions, which read_committed consumers skip (T10).
package struct AbortedRecords: Sendable {
    /// For each producer, the offsets from a transaction's first record to its marker.
    private var ranges: [Int64: [ClosedRange<Offset>]] = [:]

    package init() {}

    package mutating func add(producerID: Int64, from first: Offset, to marker: Offset) {
        // The offsets are untrusted input.
        guard first <= marker else { return }
        ranges[producerID, default: []].append(first...marker)
    }

    /// Whether the batch is part of an aborted transaction.
    package func contains(_ header: RecordBatchHeader) -> Bool {
        guard header.isTransactional, !header.isControl,
            let ranges = ranges[header.producerID]
        else { return false }
        return ranges.contains { $0.contains(header.baseOffset) }
    }
}
