internal import Coordination
internal import Essentials

/// What is known of one transactional id: its producer, and its newest transaction.
///
/// *empty* or *ended* → *open*, when the first participant is added → *ending*, when it is committed or aborted, or its
/// time is up → *ended*, when all participants have their markers. A producer that begins makes it *empty*.
package struct Transaction: Equatable, Sendable {
    package enum Phase: Equatable, Sendable {
        case empty
        case open
        case ending(Decision)
        case ended(Decision)
    }

    /// Why a producer's epoch is over, where no other producer has taken its place.
    enum EpochEnd: Int32, Sendable {
        case committed = 1
        case aborted
        /// The transaction's time was up, an operator aborted it, or its producer is starting over.
        case abortedForIt
        /// Its producer has started over before it had a transaction in that epoch.
        case unused
    }

    struct Previous: Equatable, Sendable {
        var producer: ProducerEpoch
        var end: EpochEnd
        /// The producer has started over since.
        var isRenewed = false
    }

    package internal(set) var producer: ProducerEpoch
    package internal(set) var timeout: Duration
    package internal(set) var phase = Phase.empty
    /// Counts the transactions, so that participants tell them apart where their epoch is the same.
    package internal(set) var number: Int64 = 0
    /// Empty unless it is open or ending.
    package internal(set) var participants: Set<Participant> = []
    /// When the newest transaction began, in milliseconds since 1970.
    package internal(set) var startedAt: Int64 = 0
    var changedAt: Int64 = 0
    /// By this a request is recognised that is sent again because its answer was lost.
    var previous: Previous?

    /// Whether readers of committed records may be waiting for it.
    package var isUnfinished: Bool {
        switch phase {
        case .open, .ending: true
        case .empty, .ended: false
        }
    }

    /// About the memory for the participants, also while their markers are written.
    var participantBytes: Int {
        participants.reduce(0) { sum, participant in
            guard case .group(let name) = participant else { return sum + 128 }
            return sum + 128 + name.footprint
        }
    }

    /// The phase in the words of Kafka's tools.
    package var stateName: String {
        switch phase {
        case .empty: "Empty"
        case .open: "Ongoing"
        case .ending(let decision): decision.commits ? "PrepareCommit" : "PrepareAbort"
        case .ended(let decision): decision.commits ? "CompleteCommit" : "CompleteAbort"
        }
    }

    /// All that `stateName` can be, and what Kafka has beside it.
    package static let stateNames: Set = [
        "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort",
        "Dead", "PrepareEpochFence",
    ]

    /// Refuses whoever is not the producer, in its newest epoch (T3, T8).
    func check(_ caller: ProducerEpoch, of id: String) throws(Failure) {
        if caller == producer, caller.epoch < .max { return }
        if let previous, previous.producer == caller {
            throw Failure(
                .invalidProducerEpoch,
                previous.end == .abortedForIt
                    ? "the transaction of '\(id)' was aborted, because it was open for longer than"
                        + " \(timeout.milliseconds) ms or by an operator; initialize again"
                    : "epoch \(caller.epoch) of '\(id)' is over; go on with the one that came with the answer"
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

    static func fenced(_ id: String) -> Failure {
        Failure(
            .producerFenced,
            "a newer producer has transactional id '\(id)'; stop this one, or give each its own id")
    }
}
