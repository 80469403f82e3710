import Essentials
import Records

/// The outcomes of the transactions in a log range, from their markers.
///
/// A marker can lie far after its records, so compaction collects outcomes in a separate pass.
struct TransactionOutcomes {
    /// For each producer, the offsets from the first record of each aborted transaction to its marker.
    private var aborted: [Int64: [Range<Offset>]] = [:]
    /// The start offsets of transactions without a marker, by producer.
    private var open: [Int64: Offset] = [:]

    /// The first offset of the oldest transaction without a marker, if any.
    var firstUndecided: Offset? { open.values.min() }

    /// Records a batch, in offset order.
    mutating func record(_ header: RecordBatchHeader, marker: TransactionMarker?) {
        guard header.producerID >= 0 else { return }
        if header.isControl {
            let start = open.removeValue(forKey: header.producerID)
            guard marker?.outcome == .abort, let start else { return }
            aborted[header.producerID, default: []].append(start..<header.nextOffset)
        } else if header.isTransactional, open[header.producerID] == nil {
            open[header.producerID] = header.baseOffset
        }
    }

    /// Whether the batch belongs to a transaction that was aborted.
    func isAborted(_ header: RecordBatchHeader) -> Bool {
        guard header.isTransactional, !header.isControl,
            let ranges = aborted[header.producerID]
        else { return false }
        let after = ranges.partitioningIndex { $0.lowerBound > header.baseOffset }
        return after > 0 && ranges[after - 1].contains(header.baseOffset)
    }
}
