import Essentials

/// Role transitions.
extension RaftNode {
    /// Applies every transition that an expired deadline or a majority requires.
    mutating func pollDeadlines(_ now: MonotonicTime) {
        while haltReason == nil, pollOneDeadline(now) {}
    }

    /// Returns whether the role changed.
    private mutating func pollOneDeadline(_ now: MonotonicTime) -> Bool {
        switch role {
        case .resigned(let resigned):
            guard now >= resigned.deadline else { return false }
            if canCampaign {
                becomeProspective(lastLeader: nil, now)
            } else {
                becomeUnattached(now)
            }
        case .unattached(let unattached):
            guard canCampaign, now >= unattached.deadline else { return false }
            becomeProspective(lastLeader: nil, now)
        case .prospective where !canCampaign, .candidate where !canCampaign:
            becomeUnattached(now)
        case .prospective(let campaign):
            return pollProspective(campaign, now)
        case .candidate(let campaign):
            return pollCandidate(campaign, now)
        case .follower(let follower):
            guard now >= follower.deadline else { return false }
            if canCampaign {
                let isGone = follower.health == .resigned
                becomeProspective(lastLeader: isGone ? nil : follower.leader, now)
            } else {
                if !follower.hasFetched { increaseContactTimeout() }
                becomeUnattached(now)
            }
        case .leader(let leader):
            if hasQuorum(leader, now), !isRemoved(leader) {
                return pollTransfer(leader, now) || pollReadRound(leader, now)
            }
            // R13, R17: a leader resigns when it has lost its majority, or its removal is committed.
            resign(leader, now)
        }
        return true
    }

    private mutating func pollProspective(
        _ campaign: Campaign, _ now: MonotonicTime
    ) -> Bool {
        guard isElectionDurable else { return false }
        // R12: only a majority of pre-votes raises the epoch, so a node that cannot win never does.
        if hasMajority(campaign), hasIntegrityReports(campaign) || now >= campaign.deadline {
            becomeCandidate(now)
            return true
        }
        if let leader = campaign.leader {
            guard now >= campaign.deadline || !canBeWon(campaign, countingUnreachable: true) else {
                return false
            }
            enter(.follower(follower(of: leader, now)))
            return true
        }
        guard now >= campaign.deadline else { return false }
        becomeProspective(lastLeader: nil, now)
        return true
    }

    private mutating func pollCandidate(
        _ campaign: Campaign, _ now: MonotonicTime
    ) -> Bool {
        // R2: the candidate's own vote counts only once it is durable.
        guard isElectionDurable else { return false }
        // R1: one leader per epoch. Any two majorities share a voter, which votes only once.
        if hasMajority(campaign) {
            becomeLeader(campaign, now)
            return true
        }
        if now >= campaign.deadline {
            becomeProspective(lastLeader: nil, now)
            return true
        }
        if !campaign.isUnwinnable, !canBeWon(campaign, countingUnreachable: false) {
            // Start the next round early, with jitter so that the losers do not collide again.
            var campaign = campaign
            campaign.isUnwinnable = true
            campaign.deadline = min(
                campaign.deadline,
                now + random(in: config.electionTimeout / 20...config.electionTimeout / 4))
            role = .candidate(campaign)
        }
        return false
    }

    /// 1 if this replica is a voter and may vote for itself, otherwise 0.
    private var ownVotes: Int { isVoter && mayElectItself ? 1 : 0 }

    /// Whether a voter with lost state has waited for all reachable voters to report whether theirs is intact.
    private func hasIntegrityReports(_ campaign: Campaign) -> Bool {
        election.integrity == .known || campaign.count(.missing(isUnreachable: false)) == 0
    }

    private func hasMajority(_ campaign: Campaign) -> Bool {
        guard let voters = voterSet else { return false }
        let needed = voters.majority - (breaks(.electByMinority) && voters.count > 1 ? 1 : 0)
        return ownVotes + campaign.count(.granted) >= needed
    }

    private func canBeWon(_ campaign: Campaign, countingUnreachable: Bool) -> Bool {
        guard let voters = voterSet else { return false }
        let open =
            campaign.count(.missing(isUnreachable: false))
            + (countingUnreachable ? campaign.count(.missing(isUnreachable: true)) : 0)
        return ownVotes + campaign.count(.granted) + open >= voters.majority
    }

    // MARK: - Transitions

    /// Enters a role; a former leader fails its pending reads, transfer and fetches.
    mutating func enter(_ newRole: Role) {
        let oldRole = role
        role = newRole
        guard case .leader(let leader) = oldRole else { return }
        for token in leader.waitingReads + (leader.readRound?.tokens ?? []) {
            effects.append(.readRefused(token))
        }
        if let transfer = leader.transfer {
            let outcome = TransferOutcome.notLeader(self.leader, epoch: election.epoch)
            effects.append(.transferred(transfer.token, outcome))
        }
        effects.append(.stoppedLeading(epoch: leader.epoch))
        for key in leader.parkedFetches.keys.sorted() {
            guard let parked = leader.parkedFetches[key] else { continue }
            respondNotLeader(parked.token)
        }
    }

    /// Enters a newer epoch, without a vote.
    mutating func enterEpoch(_ epoch: LeaderEpoch, leader: NodeID?) {
        // R3: the epoch never decreases, and is durable before any message is sent.
        invariant(epoch > election.epoch, "epoch \(epoch) after \(election.epoch)")
        election = ElectionState(epoch: epoch, leader: leader, integrity: election.integrity)
        persistElectionState(isBarrier: true)
    }

    /// Becomes unattached in the current epoch.
    mutating func becomeUnattached(_ now: MonotonicTime) {
        // A message from a newer epoch must not postpone an election that is already scheduled.
        var deadline = now + randomElectionTimeout()
        if case .unattached(let unattached) = role { deadline = min(deadline, unattached.deadline) }
        enter(.unattached(Unattached(deadline: deadline, discovery: .due(now))))
    }

    mutating func becomeProspective(lastLeader leader: NodeID?, _ now: MonotonicTime) {
        if breaks(.skipPreVote) {
            becomeCandidate(now)
            return
        }
        var campaign = newCampaign(leader: leader, now)
        if leader == nil, !bootstrap.isEmpty {
            campaign.discovery = .due(now + config.electionTimeout / 2)
        }
        enter(.prospective(campaign))
    }

    private mutating func becomeCandidate(_ now: MonotonicTime) {
        guard election.epoch < ElectionState.maxEpoch else {
            halt(.epochsExhausted)
            return
        }
        election = ElectionState(
            epoch: election.epoch.next, votedFor: local, integrity: election.integrity)
        persistElectionState(isBarrier: true)
        enter(.candidate(newCampaign(leader: nil, now)))
    }

    private mutating func newCampaign(leader: NodeID?, _ now: MonotonicTime) -> Campaign {
        let others = otherVoters()
        return Campaign(
            deadline: now + randomElectionTimeout(), leader: leader,
            ballots: Dictionary(
                uniqueKeysWithValues: others.map { ($0, .missing(isUnreachable: false)) }),
            requests: Dictionary(uniqueKeysWithValues: others.map { ($0, .due(now)) }),
            discovery: .done)
    }

    mutating func becomeFollower(of leader: NodeID, _ now: MonotonicTime) {
        if election.leader != leader {
            election.leader = leader
            persistElectionState(isBarrier: false)
        }
        enter(.follower(follower(of: leader, now)))
    }

    /// Doubles an observer's contact timeout after a request got no response.
    mutating func increaseContactTimeout() {
        contactTimeout = min(contactTimeout * 2, config.requestTimeout)
    }

    mutating func follower(of leader: NodeID, _ now: MonotonicTime) -> Follower {
        let timeout = canCampaign ? randomFetchTimeout() : contactTimeout
        return Follower(leader: leader, deadline: now + timeout, fetch: .due(now))
    }

    private mutating func becomeLeader(_ campaign: Campaign, _ now: MonotonicTime) {
        let others = otherVoters()
        election.leader = local.id
        persistElectionState(isBarrier: false)
        let epochStart = log.endOffset
        enter(
            .leader(
                Leader(
                    epoch: election.epoch, epochStart: epochStart, since: now,
                    voters: Dictionary(
                        uniqueKeysWithValues: others.map { ($0, ReplicaProgress()) }),
                    epochRequests: Dictionary(uniqueKeysWithValues: others.map { ($0, .due(now)) }))
            ))
        log.append(through: epochStart, epoch: election.epoch)
        let granting = campaign.ballots.filter { $0.value == .granted }.keys
        effects.append(
            .appendLeaderChange(
                LeaderChange(
                    leader: local.id, epoch: election.epoch, offset: epochStart,
                    voters: voterSet?.ids ?? [],
                    grantingVoters: (granting + (isVoter ? [local.id] : [])).sorted())))
        // The bootstrap voter set is not in the log yet.
        if voters.currentOffset == nil, let voterSet { append(voterSet) }
    }

    /// Resumes leading after a restart, which violates R6; for `BrokenRule.leadAfterRestart` only.
    mutating func resumeLeading(_ now: MonotonicTime) {
        becomeLeader(newCampaign(leader: nil, now), now)
    }

    /// Resigns and names the preferred successors.
    ///
    /// R14: a resigned leader neither leads nor follows in this epoch; `observe` ignores the epoch's leader for it.
    mutating func resign(
        _ leader: Leader, preferredSuccessor first: NodeID? = nil, _ now: MonotonicTime
    ) {
        let successors = leader.voters.sorted { left, right in
            if (left.key == first) != (right.key == first) { return left.key == first }
            return (right.value.endOffset ?? -1, left.key)
                < (left.value.endOffset ?? -1, right.key)
        }
        enter(
            .resigned(
                Resigned(
                    deadline: now + randomElectionTimeout(),
                    preferredSuccessors: successors.map(\.key),
                    epochRequests: Dictionary(
                        uniqueKeysWithValues: otherVoters().map { ($0, .due(now)) }))))
    }

    /// Applies the epoch and leader named in a message.
    mutating func observe(epoch: LeaderEpoch, leader: NodeID?, _ now: MonotonicTime) {
        guard epoch >= election.epoch, canEnterEpoch(epoch) else { return }
        // Ignore a claim that this replica leads. The leader need not be a known voter: the local voter set may be
        // stale.
        let leader = leader.flatMap { $0 != local.id && $0 >= 0 ? $0 : nil }
        if epoch > election.epoch {
            enterEpoch(epoch, leader: leader)
            if let leader {
                enter(.follower(follower(of: leader, now)))
            } else {
                becomeUnattached(now)
            }
            return
        }
        guard let leader else { return }
        switch role {
        case .unattached, .candidate:
            becomeFollower(of: leader, now)
        case .prospective(let campaign):
            // Do not return to the suspected leader only because a peer still names it.
            if campaign.leader == nil { becomeFollower(of: leader, now) }
        case .resigned, .follower, .leader:
            // The leader is already known, or the message is invalid: an epoch has one leader.
            break
        }
    }

    /// Whether a message may move this replica to `epoch`.
    ///
    /// An observer accepts any jump: it starts no epochs, and may have missed any number of them.
    func canEnterEpoch(_ epoch: LeaderEpoch) -> Bool {
        isVoter ? election.canEnterEpoch(epoch) : epoch <= ElectionState.maxEpoch
    }

    func otherVoters() -> [NodeID] {
        (voterSet?.ids ?? []).filter { $0 != local.id }
    }

    /// Handles a broken or refused connection to `peer`.
    mutating func connectionLost(to peer: NodeID, _ now: MonotonicTime) {
        guard case .follower(var follower) = role, follower.leader == peer,
            follower.health == .alive
        else { return }
        guard canCampaign else {
            // The voters may still name the lost leader for a while, so back off before asking them.
            becomeUnattached(now)
            if case .unattached(var unattached) = role {
                unattached.discovery = .due(now + randomBackoff())
                role = .unattached(unattached)
            }
            return
        }
        // The leader may be alive: a fetch that succeeds before this deadline cancels the election.
        follower.health = .connectionLost
        follower.fetch = .due(now)
        follower.deadline = min(
            follower.deadline, now + random(in: config.connectionLostDelay))
        role = .follower(follower)
    }
}
