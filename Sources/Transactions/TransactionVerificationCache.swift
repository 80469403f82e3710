/// Tracks the transactions verified at a partition leader or group coordinator in one leader epoch (T9, KIP-890).
///
/// Before a transaction's first write, its coordinator verifies it and returns the transaction number. The response is
/// ignored if the marker overtook it. The number also distinguishes a late marker from that of the open transaction
/// when both have the same epoch (T8).
package struct TransactionVerificationCache: Sendable {
    /// A producer that wants to write.
    package struct Entry: Hashable, Sendable {
        package var transactionalID: String
        package var producer: ProducerEpoch
        package var participant: Participant

        package init(transactionalID: String, producer: ProducerEpoch, participant: Participant) {
            self.transactionalID = transactionalID
            self.producer = producer
            self.participant = participant
        }

        package var key: Key { Key(producerID: producer.id, participant: participant) }
    }

    /// A producer id and participant, which have at most one open transaction.
    package struct Key: Hashable, Sendable {
        var producerID: Int64
        var participant: Participant
    }

    private var openTransactions: [Key: (entry: Entry, number: Int64)] = [:]
    /// For each verification in flight, the highest transaction number whose marker has arrived since it started.
    private var pendingVerifications: [Key: Int64] = [:]

    package init() {}

    /// Returns the number of the open transaction; `nil` if it must be verified first.
    package func number(of entry: Entry) -> Int64? {
        openTransactions[entry.key].flatMap { $0.entry == entry ? $0.number : nil }
    }

    /// Records that a verification has started; at most one per key may be in flight.
    package mutating func startVerification(for entry: Entry) {
        pendingVerifications[entry.key] = -1
    }

    /// - Parameter number: `nil` if the coordinator rejected the request or did not respond.
    package mutating func completeVerification(for entry: Entry, number: Int64?) {
        guard let ended = pendingVerifications.removeValue(forKey: entry.key), let number,
            number > ended
        else {
            return
        }
        openTransactions[entry.key] = (entry, number)
    }

    /// Handles a transaction marker.
    ///
    /// - Returns: false if the marker is stale and must not be written, because a later transaction is open.
    package mutating func end(producerID: Int64, in participant: Participant, number: Int64) -> Bool
    {
        let key = Key(producerID: producerID, participant: participant)
        if let known = openTransactions[key], known.number > number { return false }
        openTransactions[key] = nil
        pendingVerifications[key] = pendingVerifications[key].map { max($0, number) }
        return true
    }
}
