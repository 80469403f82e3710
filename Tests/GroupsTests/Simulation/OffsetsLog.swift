import Coordination
import Essentials
import Groups

/// One replicated partition of `__consumer_offsets`.
struct OffsetsLog {
    /// Rises with each new leader.
    private(set) var epoch = 0
    private var batches: [[GroupRecord]] = []
    /// The batches below are committed.
    private(set) var highWatermark = 0

    var end: Int { batches.count }

    mutating func append(_ records: [GroupRecord]) { batches.append(records) }

    mutating func commit(upTo end: Int) { highWatermark = max(highWatermark, end) }

    /// A new leader has all committed batches, and a prefix of the uncommitted ones.
    mutating func elect(survivors: Int) {
        epoch += 1
        batches.removeSubrange((highWatermark + survivors)...)
        highWatermark = batches.count
    }

    /// Returns all committed records, as read from disk.
    ///
    /// - Parameter compacted: below this batch, only the latest record of each key remains.
    func read(compacted: Int) throws -> [GroupRecord] {
        let records = batches[..<highWatermark].enumerated().flatMap { place, batch in
            batch.map { (place: place, encoded: $0.encoded()) }
        }
        var newest: [[UInt8]: Int] = [:]
        for (number, record) in records.enumerated() where record.place < compacted {
            newest[record.encoded.key] = number
        }
        return try records.enumerated().compactMap { number, record in
            guard record.place >= compacted || newest[record.encoded.key] == number else {
                return nil
            }
            return try GroupRecord(record.encoded)
        }
    }
}
