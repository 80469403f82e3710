import Essentials
import Records

/// The batches of unknown producers that a partition has recently rejected with a retriable error (T2).
///
/// An unknown producer may start with any sequence. If its first batch is rejected, as during an election, the next one
/// is already in flight and would take its place, so it is rejected too until the first has been retried.
struct RejectedBatches {
    private struct Rejection {
        var epoch: Int16
        var sequence: Int32
        var until: MonotonicTime

        func precedes(_ header: RecordBatchHeader, now: MonotonicTime) -> Bool {
            now < until && header.producerEpoch == epoch && header.baseSequence > sequence
        }
    }

    /// One principal's rejections, kept apart so that a flood does not affect other principals.
    private struct Table {
        /// By producer id.
        var rejections: [Int64: Rejection] = [:]
        /// Until this time, a batch whose rejection did not fit in the table may be retried.
        var overflowsUntil = MonotonicTime.zero
    }

    /// The time after which a batch is no longer expected to be retried.
    private static let lifetime = Duration.seconds(10)
    static let maxCount = 1_000

    private var tables: [Principal: Table] = [:]

    mutating func add(_ header: RecordBatchHeader, of principal: Principal, now: MonotonicTime) {
        let (id, until) = (header.producerID, now + Self.lifetime)
        var table = tables.removeValue(forKey: principal) ?? Table()
        if table.rejections[id] == nil, table.rejections.count >= Self.maxCount {
            table.overflowsUntil = until
        } else if table.rejections[id]?.precedes(header, now: now) != true {
            table.rejections[id] = Rejection(
                epoch: header.producerEpoch, sequence: header.baseSequence, until: until)
        }
        tables[principal] = table
    }

    /// Whether an earlier batch of the same producer and epoch may be about to be retried.
    func isOvertaking(_ header: RecordBatchHeader, of principal: Principal, now: MonotonicTime)
        -> Bool
    {
        guard !tables.isEmpty, let table = tables[principal] else { return false }
        return table.rejections[header.producerID]?.precedes(header, now: now)
            ?? (now < table.overflowsUntil && header.baseSequence > 0)
    }

    mutating func expire(now: MonotonicTime) {
        guard !tables.isEmpty else { return }
        tables = tables.compactMapValues { table in
            var table = table
            table.rejections = table.rejections.filter { now < $0.value.until }
            return table.rejections.isEmpty && now >= table.overflowsUntil ? nil : table
        }
    }
}
