import Essentials
import Raft

/// Votes, epochs and voter sets.
extension SafetyChecker {
    /// Every message that a replica sends must be backed by its durable state.
    mutating func sent(_ packet: Packet, by replica: SimulatedReplica) {
        let disk = replica.disk
        let durable = disk.election ?? .initial
        switch packet.content {
        case .request(let request, _):
            shown(epoch(of: request), by: replica.key, durable)
            if case .vote(let vote) = request { campaigned(vote, replica, durable) }
            if case .fetch(let fetch) = request, replica.config.isDurable,
                fetch.fetchOffset > Offset(Int64(disk.durableEnd))
            {
                fail("R9: \(replica.id) fetches at \(fetch.fetchOffset), which is not durable")
            }
        case .response(let response, _, _):
            shown(epoch(of: response), by: replica.key, durable)
        case .failure, .connectionLost:
            break
        }
    }

    private mutating func campaigned(
        _ vote: VoteRequest, _ replica: SimulatedReplica, _ durable: ElectionState
    ) {
        // The process that sent this may have died since.
        let voters = replica.node.map(\.voters.current) ?? replica.disk.votersInForce
        if voters?.isVoter(replica.key) != true, isRemovalCommitted(replica) {
            fail("R17: \(replica.id), which is not a voter, requests votes in \(vote.epoch)")
        }
        guard !vote.isPreVote else { return }
        voted(replica.key, for: vote.candidate, in: vote.epoch, durable)
        let key = VoteKey(
            voter: replica.key, epoch: LeaderEpoch(vote.epoch.rawValue - 1))
        // The candidate's own vote counts only if it is a voter.
        let granted = preVotes[key, default: []].union([replica.key])
        if let voters, granted.count(where: { voters.isVoter($0) }) < voters.majority {
            fail("R12: \(replica.id) campaigns in \(vote.epoch) without pre-votes")
        }
    }

    /// Whether a replica outside its voter set can know that its removal is committed.
    ///
    /// Until then it may be the only replica that can lead, because the others lack the record.
    private func isRemovalCommitted(_ replica: SimulatedReplica) -> Bool {
        guard let node = replica.node else { return false }
        let isKnown = node.highWatermark ?? 0 > node.voters.currentOffset ?? 0
        return isKnown || node.voters.previous?.isVoter(replica.key) != true
    }

    /// Checks a vote response that is being sent.
    mutating func responded(
        _ request: VoteRequest, by voter: SimulatedReplica, _ response: VoteResponse,
        all: [SimulatedReplica]
    ) {
        guard response.isGranted else { return }
        if request.voter != voter.key {
            fail("R16: \(voter.key) votes as \(request.voter)")
        }
        checkIntegrity(request, of: voter, all)
        if request.isPreVote {
            // Only the epochs below that of the campaign count, since a candidate may also have waited.
            preVotes[VoteKey(voter: request.candidate, epoch: request.epoch), default: []]
                .insert(voter.key)
        } else {
            voted(
                voter.key, for: request.candidate, in: request.epoch,
                voter.disk.election ?? .initial)
        }
    }

    /// A wiped voter grants no vote while a majority of the voters is intact.
    private mutating func checkIntegrity(
        _ request: VoteRequest, of voter: SimulatedReplica, _ all: [SimulatedReplica]
    ) {
        guard removedDisks[voter.key] != nil, let node = voter.node,
            node.election.integrity != .known,
            let voters = node.voterSet
        else { return }
        let withPast = all.count {
            voters.isVoter($0.key) && $0.disk.election?.integrity == .known
        }
        if withPast >= voters.majority {
            fail("R2: \(voter.id), whose disk was emptied, votes for \(request.candidate.id)")
        }
    }

    /// Only the leader of a fetch's epoch may serve it records: in another epoch, the fetch's offset may be stale.
    mutating func responded(
        _ request: FetchRequest, by leader: NodeID, _ response: FetchResponse
    ) {
        if case .records = response.outcome, response.epoch != request.epoch {
            fail("R8: \(leader) serves a fetch of epoch \(request.epoch) in \(response.epoch)")
        }
    }

    private mutating func voted(
        _ voter: ReplicaKey, for candidate: ReplicaKey, in epoch: LeaderEpoch,
        _ durable: ElectionState
    ) {
        let key = VoteKey(voter: voter, epoch: epoch)
        if let other = votes[key], other != candidate {
            fail("R2: \(voter.id) votes for \(other) and \(candidate) in epoch \(epoch)")
        }
        votes[key] = candidate
        if durable.epoch < epoch || (durable.epoch == epoch && durable.votedFor != candidate) {
            fail("R2: the vote of \(voter.id) in epoch \(epoch) is sent before it is durable")
        }
    }

    private mutating func shown(
        _ epoch: LeaderEpoch, by replica: ReplicaKey, _ durable: ElectionState
    ) {
        if epoch > durable.epoch {
            fail("R3: \(replica.id) exposes epoch \(epoch), which is not durable")
        }
        if durable.epoch < epochsShown[replica] ?? 0 {
            fail("R3: the epoch of \(replica.id) decreases")
        }
        epochsShown[replica] = max(epochsShown[replica] ?? 0, durable.epoch)
    }

    private func epoch(of request: RaftRequest) -> LeaderEpoch {
        switch request {
        case .vote(let request): request.epoch
        case .beginQuorumEpoch(let request): request.epoch
        case .endQuorumEpoch(let request): request.epoch
        case .fetch(let request): request.epoch
        case .fetchSnapshot(let request): request.epoch
        }
    }

    private func epoch(of response: RaftResponse) -> LeaderEpoch {
        switch response {
        case .vote(let response): response.epoch
        case .beginQuorumEpoch(let response), .endQuorumEpoch(let response): response.epoch
        case .fetch(let response): response.epoch
        case .fetchSnapshot(let response): response.epoch
        }
    }

    /// Forgets the acknowledgements and votes of a replica whose disk was wiped.
    mutating func forget(_ replica: SimulatedReplica) {
        removedDisks[replica.key] = replica.disk
        epochsShown[replica.key] = nil
        votes = votes.filter { $0.key.voter != replica.key }
    }

    // MARK: - Voter sets

    /// R15: the voters change one at a time, and only when the last change is committed.
    mutating func proposed(
        _ voters: VoterSet, at offset: Offset, _ context: VoterContext, by id: NodeID
    ) {
        proposedVoters.append((Int(offset.rawValue), voters))
        guard let previousOffset = context.previousOffset else {
            if voters != context.previous {
                fail("R15: \(id) writes voters that differ from its initial set")
            }
            return
        }
        guard let highWatermark = context.highWatermark, highWatermark > context.epochStart else {
            fail("R15: \(id) changes voters before it committed anything in \(context.epoch)")
            return
        }
        // A snapshot ends behind the voters record that it holds.
        if highWatermark <= previousOffset, !isSnapshotEnd(previousOffset, highWatermark) {
            fail("R15: \(id) changes voters before the last change, at \(previousOffset)")
        }
        let before = Set((context.previous?.voters ?? []).map(\.key))
        let after = Set(voters.voters.map(\.key))
        if before.symmetricDifference(after).count > 1 {
            fail("R15: \(id) changes more than one voter at \(offset)")
        }
    }

    private func isSnapshotEnd(_ offset: Offset, _ highWatermark: Offset) -> Bool {
        offset == highWatermark && !committedVoters.contains { $0.offset == Int(offset.rawValue) }
    }
}
