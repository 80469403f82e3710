package import Essentials
package import Records

extension ProducerStates {
    /// What a leader is to do with batches that a client sent.
    package struct Admission: Sendable, Hashable {
        /// So many batches at the start are in the log already.
        package var duplicates = 0
        /// Where the first of those is; `nil` if there is none.
        package var firstOffset: Offset?
        /// The offset after the last of them.
        package var endOffset: Offset?
        /// The largest timestamp in the first of them.
        package var timestamp: Int64?

        package init() {}
    }

    /// Checks that batches follow on what their producers have sent, or are repeated as a whole.
    ///
    /// Cheap where no batch has a producer id. Of several batches those at the start may be in the
    /// log, after a crash in the middle; a repeated one after a new one is out of order.
    ///
    /// A producer that is not known continues with any sequence, as in Kafka: expiry, retention, compaction and a move to
    /// another replica all forget producers. Only a log that never had a record proves that it has forgotten none.
    /// - Parameters:
    ///   - logEnd: the log end offset.
    ///   - markersKeepEpoch: the producer uses Kafka's first form of transactions, in which its sequences continue
    ///     after a marker.
    /// - Throws: if they may not be appended (T1, T2, T3).
    package func admit(
        _ headers: [RecordBatchHeader], logEnd: Offset, markersKeepEpoch: Bool = false
    ) throws(ProducerError) -> Admission {
        var admission = Admission()
        guard headers.contains(where: { $0.producerID >= 0 }) else { return admission }
        // Where the batches before it in the same request lead, for producers that have any.
        var ahead = ProducerStates()
        for (number, header) in headers.enumerated() where header.producerID >= 0 {
            let id = header.producerID
            let known = ahead.producers[id] ?? producers[id]
            if ahead.producers[id] == nil, number == admission.duplicates,
                let known, known.epoch == header.producerEpoch,
                let same = known.batch(like: header)
            {
                admission.duplicates += 1
                if admission.firstOffset == nil {
                    admission.firstOffset = same.firstOffset
                    admission.timestamp = same.timestamp
                }
                admission.endOffset = max(admission.endOffset ?? 0, same.nextOffset)
                continue
            }
            try Self.check(header, after: known, logEnd: logEnd, markersKeepEpoch: markersKeepEpoch)
            guard headers.count > 1 else { continue }
            if let known, ahead.producers[id] == nil { ahead.restore(known, of: id) }
            ahead.apply(header)
        }
        return admission
    }

    private static func check(
        _ header: RecordBatchHeader, after known: ProducerState?, logEnd: Offset,
        markersKeepEpoch: Bool
    ) throws(ProducerError) {
        let id = header.producerID
        let sequence = header.baseSequence
        guard let known else {
            guard sequence != 0 else { return }
            // Such a transaction starts with 0, and its producer is not forgotten while it is open.
            if header.isTransactional, !markersKeepEpoch {
                throw .outOfOrder(producerID: id, expected: 0, found: sequence)
            }
            guard logEnd > 0 else { throw .unknown(producerID: id, sequence: sequence) }
            return
        }
        guard header.producerEpoch >= known.epoch else {
            throw .staleEpoch(producerID: id, header.producerEpoch, current: known.epoch)
        }
        guard header.producerEpoch == known.epoch else {
            guard known.transactionStart == nil else { throw .transactionNotEnded(producerID: id) }
            guard sequence == 0 else {
                throw .outOfOrder(producerID: id, expected: 0, found: sequence)
            }
            return
        }
        // A marker can outlive the batches before it.
        let isSequenceForgotten = markersKeepEpoch && known.batches.isEmpty
        // An older sequence is never reported as a duplicate, which clients take for success: the first batch that was
        // accepted from a forgotten producer may have overtaken it.
        guard sequence == known.nextSequence || isSequenceForgotten else {
            throw .outOfOrder(producerID: id, expected: known.nextSequence, found: sequence)
        }
        guard header.isTransactional || known.transactionStart == nil else {
            throw .transactionOpen(producerID: id)
        }
    }

    /// What a leader is to do with a coordinator's marker.
    package enum MarkerAdmission: Sendable, Hashable {
        case append
        /// A marker like it is in the log.
        case alreadyEnded
    }

    /// Checks a marker that ends the transaction of a producer, whose epoch it raises (KIP-890).
    ///
    /// A transaction's marker has a larger epoch than its records, so that one which comes late, or
    /// again, never ends the next transaction (T8). One for a producer that has nothing open is appended
    /// all the same: it keeps out what the producer sent before and comes later.
    /// - Parameter keepsEpoch: the marker has the epoch of the records, as in Kafka's first form of transactions. Whoever
    ///   calls has made sure that it is not a late one.
    package func admit(
        _ marker: TransactionMarker, producerID id: Int64, producerEpoch epoch: Int16,
        keepsEpoch: Bool = false
    ) throws(ProducerError) -> MarkerAdmission {
        guard let known = producers[id] else { return .append }
        guard marker.coordinatorEpoch >= known.coordinatorEpoch else {
            throw .coordinatorFenced(
                producerID: id, marker.coordinatorEpoch, current: known.coordinatorEpoch)
        }
        if epoch > known.epoch { return .append }
        if epoch == known.epoch, keepsEpoch, known.transactionStart != nil { return .append }
        // The marker of a newer coordinator is appended even then, so that older coordinators are refused.
        if epoch == known.epoch, known.transactionStart == nil, keepsEpoch || known.batches.isEmpty
        {
            return marker.coordinatorEpoch == known.coordinatorEpoch ? .alreadyEnded : .append
        }
        throw .staleEpoch(producerID: id, epoch, current: known.epoch)
    }
}

extension ProducerState {
    /// The batch that `header`'s repeats.
    fileprivate func batch(like header: RecordBatchHeader) -> Batch? {
        batches.first {
            $0.lastSequence == header.lastSequence && $0.offsetDelta == header.lastOffsetDelta
        }
    }
}
