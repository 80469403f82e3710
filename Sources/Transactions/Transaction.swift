import Coordination
import Essentials

/// The state of one transactional id: its producer and its latest transaction.
///
/// *empty* or *ended* → *open*, when the first participant is added → *ending*, on commit, abort or timeout → *ended*,
/// when all markers are written. Initializing a producer returns to *empty*.
package struct Transaction: Equatable, Sendable {
    package enum Phase: Equatable, Sendable {
        case empty
        case open
        case ending(Decision)
        case ended(Decision)
    }

    /// Why a producer's epoch ended, other than by fencing.
    enum EpochOutcome: Int32, Sendable {
        case committed = 1
        case aborted
        /// The transaction timed out, an operator aborted it, or its producer is reinitializing.
        case abortedByCoordinator
        /// The producer reinitialized without a transaction in that epoch.
        case unused
    }

    struct PreviousEpoch: Equatable, Sendable {
        var producer: ProducerEpoch
        var outcome: EpochOutcome
        /// Whether the producer has reinitialized since.
        var isReinitialized = false
    }

    package internal(set) var producer: ProducerEpoch
    package internal(set) var timeout: Duration
    package internal(set) var phase = Phase.empty
    /// A counter that distinguishes transactions with the same producer epoch.
    package internal(set) var number: Int64 = 0
    /// Empty unless it is open or ending.
    package internal(set) var participants: Set<Participant> = []
    /// When the latest transaction started, in milliseconds since 1970.
    package internal(set) var startedAt: Int64 = 0
    var changedAt: Int64 = 0
    /// The previous epoch, kept to recognize retries after a lost response.
    var previous: PreviousEpoch?

    /// Whether `read_committed` consumers may be waiting for the transaction.
    package var isUnfinished: Bool {
        switch phase {
        case .open, .ending: true
        case .empty, .ended: false
        }
    }

    /// The estimated memory of the participants, including while their markers are written.
    ///
    /// - Parameter id: the transactional id, of which each participant keeps a copy.
    func participantBytes(id: String) -> Int {
        participants.reduce(participants.count * id.longIDOverhead) { sum, participant in
            guard case .group(let name) = participant else { return sum + 128 }
            return sum + 128 + name.footprint
        }
    }

    /// Kafka's name for the phase.
    package var stateName: String {
        switch phase {
        case .empty: "Empty"
        case .open: "Ongoing"
        case .ending(let decision): decision.commits ? "PrepareCommit" : "PrepareAbort"
        case .ended(let decision): decision.commits ? "CompleteCommit" : "CompleteAbort"
        }
    }

    /// All of Kafka's state names, including those that `stateName` never returns.
    package static let stateNames: Set = [
        "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort",
        "Dead", "PrepareEpochFence",
    ]

    /// T3, T8: rejects everything but the current producer id and epoch.
    func check(_ caller: ProducerEpoch, of id: String) throws(Failure) {
        if caller == producer, caller.epoch < .max { return }
        if let previous, previous.producer == caller {
            throw Failure(
                .invalidProducerEpoch,
                previous.outcome == .abortedByCoordinator
                    ? "the transaction of '\(id)' was aborted, because it was open for longer than"
                        + " \(timeout.milliseconds) ms or by an operator; initialize again"
                    : "epoch \(caller.epoch) of '\(id)' has ended; use the epoch from the last response"
            )
        }
        guard caller.id == producer.id else { throw .unknownProducer(caller, of: id) }
        throw .fenced(id)
    }
}

extension Failure {
    static func unknownProducer(_ producer: ProducerEpoch, of id: String) -> Failure {
        Failure(
            .invalidProducerIDMapping,
            "transactional id '\(id)' does not have producer id \(producer.id); initialize first")
    }

    static func notOpen(_ id: String, _ transaction: Transaction) -> Failure {
        Failure(
            .invalidTransactionState,
            "'\(id)' has no open transaction: its state is \(transaction.stateName), and one starts with its"
                + " first write")
    }

    static func conflictingOutcome(_ id: String, commits: Bool) -> Failure {
        Failure(
            .invalidTransactionState,
            "this transaction of '\(id)' is already \(commits ? "committed" : "aborted")")
    }

    static func fenced(_ id: String) -> Failure {
        Failure(
            .producerFenced,
            "a newer producer has transactional id '\(id)'; stop this one, or give each its own id")
    }
}
