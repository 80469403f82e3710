package import Essentials
import NIOCore
package import NodeCore
import Records
import Replication
import Storage
package import Transactions

/// What a write asks for beside its records.
package struct WriteTerms: Sendable, Equatable {
    /// The records are part of the open transaction of this transactional id.
    package var transactionalID: String?
    /// The partition is added to the transaction if need be; else the producer has done that itself (KIP-890).
    package var addsPartition = true
    /// The leader numbers the records, which are one batch, as this producer's next ones.
    package var producer: ProducerEpoch?
    /// Nothing is appended unless the log ends here.
    package var expectedEnd: Offset?
    /// Nothing is appended unless this is the last sequence of `producer` in its epoch; -1 for none.
    package var expectedLastSequence: Int32?
    /// Who is charged for producer ids that are new to the partition.
    package var principal = Principal.anonymous

    package init(transactionalID: String? = nil, addsPartition: Bool = true, producer: ProducerEpoch? = nil, expectedEnd: Offset? = nil, expectedLastSequence: Int32? = nil, principal: Principal = Principal.anonymous) {
        self.transactionalID = transactionalID
        self.addsPartition = addsPartition
        self.producer = producer
        self.expectedEnd = expectedEnd
        self.expectedLastSequence = expectedLastSequence
        self.principal = principal
    }
}

extension Replica {
    // MARK: Records of transactions

    /// Calls `next` once the producer's coordinator has confirmed that this partition is in its open transaction.
    ///
    /// Writes of the same producer stay in their order.
    /// - Parameter askCoordinator: requests the number of the open transaction, unless the leader knows it already.
    package func enlist(
        _ producer: ProducerEpoch, of transactionalID: String,
        askCoordinator: @escaping (TransactionGate.Entry, ServiceCall<Int64>) -> Void,
        then next: @escaping (Failure?) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let leader else { return next(unavailable()) }
        let entry = TransactionGate.Entry(
            transactionalID: transactionalID, producer: producer, participant: .partition(id))
        leader.admission.admit(entry) { [self] answered in
            askCoordinator(entry, ServiceCall(node: self, on: eventLoop, answered))
        } then: { [self] result in
            guard case .failure(let error) = result else { return next(nil) }
            // Producers expect of a partition neither the errors of coordinators, nor that they are fenced for good.
            let code: ErrorCode =
                switch error.code {
                case .producerFenced: .invalidProducerEpoch
                case let code? where !code.isRetriable: code
                default: .notEnoughReplicas
                }
            next(Failure(code, "nothing was written to \(name): \(error.message)"))
        }
    }

    /// Holds batches against the terms of their write, in the moment in which they are appended.
    ///
    /// - Returns: the batches, numbered if the terms ask for that.
    func meet(
        _ terms: WriteTerms, _ batches: ByteBuffer, _ headers: [RecordBatchHeader], in log: Log,
        of leader: LeadingReplica
    ) throws(Failure) -> (ByteBuffer, [RecordBatchHeader]) {
        if let end = terms.expectedEnd, end != log.logEndOffset {
            throw Failure(
                .offsetOutOfRange,
                "nothing was written: \(name) ends at offset \(log.logEndOffset), not at \(end)")
        }
        var (batches, headers) = (batches, headers)
        if let producer = terms.producer {
            let known = log.producerStates.producers[producer.id]
            let last =
                known.flatMap { $0.epoch == producer.epoch ? $0.batches.last?.lastSequence : nil }
                ?? -1
            if let expected = terms.expectedLastSequence, expected != last {
                throw Failure(
                    .outOfOrderSequenceNumber,
                    "nothing was written: the last sequence of producer \(producer.id) in \(name) is \(last),"
                        + " not \(expected)")
            }
            RecordBatches.number(
                &batches, producerID: producer.id, producerEpoch: producer.epoch,
                baseSequence: ProducerSequence.advance(last, by: 1),
                isTransactional: terms.transactionalID != nil)
            guard headers.count == 1,
                let header = try? RecordBatchHeader(batches, at: batches.readerIndex)
            else {
                throw Failure(.invalidRequest, "with `producer_id` a request has one batch")
            }
            headers = [header]
        }
        for header in headers where header.isTransactional {
            // T9: no coordinator would end it, so that the last stable offset would stay before it for ever.
            guard let transactionalID = terms.transactionalID else {
                throw Failure(
                    .invalidTransactionState,
                    "nothing was written to \(name): records of a transaction need its transactional id"
                )
            }
            let entry = TransactionGate.Entry(
                transactionalID: transactionalID,
                producer: ProducerEpoch(id: header.producerID, epoch: header.producerEpoch),
                participant: .partition(id))
            guard leader.admission.gate.number(of: entry) != nil else {
                throw Failure(
                    .notEnoughReplicas,
                    "nothing was written to \(name): the transaction has just ended, or has to be confirmed again"
                        + " for a new leader; try again")
            }
        }
        return (batches, headers)
    }

    // MARK: Markers

    /// Ends a transaction here; `completion` is called when that is committed.
    package func write(
        _ marker: Marker, in leaderEpoch: LeaderEpoch,
        completion: @escaping (Result<Void, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        appends.whenReady { [self] in
            do throws(Failure) {
                let (log, leader) = try writable(.all)
                try check(leaderEpoch, against: leader.leaderEpoch)
                guard marker.participant == .partition(id) else {
                    throw Failure(.unknownTopicID, "\(name) is another topic of that name here")
                }
                try append(marker, to: log, of: leader)
                // Also for a marker that was there before: it may not be committed yet.
                let write = PendingWrite(
                    end: log.logEndOffset,
                    outcome: ProduceOutcome(baseOffset: log.logEndOffset, count: 0),
                    deadline: shard.now + PendingWrite.defaultTimeout
                ) { completion($0.map { _ in }) }
                confirm(write, acks: .all, as: leader)
            } catch {
                completion(.failure(error))
            }
        }
    }

    private func append(_ marker: Marker, to log: Log, of leader: LeadingReplica) throws(Failure) {
        let producer = marker.decision.producer
        guard
            leader.admission.gate.end(
                producerID: producer.id, in: marker.participant, number: marker.number)
        else { return }
        do throws(LogError) {
            try inService?.disk.checkHasRoom()
            let outcome = try log.appendMarker(
                TransactionMarker(
                    marker.decision.commits ? .commit : .abort,
                    coordinatorEpoch: marker.coordinatorEpoch),
                producerID: producer.id, producerEpoch: producer.epoch,
                keepsEpoch: marker.decision.keepsEpoch,
                timestamp: environment.wallClock(), leaderEpoch: leader.leaderEpoch)
            guard case .appended(let offsets) = outcome else { return }
            withLeader {
                $0.appended(to: offsets.upperBound, lastHeard: leader.lastHeard, now: shard.now)
            }
        } catch {
            // A later epoch gets in only when nothing of an earlier one is open: this marker was written before.
            if case .producer(.staleEpoch) = error { return }
            if storageFailed(error) == .noRoom { throw noRoom() }
            throw Failure(error.code, "no marker was written to \(name): \(error)")
        }
    }
}

/// How a transaction has ended, for one of its participants.
package struct Marker: Sendable {
    package var participant: Participant
    package var decision: Decision
    /// Of the transaction.
    package var number: Int64
    package var coordinatorEpoch: Int32

    package init(participant: Participant, decision: Decision, number: Int64, coordinatorEpoch: Int32) {
        self.participant = participant
        self.decision = decision
        self.number = number
        self.coordinatorEpoch = coordinatorEpoch
    }
}
