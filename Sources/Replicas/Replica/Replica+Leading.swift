import DequeModule
package import Essentials
package import NIOCore
import Records
import Replication
package import Storage

/// A write that is appended and waits for its answer.
package struct PendingWrite {
    /// How long a write waits for its acknowledgement, unless its request sets a timeout.
    package static let defaultTimeout = Duration.seconds(30)

    /// The records' end, exclusive.
    var end: Offset
    var outcome: ProduceOutcome
    var deadline: MonotonicTime
    var completion: (Result<ProduceOutcome, Failure>) -> Void
}

extension Replica {
    // MARK: Writing

    /// Checks and appends batches; answers when `acks` is satisfied, has failed, or takes too long.
    ///
    /// On the replica's event loop, as is `completion`. What one connection sends is appended in its order.
    /// - Parameter onTicket: called if the batches are unpacked on another thread first, with what cancels
    ///   that.
    package func produce(
        _ batches: ByteBuffer, from connection: ObjectIdentifier, acks: Acknowledgement,
        timeout: Duration, terms: WriteTerms = WriteTerms(),
        onTicket: @escaping (RecordWorkers.Ticket) -> Void = { _ in },
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let start = shard.now
        appends.whenReady { [self] in
            check(
                batches, from: connection, acks: acks, timeout: timeout, terms: terms,
                onTicket: onTicket
            ) { [shard] result in
                if case .success = result, acks != .none { shard.writeWaits.add(shard.now - start) }
                completion(result)
            }
        }
    }

    private func check(
        _ batches: ByteBuffer, from connection: ObjectIdentifier, acks: Acknowledgement,
        timeout: Duration, terms: WriteTerms,
        onTicket: (RecordWorkers.Ticket) -> Void,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) {
        let wallClock = environment.wallClock()
        var rules = settings.appendRules(at: wallClock)
        rules.maxDecompressedBytes = min(rules.maxDecompressedBytes, environment.workers.maxBytes)
        do throws(Failure) {
            // What can't be written anyway is not worth unpacking.
            let target = try writable(acks)
            if !appends.isValidating(for: connection),
                let checked = try Self.checked({ () throws(RecordError) in
                    try rules.applyIfCheap(to: batches)
                })
            {
                try write(
                    checked, to: target, at: wallClock, acks: acks, timeout: timeout,
                    terms: terms, completion: completion)
                return
            }
        } catch {
            producers.refused(batches, of: terms.principal, with: error)
            completion(.failure(error))
            return
        }
        appends.validationStarted(for: connection)
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        let ticket = environment.workers.perform(
            for: connection, maxBytes: rules.maxDecompressedBytes, on: eventLoop
        ) { [rules] in
            Result { () throws(Failure) in
                try Self.checked { () throws(RecordError) in try rules.apply(to: batches) }
            }
        } then: { [self] result in
            appends.validationEnded(for: connection)
            appends.whenReady { [self] in
                do throws(Failure) {
                    guard let result else {
                        throw Failure(
                            .requestTimedOut, "nothing was written: the call was given up")
                    }
                    try write(
                        try result.get(), to: try writable(acks), at: wallClock, acks: acks,
                        timeout: timeout, terms: terms, completion: bound.value)
                } catch {
                    producers.refused(batches, of: terms.principal, with: error)
                    bound.value(.failure(error))
                }
            }
        }
        onTicket(ticket)
    }

    private static func checked<Checked>(
        _ check: () throws(RecordError) -> Checked
    ) throws(Failure) -> Checked {
        do throws(RecordError) {
            return try check()
        } catch {
            var failure = Failure(error.code, "\(error)")
            failure.refusedRecords = error.records
            throw failure
        }
    }

    /// Appends what has been checked.
    private func write(
        _ checked: (batches: ByteBuffer, headers: [RecordBatchHeader]),
        to target: (log: Log, leader: LeadingReplica), at wallClock: Int64, acks: Acknowledgement,
        timeout: Duration, terms: WriteTerms,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) throws(Failure) {
        let (batches, headers) = try meet(
            terms, checked.batches, checked.headers, in: target.log, of: target.leader)
        try producers.admit(headers, of: terms.principal)
        let write = try append(
            batches, headers, to: target.log, of: target.leader, at: wallClock,
            timeout: timeout, terms: terms, completion: completion)
        producers.charge(headers, to: terms.principal)
        confirm(write, acks: acks, as: target.leader)
    }

    /// Answers a write that has been appended when `acks` is satisfied, and sees to it that this will be so.
    func confirm(_ write: PendingWrite, acks: Acknowledgement, as leading: LeadingReplica) {
        switch acks {
        case .none:
            write.completion(.success(write.outcome))
        case .leader:
            if write.end <= leading.core.countedEnd {
                write.completion(.success(write.outcome))
            } else {
                wait(write, in: \.awaitingDisk)
            }
        case .all:
            if write.end <= highWatermark || BrokenRule.acknowledgeAppended.isBroken {
                write.completion(.success(write.outcome))
            } else {
                leading.commitAwaited(to: write.end, now: shard.now)
                wait(write, in: \.awaitingReplicas)
            }
        }
        // Last, so that a write that can be answered at once is not held up.
        leader?.wakeFollowers()
        flusher.recordsAppended()
    }

    /// The log, if this broker leads and `acks` can be had.
    func writable(
        _ acks: Acknowledgement
    ) throws(Failure) -> (log: Log, leader: LeadingReplica) {
        guard let inService, let leader else { throw unavailable() }
        switch acks {
        case .none, .leader: break
        case .all:
            if leader.core.isBelowMinISR {
                if inService.disk.isFull { throw noRoom() }
                throw Failure(
                    .notEnoughReplicas,
                    "\(name) has \(leader.core.assignment.isr.count) in-sync replicas and acks=all needs"
                        + " \(leader.core.effectiveMinISR); nothing was written, try again when more are back"
                )
            }
        }
        return (inService.log, leader)
    }

    private func append(
        _ stored: ByteBuffer, _ headers: [RecordBatchHeader], to log: Log,
        of leader: LeadingReplica, at wallClock: Int64, timeout: Duration, terms: WriteTerms,
        completion: @escaping (Result<ProduceOutcome, Failure>) -> Void
    ) throws(Failure) -> PendingWrite {
        let admission: ProducerStates.Admission
        var end = log.logEndOffset
        var start = end
        do throws(LogError) {
            admission = try log.admit(
                headers, markersKeepEpoch: terms.transactionalID != nil && !terms.addsPartition)
            if admission.duplicates < headers.count {
                try inService?.disk.checkHasRoom()
                let offsets = try log.appendAsLeader(
                    stored, headers, after: admission.duplicates, leaderEpoch: leader.leaderEpoch)
                (start, end) = (offsets.lowerBound, offsets.upperBound)
                traffic.record(bytesIn: stored.readableBytes)
                withLeader {
                    $0.appended(to: end, lastHeard: leader.lastHeard, now: shard.now)
                }
            } else {
                // In the log, but perhaps not committed yet.
                end = admission.endOffset ?? end
            }
        } catch {
            if storageFailed(error) == .noRoom { throw noRoom() }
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

    // MARK: Records of this broker's own

    /// Where a coordinator inside this broker can write now.
    ///
    /// - Throws: why it can't, be it for a moment or until more replicas are in sync.
    @discardableResult
    package func checkWritable() throws(Failure) -> (log: Log, leader: LeadingReplica) {
        let target = try writable(.all)
        if inService?.disk.isFull == true { throw noRoom() }
        guard appends.isReady(target.log) else {
            throw Failure(
                .leaderNotAvailable, "the end of \(name) is being read; try again in a moment")
        }
        return target
    }

    /// Appends a batch that this broker has made itself, so that it need not be checked.
    ///
    /// It is committed once the high watermark has passed its end.
    /// - Returns: the end, exclusive.
    /// - Throws: why nothing was appended.
    package func append(own batch: ByteBuffer) throws(Failure) -> Offset {
        let target = try checkWritable()
        let header = try Self.checked { () throws(RecordError) in
            try RecordBatchHeader(batch, at: batch.readerIndex)
        }
        let write = try append(
            batch, [header], to: target.log, of: target.leader, at: header.maxTimestamp,
            timeout: .zero, terms: WriteTerms()
        ) { _ in }
        if let leader, write.end > highWatermark {
            leader.commitAwaited(to: write.end, now: shard.now)
            timer.arm()
        }
        leader?.wakeFollowers()
        flusher.recordsAppended()
        return write.end
    }

    private func wait(_ write: PendingWrite, in queue: LeadingReplica.WriteQueue) {
        guard let leader else {
            // What was appended has made the replica unusable.
            return write.completion(.failure(leaderLost()))
        }
        leader.wait(write, in: queue)
        timer.arm()
    }

    /// Gives up on the writes that wait for other replicas, and if `alsoAwaitingDisk` on those that wait for
    /// this broker's disk.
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

    /// What a write is told that this broker has appended as a leader that it is no longer.
    func leaderLost() -> Failure {
        Failure(
            .notEnoughReplicasAfterAppend,
            "\(name) got another leader, or none, before enough replicas had confirmed the records;"
                + " whether they remain is unknown", currentLeader: currentLeader)
    }

    func failOverdueWrites(of leader: LeadingReplica, now: MonotonicTime) {
        let overdue = leader.takeOverdueWrites(now: now)
        guard !overdue.isEmpty else { return }
        let error = Failure(
            .requestTimedOut,
            "the records are appended to \(name), but not enough replicas confirmed them in time;"
                + " whether they remain is unknown")
        for write in overdue { write.completion(.failure(error)) }
    }
}
