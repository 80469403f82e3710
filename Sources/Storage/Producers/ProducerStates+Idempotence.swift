package import Essentials
package import Records

extension ProducerStates {
    /// The result of checking a client's batches against producer state.
    package struct Admission: Sendable, Hashable {
        /// The number of leading batches that are already in the log.
        package var duplicates = 0
        /// The base offset of the first duplicate, if any.
        package var firstOffset: Offset?
        /// The offset after the last duplicate.
        package var endOffset: Offset?
        /// The largest timestamp in the first duplicate.
        package var timestamp: Int64?

        package init() {}
    }

    /// Checks that each batch continues its producer's sequence or is an exact duplicate.
    ///
    /// Leading batches may be duplicates, after a crash during the append; a duplicate after a new batch is out of
    /// order. An unknown producer continues with any sequence, as in Kafka, because expiry, retention, compaction and
    /// reassignment all drop producer state. Only a log that never had a record proves that it has dropped none.
    /// - Parameter markersKeepEpoch: the producer uses Kafka's transaction protocol version 1, in which sequences
    ///   continue after a marker.
    /// - Throws: if the batches may not be appended.
    package func admit(
        _ headers: [RecordBatchHeader], logEnd: Offset, markersKeepEpoch: Bool = false
    ) throws(ProducerError) -> Admission {
        var admission = Admission()
        guard headers.contains(where: { $0.producerID >= 0 }) else { return admission }
        // The state after the earlier batches of the same request.
        var ahead = ProducerStates()
        for (number, header) in headers.enumerated() where header.producerID >= 0 {
            let id = header.producerID
            let known = ahead.producers[id] ?? producers[id]
            // T1: a batch is appended at most once. A duplicate gets its original offset.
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
            // Such a transaction starts at sequence 0, and its producer never expires while it is open.
            if header.isTransactional, !markersKeepEpoch {
                throw .outOfOrder(producerID: id, expected: 0, found: sequence)
            }
            guard logEnd > 0 else { throw .unknown(producerID: id, sequence: sequence) }
            return
        }
        // T3: an older producer epoch is refused.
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
        // T2: sequences are contiguous. An older sequence is never reported as a duplicate, which clients take for
        // success: the first batch accepted from an expired producer may have overtaken it.
        guard sequence == known.nextSequence || isSequenceForgotten else {
            throw .outOfOrder(producerID: id, expected: known.nextSequence, found: sequence)
        }
        guard header.isTransactional || known.transactionStart == nil else {
            throw .transactionOpen(producerID: id)
        }
    }

    /// The result of checking a coordinator's marker.
    package enum MarkerAdmission: Sendable, Hashable {
        case append
        /// An equivalent marker is already in the log.
        case alreadyEnded
    }

    /// Checks a marker that ends a producer's transaction and bumps its epoch (KIP-890).
    ///
    /// T8: a marker ends only its own transaction. Its epoch is larger than its records', so a late or repeated marker
    /// never ends the next one. A marker without an open transaction is still appended, to fence delayed batches.
    /// - Parameter keepsEpoch: the marker has its records' epoch, as in Kafka's transaction protocol version 1. The
    ///   caller must have ruled out a late marker.
    package func admit(
        _ marker: TransactionMarker, producerID id: Int64, producerEpoch epoch: Int16,
        keepsEpoch: Bool = false
    ) throws(ProducerError) -> MarkerAdmission {
        guard let known = producers[id] else { return .append }
        // T11: markers of an older coordinator epoch are refused.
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
    /// Returns the remembered batch that `header` duplicates.
    fileprivate func batch(like header: RecordBatchHeader) -> Batch? {
        batches.first {
            $0.lastSequence == header.lastSequence && $0.offsetDelta == header.lastOffsetDelta
        }
    }
}
