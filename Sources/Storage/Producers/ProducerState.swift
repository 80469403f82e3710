package import Essentials

/// The state that a partition keeps to deduplicate one producer's batches.
package struct ProducerState: Sendable, Hashable {
    /// A recently appended batch.
    package struct Batch: Sendable, Hashable {
        package var lastSequence: Int32
        package var lastOffset: Offset
        /// The batch's original record count minus one.
        package var offsetDelta: Int32
        /// The largest timestamp in the batch; -1 for none.
        package var timestamp: Int64

        package init(lastSequence: Int32, lastOffset: Offset, offsetDelta: Int32, timestamp: Int64)
        {
            self.lastSequence = lastSequence
            self.lastOffset = lastOffset
            self.offsetDelta = offsetDelta
            self.timestamp = timestamp
        }

        package var firstSequence: Int32 {
            ProducerSequence.advance(lastSequence, by: -Int64(offsetDelta))
        }
        package var firstOffset: Offset { lastOffset + -Int64(offsetDelta) }
        package var nextOffset: Offset { lastOffset + 1 }
    }

    /// The number of batches remembered for deduplication, equal to a producer's maximum in flight.
    package static let maxBatches = 5

    /// The largest producer epoch seen; -1 for none.
    package var epoch: Int16 = -1
    /// The epoch of the coordinator that wrote the last marker; -1 for none.
    package var coordinatorEpoch: Int32 = -1
    /// The largest timestamp of the last batch or marker; -1 for none.
    package var lastTimestamp: Int64 = -1
    /// Where the producer's open transaction starts in this partition.
    package var transactionStart: Offset?
    /// The last `maxBatches` batches of this epoch, oldest first.
    package var batches: [Batch] = []

    package init() {}

    /// The first sequence of the next batch of this epoch.
    package var nextSequence: Int32 {
        batches.last.map { ProducerSequence.advance($0.lastSequence, by: 1) } ?? 0
    }

    /// Switches to another epoch, whose sequences restart.
    mutating func begin(epoch: Int16) {
        guard epoch != self.epoch else { return }
        self.epoch = epoch
        batches.removeAll()
    }

    mutating func add(_ batch: Batch) {
        if batches.count == Self.maxBatches { batches.removeFirst() }
        batches.append(batch)
    }
}

/// Sequence numbers count records from 0 to 2^31-1, and wrap to 0.
package enum ProducerSequence {
    /// The sequence `count` after `sequence`, or before it.
    package static func advance(_ sequence: Int32, by count: Int64) -> Int32 {
        Int32((Int64(sequence) &+ count) & Int64(Int32.max))
    }
}

/// Why a producer's batch, or a coordinator's marker, may not be appended.
package enum ProducerError: Error, Hashable, Sendable {
    /// The batch leaves a sequence gap, or overlaps earlier batches.
    case outOfOrder(producerID: Int64, expected: Int32, found: Int32)
    /// A newer epoch of the producer has been seen.
    case staleEpoch(producerID: Int64, Int16, current: Int16)
    /// The log never had a record, and this is not the producer's first batch.
    case unknown(producerID: Int64, sequence: Int32)
    /// A non-transactional batch arrived while a transaction is open.
    case transactionOpen(producerID: Int64)
    /// A new epoch arrived while a transaction of an older one is still open here.
    case transactionNotEnded(producerID: Int64)
    /// A newer coordinator has written a marker for the producer.
    case coordinatorFenced(producerID: Int64, Int32, current: Int32)
}

extension ProducerError {
    /// The error code that a client receives.
    package var code: ErrorCode {
        switch self {
        case .outOfOrder: .outOfOrderSequenceNumber
        case .staleEpoch: .invalidProducerEpoch
        case .unknown: .unknownProducerID
        case .transactionOpen: .invalidTransactionState
        case .transactionNotEnded: .concurrentTransactions
        case .coordinatorFenced: .transactionCoordinatorFenced
        }
    }
}

extension ProducerError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .outOfOrder(let id, let expected, let found):
            "out-of-order sequence for producer \(id): expected \(expected), but the batch starts "
                + "with \(found); send the missing batches first"
        case .staleEpoch(let id, let epoch, let current):
            "producer \(id) is in epoch \(current), and epoch \(epoch) is fenced: another producer took "
                + "over, or the coordinator ended its transaction; get a new epoch"
        case .unknown(let id, let sequence):
            "producer \(id) is unknown here, and sequence \(sequence) can't be its first; send "
                + "the earlier batches, or get a new epoch and start at 0"
        case .transactionOpen(let id):
            "producer \(id) has an open transaction, but this batch is not transactional; end the transaction first"
        case .transactionNotEnded(let id):
            "an earlier transaction of producer \(id) has not ended here yet; try again in a moment"
        case .coordinatorFenced(let id, let epoch, let current):
            "coordinator epoch \(epoch) is fenced: the transactions of producer \(id) have a "
                + "coordinator of epoch \(current)"
        }
    }
}
