package import Essentials
import NIOCore
package import NodeCore
import Records
import Replication
import Storage
package import Transactions

/// The options and preconditions of a write.
package struct AppendOptions: Sendable, Equatable {
    /// The transactional id whose open transaction the records belong to.
    package var transactionalID: String?
    /// Whether the leader adds the partition to the transaction (KIP-890); otherwise the producer has done so.
    package var addsPartition = true
    /// If set, the leader assigns this producer's next sequence numbers to the records, which must be one batch.
    package var producer: ProducerEpoch?
    /// The log end offset that the append requires.
    package var expectedEnd: Offset?
    /// The last sequence of `producer` in its epoch that the append requires; -1 for none.
    package var expectedLastSequence: Int32?
    /// The principal that is charged for producer ids that are new to the partition.
    package var principal = Principal.anonymous

    package init(
        transactionalID: String? = nil, addsPartition: Bool = true, producer: ProducerEpoch? = nil,
        expectedEnd: Offset? = nil, expectedLastSequence: Int32? = nil,
        principal: Principal = Principal.anonymous
    ) {
        self.transactionalID = transactionalID
        self.addsPartition = addsPartition
        self.producer = producer
        self.expectedEnd = expectedEnd
        self.expectedLastSequence = expectedLastSequence
        self.principal = principal
    }
}

extension Replica {
    // MARK: Transactional writes

    /// Calls `next`, in order per producer, once the coordinator has confirmed that this partition is in the
    /// transaction.
    ///
    /// - Parameter queryCoordinator: requests the number of the open transaction, unless the leader knows it already.
    package func verifyTransaction(
        _ producer: ProducerEpoch, of transactionalID: String,
        queryCoordinator:
            @escaping (TransactionVerificationCache.Entry, ServiceCall<Int64>) -> Void,
        then next: @escaping (Failure?) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let leader else { return next(unavailable()) }
        let entry = TransactionVerificationCache.Entry(
            transactionalID: transactionalID, producer: producer, participant: .partition(id))
        leader.verificationQueue.admit(entry) { [self] completion in
            queryCoordinator(entry, ServiceCall(node: self, on: eventLoop, completion))
        } then: { [self] result in
            guard case .failure(let error) = result else { return next(nil) }
            // Producers do not expect coordinator errors or `PRODUCER_FENCED` from a partition.
            let code: ErrorCode =
                switch error.code {
                case .producerFenced: .invalidProducerEpoch
                case let code? where !code.isRetriable: code
                default: .notEnoughReplicas
                }
            next(Failure(code, "nothing was written to \(name): \(error.message)"))
        }
    }

    /// Checks a write's preconditions just before the append, and assigns sequence numbers if `options` ask for that.
    func applyOptions(
        _ options: AppendOptions, _ batches: ByteBuffer, _ headers: [RecordBatchHeader],
        in log: Log,
        of leader: LeadingReplica
    ) throws(Failure) -> (ByteBuffer, [RecordBatchHeader]) {
        if let end = options.expectedEnd, end != log.logEndOffset {
            throw Failure(
                .offsetOutOfRange,
                "nothing was written: \(name) ends at offset \(log.logEndOffset), not at \(end)")
        }
        var (batches, headers) = (batches, headers)
        if let producer = options.producer {
            let known = log.producerStates.producers[producer.id]
            let last =
                known.flatMap { $0.epoch == producer.epoch ? $0.batches.last?.lastSequence : nil }
                ?? -1
            if let expected = options.expectedLastSequence, expected != last {
                throw Failure(
                    .outOfOrderSequenceNumber,
                    "nothing was written: the last sequence of producer \(producer.id) in \(name) is \(last),"
                        + " not \(expected)")
            }
            RecordBatches.setProducerState(
                &batches, producerID: producer.id, producerEpoch: producer.epoch,
                baseSequence: ProducerSequence.advance(last, by: 1),
                isTransactional: options.transactionalID != nil)
            guard headers.count == 1,
                let header = try? RecordBatchHeader(batches, at: batches.readerIndex)
            else {
                throw Failure(.invalidRequest, "a request with `producer_id` must have one batch")
            }
            headers = [header]
        }
        for header in headers where header.isTransactional {
            // T9: no coordinator would end an unknown transaction, so the last stable offset would never advance.
            guard let transactionalID = options.transactionalID else {
                throw Failure(
                    .invalidTransactionState,
                    "nothing was written to \(name): transactional records need a transactional id"
                )
            }
            let entry = TransactionVerificationCache.Entry(
                transactionalID: transactionalID,
                producer: ProducerEpoch(id: header.producerID, epoch: header.producerEpoch),
                participant: .partition(id))
            guard leader.verificationQueue.cache.number(of: entry) != nil else {
                throw Failure(
                    .notEnoughReplicas,
                    "nothing was written to \(name): the transaction has just ended, or has to be confirmed again"
                        + " for a new leader; try again")
            }
        }
        return (batches, headers)
    }

    // MARK: Markers

    /// Writes a transaction marker, and calls `completion` when it is committed.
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
                    throw Failure(
                        .unknownTopicID, "\(name) has a different topic id on this broker")
                }
                try append(marker, to: log, of: leader)
                // Wait for a duplicate marker too: the first one may not be committed yet.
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

    /// Aborts the transaction that starts at `start`, unless its coordinator has ended it; fails if it has committed.
    ///
    /// - Parameter producer: an epoch that the coordinators have fenced, so that no more markers are due for it (T7).
    package func abortTransaction(
        ofFenced producer: ProducerEpoch, start: Offset,
        completion: @escaping (Result<Void, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        appends.whenReady { [self] in
            guard let log, let leader else { return completion(.failure(unavailable())) }
            guard let state = log.producerStates.producers[producer.id],
                state.transactionStart == start
            else {
                return completion(Result { () throws(Failure) in try checkAborted(start, in: log) })
            }
            let marker = Marker(
                participant: .partition(id),
                decision: Decision(commits: false, producer: producer, keepsEpoch: true),
                number: .max, coordinatorEpoch: state.coordinatorEpoch)
            write(marker, in: leader.leaderEpoch, completion: completion)
        }
    }

    private func checkAborted(_ start: Offset, in log: Log) throws(Failure) {
        let aborted: [AbortedTransaction]
        do throws(LogError) {
            aborted = try log.abortedTransactions(from: start, below: start + 1)
        } catch {
            throw Failure(
                error.code, "failed to read the transaction's outcome in \(name): \(error)")
        }
        guard aborted.contains(where: { $0.firstOffset == start }) else {
            throw Failure(
                .invalidTransactionState,
                "the transaction at offset \(start) of \(name) has committed in the meantime")
        }
    }

    private func append(_ marker: Marker, to log: Log, of leader: LeadingReplica) throws(Failure) {
        let producer = marker.decision.producer
        // T8: a marker ends only the transaction that it was sent for, which the verification cache identifies by number.
        guard
            leader.verificationQueue.cache.end(
                producerID: producer.id, in: marker.participant, number: marker.number)
        else { return }
        do throws(LogError) {
            try inService?.disk.checkNotFull()
            let outcome = try log.appendMarker(
                TransactionMarker(
                    marker.decision.commits ? .commit : .abort,
                    coordinatorEpoch: marker.coordinatorEpoch),
                producerID: producer.id, producerEpoch: producer.epoch,
                keepsEpoch: marker.decision.keepsEpoch,
                timestamp: environment.wallClock(), leaderEpoch: leader.leaderEpoch)
            guard case .appended(let offsets) = outcome else { return }
            withLeader {
                $0.appended(to: offsets.upperBound, lastContact: leader.lastContact, now: shard.now)
            }
        } catch {
            // A later producer epoch is admitted only when no earlier transaction is open, so this is a duplicate.
            if case .producer(.staleEpoch) = error { return }
            if storageFailed(error) == .diskFull { throw diskFullError() }
            throw Failure(error.code, "no marker was written to \(name): \(error)")
        }
    }
}

/// The outcome of a transaction, for one of its participants.
package struct Marker: Sendable {
    package var participant: Participant
    package var decision: Decision
    /// The number of the transaction.
    package var number: Int64
    package var coordinatorEpoch: Int32

    package init(
        participant: Participant, decision: Decision, number: Int64, coordinatorEpoch: Int32
    ) {
        self.participant = participant
        self.decision = decision
        self.number = number
        self.coordinatorEpoch = coordinatorEpoch
    }
}
