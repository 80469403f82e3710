import DequeModule
package import Essentials
package import NIOCore
import Records
import Replication
package import Storage

/// An appended write that waits for its acknowledgement.
package struct PendingWrite {
    /// The timeout of a write whose request sets none.
    package static let defaultTimeout = Duration.seconds(30)

    /// The records' end, exclusive.
    var end: Offset
    var outcome: ProduceOutcome
    var deadline: MonotonicTime
    var completion: (Result<ProduceOutcome, Failure>) -> Void
}

extension Replica {
    // MARK: Writing

    /// Validates and appends batches, and completes when `acks` is satisfied, fails or times out.
    ///
    /// Runs on the replica's event loop, as does `completion`. The writes of one connection are appended in order.
    /// - Parameter onTicket: receives a handle for cancellation if the batches are validated on a worker thread.
    package func produce(
        _ batches: ByteBuffer, from connection: ObjectIdentifier, acks: Acknowledgement,
        timeout: Duration, options: AppendOptions = AppendOptions(),
        onTicket: @escaping (RecordWorkers.Ticket) -> Void = { _ in },
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let start = shard.now
        appends.whenReady { [self] in
            check(
                batches, from: connection, acks: acks, timeout: timeout, options: options,
                onTicket: onTicket
            ) { [shard] result in
                if case .success = result, acks != .none {
                    shard.produceLatencies.add(shard.now - start)
                }
                completion(result)
            }
        }
    }

    private func check(
        _ batches: ByteBuffer, from connection: ObjectIdentifier, acks: Acknowledgement,
        timeout: Duration, options: AppendOptions,
        onTicket: (RecordWorkers.Ticket) -> Void,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) {
        let wallClock = environment.wallClock()
        var validator = settings.batchValidator(at: wallClock)
        validator.maxDecompressedBytes = min(
            validator.maxDecompressedBytes, environment.workers.maxBytes)
        do throws(Failure) {
            // Fail before decompressing batches that cannot be written anyway.
            let target = try writable(acks)
            if !appends.isValidating(for: connection),
                let checked = try Self.mappingRecordError({ () throws(RecordError) in
                    try validator.applyIfCheap(to: batches)
                })
            {
                try write(
                    checked, to: target, at: wallClock, acks: acks, timeout: timeout,
                    options: options, completion: completion)
                return
            }
        } catch {
            producers.rejected(batches, of: options.principal, with: error)
            completion(.failure(error))
            return
        }
        appends.validationStarted(for: connection)
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        let ticket = environment.workers.perform(
            for: connection, maxBytes: validator.maxDecompressedBytes, on: eventLoop
        ) { [validator] in
            Result { () throws(Failure) in
                try Self.mappingRecordError { () throws(RecordError) in
                    try validator.apply(to: batches)
                }
            }
        } then: { [self] result in
            appends.validationEnded(for: connection)
            appends.whenReady { [self] in
                do throws(Failure) {
                    guard let result else {
                        throw Failure(
                            .requestTimedOut, "nothing was written: the request was cancelled")
                    }
                    try write(
                        try result.get(), to: try writable(acks), at: wallClock, acks: acks,
                        timeout: timeout, options: options, completion: bound.value)
                } catch {
                    producers.rejected(batches, of: options.principal, with: error)
                    bound.value(.failure(error))
                }
            }
        }
        onTicket(ticket)
    }

    private static func mappingRecordError<Checked>(
        _ check: () throws(RecordError) -> Checked
    ) throws(Failure) -> Checked {
        do throws(RecordError) {
            return try check()
        } catch {
            var failure = Failure(error.code, "\(error)")
            failure.rejectedRecords = error.records
            throw failure
        }
    }

    /// Appends validated batches.
    private func write(
        _ checked: (batches: ByteBuffer, headers: [RecordBatchHeader]),
        to target: (log: Log, leader: LeadingReplica), at wallClock: Int64, acks: Acknowledgement,
        timeout: Duration, options: AppendOptions,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) throws(Failure) {
        let (batches, headers) = try applyOptions(
            options, checked.batches, checked.headers, in: target.log, of: target.leader)
        try producers.admit(headers, of: options.principal)
        let write = try append(
            batches, headers, to: target.log, of: target.leader, at: wallClock,
            timeout: timeout, options: options, completion: completion)
        producers.charge(headers, to: options.principal)
        confirm(write, acks: acks, as: target.leader)
    }

    /// Starts the replication and flush of an appended write, and acknowledges it once `acks` is satisfied.
    func confirm(_ write: PendingWrite, acks: Acknowledgement, as leading: LeadingReplica) {
        switch acks {
        case .none:
            write.completion(.success(write.outcome))
        case .leader:
            if write.end <= leading.core.matchOffset {
                write.completion(.success(write.outcome))
            } else {
                wait(write, in: .awaitingDisk)
            }
        case .all:
            // P15: acks=all is acknowledged only below the high watermark.
            if write.end <= highWatermark || BrokenRule.acknowledgeAppended.isBroken {
                write.completion(.success(write.outcome))
            } else {
                leading.recordPendingWrite(to: write.end, now: shard.now)
                wait(write, in: .awaitingReplicas)
            }
        }
        // Last, so that an immediate acknowledgement is not delayed.
        leader?.wakeFollowers()
        flusher.recordsAppended()
    }

    /// Returns the log, if this broker leads and can satisfy `acks`.
    func writable(
        _ acks: Acknowledgement
    ) throws(Failure) -> (log: Log, leader: LeadingReplica) {
        guard let inService, let leader else { throw unavailable() }
        switch acks {
        case .none, .leader: break
        case .all:
            // P16: no acks=all below min ISR. Nothing is appended yet, so the write certainly fails.
            if leader.core.isBelowMinISR {
                if inService.disk.isFull { throw diskFullError() }
                throw Failure(
                    .notEnoughReplicas,
                    "\(name) has \(leader.core.assignment.isr.count) in-sync replicas and acks=all needs"
                        + " \(leader.core.effectiveMinISR); nothing was written, retry when more are in sync"
                )
            }
        }
        return (inService.log, leader)
    }

    private func append(
        _ stored: ByteBuffer, _ headers: [RecordBatchHeader], to log: Log,
        of leader: LeadingReplica, at wallClock: Int64, timeout: Duration, options: AppendOptions,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) throws(Failure) -> PendingWrite {
        let admission: ProducerStates.Admission
        var end = log.logEndOffset
        var start = end
        do throws(LogError) {
            admission = try log.admit(
                headers, markersKeepEpoch: options.transactionalID != nil && !options.addsPartition)
            if admission.duplicates < headers.count {
                try inService?.disk.checkNotFull()
                let offsets = try log.appendAsLeader(
                    stored, headers, after: admission.duplicates, leaderEpoch: leader.leaderEpoch)
                (start, end) = (offsets.lowerBound, offsets.upperBound)
                traffic.record(bytesIn: stored.readableBytes, recordsIn: Int(end - start))
                withLeader {
                    $0.appended(to: end, lastContact: leader.lastContact, now: shard.now)
                }
            } else {
                // T1: a duplicate is not appended again, but it may not be committed yet.
                end = admission.endOffset ?? end
            }
        } catch {
            if storageFailed(error) == .diskFull { throw diskFullError() }
            throw Failure(error.code, "nothing was written to \(name): \(error)")
        }
        let appendTime = admission.firstOffset == nil ? wallClock : admission.timestamp
        return PendingWrite(
            end: end,
            outcome: ProduceOutcome(
                baseOffset: admission.firstOffset ?? start,
                count: headers.reduce(0) { $0 + Int($1.recordCount) },
                appendTime: settings.timestamps.isAppendTime ? appendTime : nil),
            deadline: shard.now + timeout, completion: completion)
    }

    // MARK: Writes of coordinators

    /// Returns the log if a coordinator in this broker can append now, and otherwise throws the reason.
    @discardableResult
    package func checkWritable() throws(Failure) -> (log: Log, leader: LeadingReplica) {
        let target = try writable(.all)
        if inService?.disk.isFull == true { throw diskFullError() }
        guard appends.isReady(target.log) else {
            throw Failure(
                .leaderNotAvailable, "the active segment of \(name) is being loaded; retry shortly")
        }
        return target
    }

    /// Appends a batch that this broker has built, without validation, and returns its end offset.
    ///
    /// The batch is committed once the high watermark reaches that offset. If this throws, nothing was appended.
    package func append(own batch: ByteBuffer) throws(Failure) -> Offset {
        let target = try checkWritable()
        let header = try Self.mappingRecordError { () throws(RecordError) in
            try RecordBatchHeader(batch, at: batch.readerIndex)
        }
        let write = try append(
            batch, [header], to: target.log, of: target.leader, at: header.maxTimestamp,
            timeout: .zero, options: AppendOptions()
        ) { _ in }
        if let leader, write.end > highWatermark {
            leader.recordPendingWrite(to: write.end, now: shard.now)
            timer.arm()
        }
        leader?.wakeFollowers()
        flusher.recordsAppended()
        return write.end
    }

    private func wait(_ write: PendingWrite, in queue: LeadingReplica.WriteQueue) {
        guard let leader else {
            // The append has taken the replica offline.
            return write.completion(.failure(leaderLost()))
        }
        leader.wait(write, in: queue)
        timer.arm()
    }

    /// Fails the writes that wait for replication and, if `alsoAwaitingDisk`, those that wait for a flush.
    func failWrites(
        of leader: LeadingReplica, _ error: Failure, alsoAwaitingDisk: Bool
    ) {
        var failed = leader.awaitingReplicas
        leader.awaitingReplicas.removeAll()
        if alsoAwaitingDisk {
            failed.append(contentsOf: leader.awaitingDisk)
            leader.awaitingDisk.removeAll()
        }
        for write in failed { write.completion(.failure(error)) }
    }

    /// Returns the error for a write that was appended before this broker lost the leadership.
    func leaderLost() -> Failure {
        Failure(
            .notEnoughReplicasAfterAppend,
            "the leader of \(name) changed or went offline before enough replicas had confirmed the records;"
                + " the outcome of the write is unknown", currentLeader: currentLeader)
    }

    func failOverdueWrites(of leader: LeadingReplica, now: MonotonicTime) {
        let overdue = leader.takeOverdueWrites(now: now)
        guard !overdue.isEmpty else { return }
        let error = Failure(
            .requestTimedOut,
            "the records were appended to \(name), but not enough replicas confirmed them in time;"
                + " the outcome of the write is unknown")
        for write in overdue { write.completion(.failure(error)) }
    }
}
