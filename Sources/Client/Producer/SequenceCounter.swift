import NIOCore

/// The producer epoch and base sequence by which a broker detects a duplicate batch.
struct EpochSequence: Hashable, Sendable {
    var epoch: Int16
    /// The sequence number of the batch's first record.
    var sequence: Int32
}

/// Assigns sequence numbers to the batches of one partition, for idempotent writes.
struct SequenceCounter: Equatable, Sendable {
    private(set) var next = EpochSequence(epoch: 0, sequence: 0)

    /// Returns the sequence for a batch of `recordCount` records, and advances the counter.
    mutating func take(_ recordCount: Int) -> EpochSequence {
        defer { next = next.after(recordCount) }
        return next
    }

    /// Rewinds the counter, so that the sequences from `number` on are assigned again.
    mutating func rewind(to number: EpochSequence) {
        next = number
    }

    /// Starts the next epoch at sequence 0, or returns false if the epochs are exhausted.
    ///
    /// Once a broker has a batch of the new epoch, it rejects in-flight batches of older epochs.
    mutating func bumpEpoch() -> Bool {
        guard next.epoch < .max else { return false }
        next = EpochSequence(epoch: next.epoch + 1, sequence: 0)
        return true
    }
}

extension EpochSequence {
    /// Returns the sequence that follows a batch of `recordCount` records, wrapping at `Int32.max`.
    func after(_ recordCount: Int) -> EpochSequence {
        EpochSequence(
            epoch: epoch, sequence: Int32((Int64(sequence) + Int64(recordCount)) & Int64(Int32.max))
        )
    }
}

/// The state of a producer's request for a producer id.
enum ProducerIDState {
    /// The first InitProducerId request is in flight, and nothing is sent until it completes.
    case requesting(Task<Void, Never>)
    case known(Int64)
    /// Idempotence is off because it is disabled or unsupported, or until `retryAt` because the request failed.
    case none(retryAt: NIODeadline? = nil)
    /// Idempotence is still off, and another request is in flight.
    case retrying(Task<Void, Never>)
}
