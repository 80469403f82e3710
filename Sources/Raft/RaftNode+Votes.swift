import Essentials

/// Votes, pre-votes, BeginQuorumEpoch and EndQuorumEpoch.
extension RaftNode {
    mutating func handleVote(
        _ request: VoteRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        guard request.voter.id == local.id, request.candidate.id != local.id,
            request.candidate.id >= 0,
            request.epoch >= 0, canEnterEpoch(request.epoch), request.endOffset >= 0,
            request.lastEpoch <= request.epoch, config.isDurable
        else {
            effects.append(.refuse(token))
            return
        }
        // R16: a voter is a node id and a directory id. The request addresses another directory, which may have voted
        // already, so this replica neither votes nor enters the epoch.
        guard request.voter.matches(local) || breaks(.voteForOtherDirectory) else {
            effects.append(.refuse(token))
            return
        }
        recordIntegrity(
            request.isStateIntact, of: request.candidate.id,
            logEnd: EpochEnd(epoch: request.lastEpoch, endOffset: request.endOffset), now)
        // R12: a pre-vote invents no epoch. It names the sender's current epoch, and a candidate persists its epoch
        // before it requests votes.
        observe(epoch: request.epoch, leader: nil, now)
        let isGranted = request.epoch == election.epoch && shouldGrant(request)
        if isGranted {
            if request.isPreVote, !breaks(.preVoteCastsVote) {
                postponeElection(now)
            } else {
                castVote(for: request.candidate, now)
            }
        }
        respond(
            token,
            .vote(
                VoteResponse(
                    epoch: election.epoch, leader: leader, isGranted: isGranted,
                    isStateIntact: election.integrity == .known,
                    logEnd: EpochEnd(epoch: log.lastEpoch, endOffset: log.endOffset))))
    }

    /// Whether to grant a vote or pre-vote in the current epoch.
    ///
    /// R18: an observer decides like a voter, because its voter set may be stale.
    private func shouldGrant(_ request: VoteRequest) -> Bool {
        guard
            mayElect(
                logEndingAt: request.endOffset, epoch: request.lastEpoch,
                isStateIntact: request.isStateIntact)
        else { return false }
        // R7, R11: vote only for a log at least as new as this one. Every majority includes a voter with all committed
        // records, so every leader has them.
        let isNewEnough =
            log.isCovered(byLogEndingAt: request.endOffset, epoch: request.lastEpoch)
            || breaks(.voteForAnyLog)
        switch role {
        case .leader:
            return false
        case .follower(let follower):
            // Reject pre-votes while the leader is reachable.
            return request.isPreVote && isNewEnough && !follower.hasLeaderContact
        case .resigned, .candidate:
            if breaks(.voteTwice), !request.isPreVote { return isNewEnough }
            return request.isPreVote && isNewEnough
        case .unattached, .prospective:
            guard !request.isPreVote else { return isNewEnough }
            // R1, R2: one candidate per epoch, so no two can both win a majority. `respond` holds the response until
            // the vote is durable.
            let isFree = election.votedFor == nil || election.votedFor == request.candidate
            return isNewEnough && election.leader == nil && (isFree || breaks(.voteTwice))
        }
    }

    private mutating func castVote(for candidate: ReplicaKey, _ now: MonotonicTime) {
        if election.votedFor != candidate {
            election.votedFor = candidate
            if !breaks(.voteNotPersisted) { persistElectionState(isBarrier: true) }
        }
        enter(
            .unattached(
                Unattached(deadline: now + randomElectionTimeout(), discovery: .due(now))))
    }

    /// Postpones this replica's own election after granting a pre-vote, to avoid a split vote.
    private mutating func postponeElection(_ now: MonotonicTime) {
        let delay =
            config.connectionLostDelay.upperBound + random(in: config.connectionLostDelay)
        switch role {
        case .unattached(var unattached):
            unattached.deadline = max(unattached.deadline, now + delay)
            role = .unattached(unattached)
        case .follower(var follower):
            follower.deadline = max(follower.deadline, now + delay)
            role = .follower(follower)
        case .resigned, .prospective, .candidate, .leader:
            break
        }
    }

    mutating func handleVoteResponse(
        _ response: VoteResponse, to id: RequestID, _ now: MonotonicTime
    ) {
        observe(epoch: response.epoch, leader: response.leader, now)
        // Any other response is stale: its round has ended.
        guard response.epoch == election.epoch else { return }
        switch role {
        case .prospective(var campaign):
            recordVoteResponse(response, to: id, in: &campaign, isFinal: false, now)
            role = .prospective(campaign)
        case .candidate(var campaign):
            recordVoteResponse(response, to: id, in: &campaign, isFinal: true, now)
            role = .candidate(campaign)
        case .resigned, .unattached, .follower, .leader:
            break
        }
    }

    private mutating func recordVoteResponse(
        _ response: VoteResponse, to id: RequestID, in campaign: inout Campaign, isFinal: Bool,
        _ now: MonotonicTime
    ) {
        guard let voter = campaign.requests.first(where: { $0.value.outstanding == id })?.key
        else { return }
        recordIntegrity(response.isStateIntact, of: voter, logEnd: response.logEnd, now)
        campaign.ballots[voter] = response.isGranted ? .granted : .refused
        // A rejected vote is final. A pre-vote may be granted later, once the voter also loses the leader.
        campaign.requests[voter] =
            response.isGranted || isFinal ? .done : .due(now + randomBackoff() * 3)
    }

    // MARK: - BeginQuorumEpoch and EndQuorumEpoch

    mutating func handleBeginQuorumEpoch(
        _ request: BeginQuorumEpochRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        observe(epoch: request.epoch, leader: request.leader, now)
        guard request.voter.matches(local) else {
            effects.append(.refuse(token))
            return
        }
        if request.epoch == election.epoch {
            switch role {
            case .prospective(let campaign):
                // The suspected leader is alive.
                if campaign.leader == request.leader { becomeFollower(of: request.leader, now) }
            case .follower(var follower):
                if follower.leader == request.leader, follower.fetch.outstanding == nil {
                    follower.fetch.due = now
                    role = .follower(follower)
                }
            case .resigned, .unattached, .candidate, .leader:
                break
            }
        }
        respond(
            token, .beginQuorumEpoch(EpochResponse(epoch: election.epoch, leader: leader)))
    }

    mutating func handleEndQuorumEpoch(
        _ request: EndQuorumEpochRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        observe(epoch: request.epoch, leader: nil, now)
        if request.epoch == election.epoch {
            let position =
                request.preferredSuccessors.firstIndex(of: local.id)
                ?? request.preferredSuccessors.count
            let delay = position == 0 ? .zero : randomSuccessorDelay(position)
            switch role {
            case .follower(var follower) where follower.leader == request.leader:
                follower.health = .resigned
                follower.deadline = min(follower.deadline, now + delay)
                role = .follower(follower)
            case .unattached(var unattached) where election.votedFor == nil:
                unattached.deadline = min(unattached.deadline, now + delay)
                role = .unattached(unattached)
            case .prospective(var campaign) where campaign.leader == request.leader:
                campaign.leader = nil
                role = .prospective(campaign)
            case .resigned, .unattached, .prospective, .candidate, .follower, .leader:
                break
            }
        }
        respond(token, .endQuorumEpoch(EpochResponse(epoch: election.epoch, leader: leader)))
    }

    /// Successors further down the list wait longer, so that one campaigns at a time.
    private mutating func randomSuccessorDelay(_ position: Int) -> Duration {
        let step = config.electionTimeout / 10
        return step * min(position, 10) + random(in: .zero...step)
    }

    mutating func handleEpochResponse(
        _ response: EpochResponse, to id: RequestID, _ now: MonotonicTime
    ) {
        observe(epoch: response.epoch, leader: response.leader, now)
        switch role {
        case .leader(var leader):
            if recordReadConfirmation(response, to: id, now) { return }
            guard let voter = leader.epochRequests.first(where: { $0.value.outstanding == id })?.key
            else { return }
            // Resend later, unless the voter fetches by then.
            leader.epochRequests[voter] = .due(now + config.fetchTimeout / 2)
            role = .leader(leader)
        case .resigned(var resigned):
            guard
                let voter = resigned.epochRequests.first(where: { $0.value.outstanding == id })?.key
            else { return }
            resigned.epochRequests[voter] = .done
            role = .resigned(resigned)
        case .unattached, .prospective, .candidate, .follower:
            break
        }
    }
}
