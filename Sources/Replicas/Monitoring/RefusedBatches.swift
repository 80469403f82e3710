import Essentials
import Records

/// The batches that a partition has just refused with a retriable error, of producers that it does not know (T2).
///
/// An unknown producer may start with any sequence. If its first batch is refused, as during a leader election, the
/// next one is already in flight, and would take its place. That one waits until the first has been retried.
struct RefusedBatches {
    private struct Refusal {
        var epoch: Int16
        var sequence: Int32
        var until: MonotonicTime

        func precedes(_ header: RecordBatchHeader, now: MonotonicTime) -> Bool {
            now < until && header.producerEpoch == epoch && header.baseSequence > sequence
        }
    }

    /// The refusals of one principal, so that a flood of them does not affect the others.
    private struct Table {
        /// By producer id.
        var refusals: [Int64: Refusal] = [:]
        /// Until when a batch may be retried whose refusal did not fit.
        var overflowsUntil = MonotonicTime.zero
    }

    /// A client that has not retried a batch for this long has given it up.
    private static let lifetime = Duration.seconds(10)
    static let maxCount = 1_000

    private var tables: [Principal: Table] = [:]

    mutating func add(_ header: RecordBatchHeader, of principal: Principal, now: MonotonicTime) {
        let (id, until) = (header.producerID, now + Self.lifetime)
        var table = tables.removeValue(forKey: principal) ?? Table()
        if table.refusals[id] == nil, table.refusals.count >= Self.maxCount {
            table.overflowsUntil = until
        } else if table.refusals[id]?.precedes(header, now: now) != true {
            table.refusals[id] = Refusal(
                epoch: header.producerEpoch, sequence: header.baseSequence, until: until)
        }
        tables[principal] = table
    }

    /// Whether an earlier batch of the same producer and epoch may be about to be retried.
    func isOvertaking(_ header: RecordBatchHeader, of principal: Principal, now: MonotonicTime)
        -> Bool
    {
        guard !tables.isEmpty, let table = tables[principal] else { return false }
        return table.refusals[header.producerID]?.precedes(header, now: now)
            ?? (now < table.overflowsUntil && header.baseSequence > 0)
    }

    mutating func expire(now: MonotonicTime) {
        guard !tables.isEmpty else { return }
        tables = tables.compactMapValues { table in
            var table = table
            table.refusals = table.refusals.filter { now < $0.value.until }
            return table.refusals.isEmpty && now >= table.overflowsUntil ? nil : table
        }
    }
}
