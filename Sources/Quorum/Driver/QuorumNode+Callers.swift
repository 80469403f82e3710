package import Essentials
package import NIOCore
import Raft

/// Leader operations for the local process: proposals, linearizable reads and leadership transfer.
extension QuorumNode {
    /// A larger batch might not be replicated within the request timeout.
    private static let maxBatchBytes = 4 << 20

    private var notLeader: QuorumError { .notLeader(leader, epoch: epoch) }

    // MARK: Appending

    /// Appends one atomic batch as leader of `epoch`, and returns its last record's offset.
    ///
    /// The listener later receives the committed batch, or `stoppedLeading`.
    package func propose(
        _ records: [[UInt8]], epoch: LeaderEpoch
    ) throws(QuorumError) -> Offset {
        trace(.caller(.propose(records: records, epoch: epoch)))
        return try append(records, epoch: epoch)
    }

    func append(_ records: [[UInt8]], epoch: LeaderEpoch) throws(QuorumError) -> Offset {
        guard let running else { throw .stopped }
        let base = running.raft.log.endOffset
        let batch = QuorumBatches.data(records)
        guard batch.readableBytes <= Self.maxBatchBytes else {
            throw .batchTooLarge(bytes: batch.readableBytes, limit: Self.maxBatchBytes)
        }
        let effects: [RaftEffect]
        do throws(ProposeError) {
            effects = try running.raft.propose(recordCount: records.count, epoch: epoch, now: now)
        } catch {
            switch error {
            case .notLeader(let leader, let epoch): throw .notLeader(leader, epoch: epoch)
            }
        }
        running.proposals.append(batch)
        perform(effects, fetched: nil, in: running)
        return base + Int64(records.count - 1)
    }

    // MARK: Reading

    /// Confirms that this node leads, and waits until all earlier commits are delivered.
    ///
    /// - Parameter completion: called once, on the event loop, with the high watermark, or with `notLeader` if the
    ///   leadership cannot be confirmed.
    package func read(_ completion: @escaping (Result<Offset, QuorumError>) -> Void) {
        eventLoop.preconditionInEventLoop()
        guard let running else { return completion(.failure(.stopped)) }
        guard running.leadingEpoch != nil else { return completion(.failure(notLeader)) }
        let token = newToken()
        running.callbacks.reads[token] = completion
        handle(.caller(.read(token)))
    }

    func readConfirmed(_ token: RequestToken, in running: QuorumSession) {
        guard let complete = running.callbacks.reads.removeValue(forKey: token) else { return }
        running.callbacks.confirmedReads.append((highWatermark, complete))
        completeReads(running)
    }

    func readRefused(_ token: RequestToken, in running: QuorumSession) {
        guard let complete = running.callbacks.reads.removeValue(forKey: token) else { return }
        let leader = leader == options.local ? nil : leader
        complete(.failure(.notLeader(leader, epoch: epoch)))
    }

    /// Completes the confirmed reads whose records have all been delivered.
    func completeReads(_ running: QuorumSession) {
        let due = running.callbacks.confirmedReads.filter { $0.end <= deliveredOffset }
        guard !due.isEmpty else { return }
        running.callbacks.confirmedReads.removeAll { $0.end <= deliveredOffset }
        for read in due { read.complete(.success(read.end)) }
    }

    // MARK: Leadership transfer

    /// Transfers the leadership to `successor`, or to the most caught-up voter.
    ///
    /// A named voter is rejected unless it proves to be live and caught up (R25).
    /// - Parameter completion: called once, on the event loop, with the new leader.
    package func transferLeadership(
        to successor: NodeID?, deadline: NIODeadline,
        completion: @escaping (Result<(leader: NodeID, epoch: LeaderEpoch), QuorumError>) -> Void
    ) {
        transferLeadership(
            to: successor, requestedAt: now, deadline: deadline, completion: completion)
    }

    private func transferLeadership(
        to successor: NodeID?, requestedAt: MonotonicTime, deadline: NIODeadline,
        completion: @escaping (Result<(leader: NodeID, epoch: LeaderEpoch), QuorumError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let running else { return completion(.failure(.stopped)) }
        guard let leading = running.leadingEpoch else { return completion(.failure(notLeader)) }
        if let successor {
            func refuse(_ code: ErrorCode, _ reason: String) {
                completion(
                    .failure(
                        .refused(
                            code,
                            "controller \(successor) \(reason), so controller \(options.local) remains "
                                + "the leader; `millrace quorum replication` shows which voters are live "
                                + "and caught up")))
            }
            switch running.raft.checkSuccessor(successor, requestedAt: requestedAt, now: now) {
            case .passed: break
            case .unresponsive: return refuse(.invalidRequest, "is down or unreachable")
            case .lagging: return refuse(.invalidRequest, "is behind in the metadata log")
            case .pending where eventLoop.now + Self.changeRetryBackoff >= deadline:
                return refuse(.requestTimedOut, "has not fetched the whole log in time")
            case .pending:
                eventLoop.assumeIsolated().scheduleTask(in: Self.changeRetryBackoff) {
                    self.transferLeadership(
                        to: successor, requestedAt: requestedAt, deadline: deadline,
                        completion: completion)
                }
                return
            }
        }
        let token = newToken()
        let timeout = eventLoop.scheduleTask(deadline: deadline) {
            let waiting =
                running.callbacks.transfers.removeValue(forKey: token)
                ?? running.callbacks.awaitingSuccessor.removeValue(forKey: token)
            waiting?.complete(
                .failure(
                    .unknownOutcome(
                        "no other controller became the leader in time; run `millrace quorum status`"
                    )))
        }
        running.callbacks.transfers[token] = PendingCallbacks.LeadershipTransfer(
            epoch: leading, complete: completion, timeout: timeout)
        handle(.caller(.transferLeadership(to: successor, token)))
    }

    func transferred(
        _ token: RequestToken, _ outcome: TransferOutcome, in running: QuorumSession
    ) {
        guard let waiter = running.callbacks.transfers.removeValue(forKey: token) else { return }
        let failure: QuorumError
        switch outcome {
        case .handedOver:
            running.callbacks.awaitingSuccessor[token] = waiter
            return completeTransfers()
        case .notLeader(let leader, let epoch):
            failure = .notLeader(leader, epoch: epoch)
        case .notVoter:
            failure = .refused(
                .voterNotFound, "only a voter can lead; `millrace quorum status` lists the voters")
        case .noSuccessor:
            failure = .refused(
                .invalidRequest,
                "there is no other voter to transfer the leadership to; add one first")
        case .busy:
            failure = .refused(
                .requestTimedOut, "another leadership transfer is in progress; try again shortly")
        case .behind(let records):
            // Not retriable: the leader accepts no writes during each attempt.
            failure = .refused(
                .invalidRequest,
                "that controller is \(records) records behind and did not catch up in time; this "
                    + "controller remains the leader")
        }
        waiter.timeout.cancel()
        waiter.complete(.failure(failure))
    }

    /// Completes the pending transfers once a later epoch has a leader.
    func completeTransfers() {
        guard let running, let leader else { return }
        let done = running.callbacks.awaitingSuccessor.filter { epoch > $0.value.epoch }
        for token in done.keys.sorted(by: { $0.rawValue < $1.rawValue }) {
            guard let waiter = running.callbacks.awaitingSuccessor.removeValue(forKey: token) else {
                continue
            }
            waiter.timeout.cancel()
            waiter.complete(.success((leader, epoch)))
        }
    }

    // MARK: Failing callers

    /// Fails every caller that still waits on this session.
    func failCallers(_ error: QuorumError, of last: QuorumSession) {
        let all = last.callbacks
        last.callbacks = PendingCallbacks()
        for change in all.changes.values {
            change.timeout.cancel()
            change.complete(.failure(error))
        }
        for transfer in Array(all.transfers.values) + Array(all.awaitingSuccessor.values) {
            transfer.timeout.cancel()
            transfer.complete(.failure(error))
        }
        for complete in all.reads.values { complete(.failure(error)) }
        for read in all.confirmedReads { read.complete(.failure(error)) }
    }
}
