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
    }

    /// A client that has not retried a batch for this long has given it up.
    private static let lifetime = Duration.seconds(10)
    private static let maxCount = 1_000

    /// By producer id.
    private var refusals: [Int64: Refusal] = [:]

    mutating func add(_ header: RecordBatchHeader, now: MonotonicTime) {
        guard !isOvertaking(header, now: now),
            refusals.count < Self.maxCount || refusals[header.producerID] != nil
        else { return }
        refusals[header.producerID] = Refusal(
            epoch: header.producerEpoch, sequence: header.baseSequence, until: now + Self.lifetime)
    }

    /// Whether an earlier batch of the same producer and epoch is about to be retried.
    func isOvertaking(_ header: RecordBatchHeader, now: MonotonicTime) -> Bool {
        guard !refusals.isEmpty, let refusal = refusals[header.producerID] else { return false }
        return now < refusal.until && header.producerEpoch == refusal.epoch
            && header.baseSequence > refusal.sequence
    }

    mutating func expire(now: MonotonicTime) {
        if !refusals.isEmpty { refusals = refusals.filter { now < $0.value.until } }
    }
}
