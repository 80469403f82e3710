import Essentials

/// Leadership transfer and linearizable reads.
extension RaftNode {
    // MARK: - Leadership transfer

    mutating func transfer(
        to successor: NodeID?, _ token: RequestToken, _ now: MonotonicTime
    ) {
        let outcome: TransferOutcome
        if case .leader(var leader) = role {
            if leader.transfer != nil {
                outcome = .busy
            } else if successor == local.id {
                outcome = .handedOver(to: local.id)
            } else if let successor = successor ?? bestSuccessor(leader, now) {
                if leader.voters[successor] != nil {
                    leader.transfer = Transfer(
                        successor: successor, token: token,
                        deadline: now + config.electionTimeout)
                    role = .leader(leader)
                    return
                }
                outcome = .notVoter
            } else {
                outcome = .noSuccessor
            }
        } else {
            outcome = .notLeader(leader, epoch: election.epoch)
        }
        effects.append(.transferred(token, outcome))
    }

    /// Returns the voter with the longest log, preferring those that fetched recently.
    private func bestSuccessor(_ leader: Leader, _ now: MonotonicTime) -> NodeID? {
        let recent = leader.voters.filter { hasFetchedRecently($0.value, now) }
        let candidates = recent.isEmpty ? leader.voters : recent
        return candidates.min { left, right in
            (right.value.endOffset ?? -1, left.key) < (left.value.endOffset ?? -1, right.key)
        }?.key
    }

    func hasFetchedRecently(_ progress: ReplicaProgress, _ now: MonotonicTime) -> Bool {
        progress.lastFetch.map { now <= $0 + config.fetchTimeout } ?? false
    }

    /// Resigns once the successor has the whole log, or aborts the transfer at its deadline.
    ///
    /// Returns whether the state changed.
    mutating func pollTransfer(_ leader: Leader, _ now: MonotonicTime) -> Bool {
        guard let transfer = leader.transfer else { return false }
        let progress = leader.voters[transfer.successor]
        let end = progress?.endOffset ?? log.startOffset
        let isReady = end == log.endOffset && progress.map { hasFetchedRecently($0, now) } ?? false
        guard isReady || now >= transfer.deadline else { return false }
        var leader = leader
        leader.transfer = nil
        role = .leader(leader)
        if isReady {
            effects.append(.transferred(transfer.token, .handedOver(to: transfer.successor)))
            resign(leader, preferredSuccessor: transfer.successor, now)
        } else {
            effects.append(
                .transferred(transfer.token, .behind(records: max(0, log.endOffset - end))))
        }
        return true
    }

    // MARK: - Reading

    /// Queues a read until a majority confirms the leadership; the leader must know its high watermark.
    mutating func read(_ token: RequestToken, _ now: MonotonicTime) {
        guard case .leader(var leader) = role, leader.highWatermark != nil,
            leader.waitingReads.count < config.maxHeldResponses
        else {
            effects.append(.readRefused(token))
            return
        }
        guard !breaks(.readWithoutConfirmation) else {
            effects.append(.readConfirmed(token))
            return
        }
        leader.waitingReads.append(token)
        role = .leader(leader)
    }

    /// Starts a confirmation round for the waiting reads; requests sent before they arrived prove nothing.
    mutating func startReadRound(_ leader: inout Leader, _ now: MonotonicTime) {
        guard leader.readRound == nil, !leader.waitingReads.isEmpty else { return }
        let round = ReadRound(
            tokens: leader.waitingReads,
            requests: Dictionary(
                uniqueKeysWithValues: otherVoters().map { ($0, OutboundRequest.due(now)) }),
            deadline: now + config.checkQuorumTimeout)
        leader.waitingReads = []
        leader.readRound = round
        finishReadRound(&leader)
    }

    /// Fails the reads of a round that has timed out; returns whether there was one.
    mutating func pollReadRound(_ leader: Leader, _ now: MonotonicTime) -> Bool {
        guard let round = leader.readRound, now >= round.deadline else { return false }
        effects += round.tokens.map { .readRefused($0) }
        var leader = leader
        leader.readRound = nil
        role = .leader(leader)
        return true
    }

    private mutating func finishReadRound(_ leader: inout Leader) {
        guard let round = leader.readRound, let voterSet,
            round.confirmed.count + (isVoter ? 1 : 0) >= voterSet.majority
        else { return }
        leader.readRound = nil
        effects += round.tokens.map { .readConfirmed($0) }
    }

    /// Counts a response for the current read round; returns whether it belongs to that round.
    ///
    /// A voter that responds in this epoch has not voted for a later leader.
    mutating func recordReadConfirmation(
        _ response: EpochResponse, to id: RequestID, _ now: MonotonicTime
    ) -> Bool {
        guard case .leader(var leader) = role, var round = leader.readRound,
            let voter = round.requests.first(where: { $0.value.outstanding == id })?.key
        else { return false }
        if response.epoch == leader.epoch {
            round.confirmed.insert(voter)
            round.requests[voter] = .done
        } else {
            // The voter has not entered our epoch yet.
            round.requests[voter] = .due(now + randomBackoff())
        }
        leader.readRound = round
        finishReadRound(&leader)
        role = .leader(leader)
        return true
    }
}
