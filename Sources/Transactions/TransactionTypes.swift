package import Coordination
package import Essentials

/// A producer id and epoch.
package struct ProducerEpoch: Hashable, Sendable {
    package var id: Int64
    package var epoch: Int16

    package init(id: Int64, epoch: Int16) {
        self.id = id
        self.epoch = epoch
    }

    /// Whether the producer needs a new id; the last epoch is reserved for markers.
    package var isExhausted: Bool { epoch >= .max - 1 }

    /// The same id in the next epoch.
    var bumped: ProducerEpoch { ProducerEpoch(id: id, epoch: epoch == .max ? epoch : epoch + 1) }
}

/// A recipient of a transaction's markers.
package enum Participant: Hashable, Comparable, Sendable {
    case partition(TopicPartition)
    /// A group whose offsets the transaction commits.
    case group(String)
}

/// The outcome of a transaction.
package struct Decision: Hashable, Sendable {
    package var commits: Bool
    /// The producer id and epoch in the markers.
    package var producer: ProducerEpoch
    /// Whether the markers have the epoch of the records (transaction version 1) instead of the next one.
    package var keepsEpoch: Bool

    package init(commits: Bool, producer: ProducerEpoch, keepsEpoch: Bool) {
        self.commits = commits
        self.producer = producer
        self.keepsEpoch = keepsEpoch
    }
}

/// A request to the transaction coordinator from a producer, a participant or an operator.
package enum TransactionRequest: Equatable, Sendable {
    /// Initializes a producer and fences its predecessor (T5), or bumps the epoch of `resuming` (KIP-360).
    ///
    /// `spareProducerID` is an unused producer id, in case one is needed.
    case initialize(timeout: Duration, resuming: ProducerEpoch?, spareProducerID: Int64)
    /// Adds participants to the open transaction, starting one if needed.
    case add([Participant], by: ProducerEpoch)
    /// Asks whether a participant is in the open transaction (T9).
    case verify(Participant, by: ProducerEpoch)
    /// Commits or aborts, and bumps the producer epoch (KIP-890).
    ///
    /// `spareProducerID` is required if the producer `isExhausted`.
    case end(commits: Bool, by: ProducerEpoch, spareProducerID: Int64?)
    /// Commits or aborts without an epoch bump (transaction version 1).
    case endInSameEpoch(commits: Bool, by: ProducerEpoch)
    /// An operator aborts the open transaction.
    case abort
    /// Ends a producer epoch for an operator; after the response, it has no unfinished transaction and can start none.
    ///
    /// Fails if its transaction is committing, or is open and `abortsOngoing` is false.
    case fence(ProducerEpoch, abortsOngoing: Bool)
}

/// The response to a successful request.
package struct TransactionResponse: Equatable, Sendable {
    /// The producer id and epoch to use from now on.
    package var producer: ProducerEpoch
    /// The number of the latest transaction.
    package var number: Int64
}

/// The markers to write for a decided transaction.
package struct Markers: Equatable, Sendable {
    package var transactionalID: String
    package var number: Int64
    package var decision: Decision
    package var participants: [Participant]
}

/// The effects of a step.
///
/// T6: responses and markers may be sent only after `records` and all earlier records are committed.
package struct TransactionOutput: Sendable {
    package var records: [StoredRecord] = []
    package var responses:
        [(call: PendingRequestID, result: Result<TransactionResponse, Failure>)] = []
    /// To be retried until all participants have them, then reported with `markersWritten`.
    package var markers: [Markers] = []
}

package struct TransactionSettings: Sendable {
    /// The maximum transaction timeout that a producer may request.
    package var maxTimeout = Duration.seconds(900)
    /// How long a transactional id without an open transaction is retained.
    package var expiration = Duration.seconds(7 * 86_400)

    package init() {}
}
