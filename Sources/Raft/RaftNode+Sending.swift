package import Essentials

/// Sending due requests, and computing the next deadline.
extension RaftNode {
    /// The latest time for the next call of `step`; `distantFuture` if no timer is pending.
    package var nextDeadline: MonotonicTime {
        guard haltReason == nil else { return .distantFuture }
        switch role {
        case .resigned(let resigned):
            return earliest(resigned.deadline, resigned.epochRequests)
        case .unattached(let unattached):
            guard canCampaign else {
                return isElectionDurable ? unattached.discovery.due : .distantFuture
            }
            return unattached.deadline
        case .prospective(let campaign), .candidate(let campaign):
            // The round starts when the election state is durable.
            guard isElectionDurable else { return .distantFuture }
            return min(earliest(campaign.deadline, campaign.requests), campaign.discovery.due)
        case .follower(let follower):
            return canFetch(follower)
                ? min(follower.deadline, follower.fetch.due) : follower.deadline
        case .leader(let leader):
            let waits = leader.parkedFetches.values.map(\.deadline).min() ?? .distantFuture
            let deadline =
                breaks(.leadWithoutMajority) ? .distantFuture : checkQuorumDeadline(leader)
            return min(
                earliest(deadline, leader.epochRequests), waits,
                leader.transfer?.deadline ?? .distantFuture,
                earliest(.distantFuture, leader.readRound?.requests ?? [:]),
                leader.readRound?.deadline ?? .distantFuture)
        }
    }

    private func earliest(
        _ deadline: MonotonicTime, _ requests: [NodeID: OutboundRequest]
    ) -> MonotonicTime {
        guard isElectionDurable else { return deadline }
        return requests.values.reduce(deadline) { min($0, $1.due) }
    }

    /// Whether a fetch may be sent (R9: it acknowledges all records below its offset as durable).
    private func canFetch(_ follower: Follower) -> Bool {
        guard isElectionDurable, follower.health != .resigned else { return false }
        return !config.isDurable || log.durableEnd == log.endOffset
            || breaks(.fetchBeforeDurable)
    }

    mutating func sendDueRequests(_ now: MonotonicTime) {
        guard haltReason == nil else { return }
        if case .leader = role { serveParkedFetches(now) }
        // R2: no request is sent before the epoch and vote are durable.
        guard isElectionDurable else { return }
        switch role {
        case .resigned(var resigned):
            let request = EndQuorumEpochRequest(
                leader: local.id, epoch: election.epoch,
                preferredSuccessors: resigned.preferredSuccessors)
            send(.endQuorumEpoch(request), for: &resigned.epochRequests, now)
            role = .resigned(resigned)
        case .unattached(var unattached):
            guard !canCampaign, now >= unattached.discovery.due else { return }
            sendDiscoveryFetch(among: discoveryServers(), &unattached.discovery, now)
            role = .unattached(unattached)
        case .prospective(var campaign):
            sendVoteRequests(&campaign, isPreVote: true, now)
            if now >= campaign.discovery.due {
                sendDiscoveryFetch(among: bootstrap, &campaign.discovery, now)
            }
            role = .prospective(campaign)
        case .candidate(var campaign):
            sendVoteRequests(&campaign, isPreVote: false, now)
            role = .candidate(campaign)
        case .follower(var follower):
            discardStaleDownload(follower)
            guard canFetch(follower), now >= follower.fetch.due else { return }
            let request =
                downloadRequest()
                ?? .fetch(fetchRequest(canWait: follower.hasLeaderContact))
            let id = send(request, to: follower.leader)
            follower.fetch = OutboundRequest(outstanding: id, due: now + config.requestTimeout)
            role = .follower(follower)
        case .leader(var leader):
            startReadRound(&leader, now)
            sendBeginQuorumEpoch(&leader.epochRequests, now)
            if var round = leader.readRound {
                sendBeginQuorumEpoch(&round.requests, now)
                leader.readRound = round
            }
            role = .leader(leader)
        }
    }

    /// Sends BeginQuorumEpoch to the voters for which it is due.
    private mutating func sendBeginQuorumEpoch(
        _ requests: inout [NodeID: OutboundRequest], _ now: MonotonicTime
    ) {
        for voter in voterSet?.voters ?? [] {
            guard let pending = requests[voter.id], now >= pending.due else { continue }
            let request = BeginQuorumEpochRequest(
                leader: local.id, epoch: election.epoch, voter: voter.key)
            requests[voter.id] = OutboundRequest(
                outstanding: send(.beginQuorumEpoch(request), to: voter.id),
                due: now + config.requestTimeout)
        }
    }

    private mutating func send(_ request: RaftRequest, to peer: NodeID) -> RequestID {
        let id = newRequestID()
        effects.append(.send(request, to: peer, id: id))
        return id
    }

    private mutating func send(
        _ request: RaftRequest, for requests: inout [NodeID: OutboundRequest], _ now: MonotonicTime
    ) {
        for peer in requests.keys.sorted() where now >= requests[peer]?.due ?? .distantFuture {
            requests[peer] = OutboundRequest(
                outstanding: send(request, to: peer), due: now + config.requestTimeout)
        }
    }

    private mutating func sendVoteRequests(
        _ campaign: inout Campaign, isPreVote: Bool, _ now: MonotonicTime
    ) {
        for voter in voterSet?.voters ?? [] {
            guard let pending = campaign.requests[voter.id], now >= pending.due else { continue }
            let request = VoteRequest(
                candidate: local, epoch: election.epoch, lastEpoch: log.lastEpoch,
                endOffset: log.endOffset, isPreVote: isPreVote, voter: voter.key,
                isStateIntact: election.integrity == .known)
            campaign.requests[voter.id] = OutboundRequest(
                outstanding: send(.vote(request), to: voter.id), due: now + config.requestTimeout)
        }
    }

    /// - Parameter canWait: `false` when the fetch only checks that the leader responds.
    private func fetchRequest(canWait: Bool) -> FetchRequest {
        FetchRequest(
            replica: local, epoch: election.epoch, fetchOffset: log.endOffset,
            lastFetchedEpoch: log.lastEpoch, highWatermark: highWatermark,
            maxWait: canWait ? config.maxFetchWait : .zero, isDurable: config.isDurable)
    }

    /// Returns the servers that an observer queries for the leader: at first, the voters but the last leader.
    ///
    /// The voters may have moved, so the bootstrap servers are added after as many attempts as there are voters. The
    /// outcome of those attempts does not matter: a stale address may refuse connections, time out, or belong to a node
    /// that knows no leader.
    private func discoveryServers() -> [NodeID] {
        let electors = otherVoters().filter { $0 != election.leader }
        let isTimeoutAtMax = contactTimeout >= config.requestTimeout
        if electors.isEmpty || isTimeoutAtMax { return otherVoters() + bootstrap }
        return discoveryAttempts >= otherVoters().count ? electors + bootstrap : electors
    }

    /// Sends a fetch to a random server to discover the leader.
    private mutating func sendDiscoveryFetch(
        among servers: [NodeID], _ discovery: inout OutboundRequest, _ now: MonotonicTime
    ) {
        guard !servers.isEmpty else {
            discovery = .done
            return
        }
        let peer = servers[randomIndex(below: servers.count)]
        discoveryAttempts += 1
        // R9: if that server leads, it counts the fetch, so the offset must be durable.
        var request = fetchRequest(canWait: false)
        request.fetchOffset = log.durableEnd
        request.lastFetchedEpoch = log.epoch(before: log.durableEnd)
        let id = send(.fetch(request), to: peer)
        // The previous server did not respond; its process may be paused.
        if discovery.outstanding != nil { increaseContactTimeout() }
        discovery = OutboundRequest(
            outstanding: id, due: now + (canCampaign ? config.requestTimeout : contactTimeout))
    }

    /// Schedules a retry of a failed request.
    mutating func requestFailed(_ id: RequestID, _ now: MonotonicTime) {
        let again = OutboundRequest.due(now + randomBackoff())
        switch role {
        case .resigned(var resigned):
            if retry(id, in: &resigned.epochRequests, again) != nil { role = .resigned(resigned) }
        case .unattached(var unattached):
            guard unattached.discovery.outstanding == id else { return }
            unattached.discovery = again
            role = .unattached(unattached)
        case .prospective(var campaign):
            if campaign.discovery.outstanding == id { campaign.discovery = again }
            role = .prospective(campaign)
            guard let voter = retry(id, in: &campaign.requests, again) else { return }
            campaign.ballots[voter] = .missing(isUnreachable: true)
            role = .prospective(campaign)
        case .candidate(var campaign):
            guard let voter = retry(id, in: &campaign.requests, again) else { return }
            campaign.ballots[voter] = .missing(isUnreachable: true)
            role = .candidate(campaign)
        case .follower(var follower):
            guard follower.fetch.outstanding == id else { return }
            follower.fetch = again
            role = .follower(follower)
        case .leader(var leader):
            // Retry less often for a voter that stays down: it discovers the leader when it returns.
            let isNew = now < leader.since + config.fetchTimeout
            let later = isNew ? again : OutboundRequest.due(now + config.fetchTimeout / 2)
            if var round = leader.readRound, retry(id, in: &round.requests, again) != nil {
                leader.readRound = round
                role = .leader(leader)
            } else if retry(id, in: &leader.epochRequests, later) != nil {
                role = .leader(leader)
            }
        }
    }

    private func retry(
        _ id: RequestID, in requests: inout [NodeID: OutboundRequest], _ again: OutboundRequest
    ) -> NodeID? {
        guard let peer = requests.first(where: { $0.value.outstanding == id })?.key else {
            return nil
        }
        requests[peer] = again
        return peer
    }
}
