import Essentials

/// The follower's side of replication.
extension RaftNode {
    mutating func handleFetchResponse(
        _ response: FetchResponse, to id: RequestID, _ now: MonotonicTime
    ) {
        // Only the response to the latest request counts, and only in that request's epoch. A newer epoch is valid even
        // in a stale response.
        observe(epoch: response.epoch, leader: response.leader, now)
        switch role {
        case .follower(let follower):
            guard follower.fetch.outstanding == id else { return }
            guard response.epoch == election.epoch else {
                requestFailed(id, now)
                return
            }
            handle(response, follower, now)
        case .unattached(var unattached):
            guard unattached.discovery.outstanding == id else { return }
            // The response names no leader, or this replica would be a follower by now.
            unattached.discovery = .due(now + randomBackoff())
            role = .unattached(unattached)
        case .prospective(var campaign):
            // Each round queries one bootstrap server.
            guard campaign.discovery.outstanding == id else { return }
            campaign.discovery = .done
            role = .prospective(campaign)
        case .resigned, .candidate, .leader:
            // The response is stale: this replica no longer follows that leader.
            break
        }
    }

    private mutating func handle(
        _ response: FetchResponse, _ follower: Follower, _ now: MonotonicTime
    ) {
        var follower = follower
        follower.fetch = .due(now + randomBackoff())
        role = .follower(follower)
        switch response.outcome {
        case .records(let batches, let highWatermark, _):
            guard response.leader == follower.leader, isAppendable(batches) else { return }
            recordLeaderContact(follower, now)
            if !batches.isEmpty { append(batches, now) }
            if let highWatermark {
                advanceHighWatermark(to: min(highWatermark, log.endOffset))
                setRecoveryTarget(highWatermark)
            }
        case .diverging(let end):
            guard response.leader == follower.leader else { return }
            truncate(by: end, follower, now)
        case .snapshot(let id):
            guard response.leader == follower.leader else { return }
            startDownload(of: id, follower, now)
        case .notLeader:
            handleNotLeader(response.leader, now)
        case .fencedEpoch, .unknownEpoch, .offsetOutOfRange, .unavailable:
            // Retry after the backoff, until the fetch timeout expires.
            break
        }
    }

    /// Handles a not-leader response from this epoch's leader, which has resigned or restarted.
    mutating func handleNotLeader(_ leader: NodeID?, _ now: MonotonicTime) {
        guard case .follower(var follower) = role, leader == nil, follower.health != .resigned
        else { return }
        follower.health = .resigned
        follower.deadline = min(follower.deadline, now + random(in: config.connectionLostDelay))
        role = .follower(follower)
    }

    mutating func recordLeaderContact(_ follower: Follower, _ now: MonotonicTime) {
        var follower = follower
        follower.hasFetched = true
        contactTimeout = config.initialContactTimeout
        discoveryAttempts = 0
        follower.health = .alive
        follower.deadline = now + randomFetchTimeout()
        follower.fetch = .due(now)
        role = .follower(follower)
    }

    private mutating func append(_ batches: [BatchSpan], _ now: MonotonicTime) {
        let oldVoters = voterSet
        for batch in batches {
            log.append(through: batch.lastOffset, epoch: batch.epoch)
            if let set = batch.voters { voters.append(set, at: batch.baseOffset) }
        }
        effects.append(.appendFetched(batches))
        if voterSet != oldVoters { applyVoterSetChange(now) }
    }

    /// Whether the batches continue the log, with non-decreasing epochs no newer than the current one.
    private func isAppendable(_ batches: [BatchSpan]) -> Bool {
        var end = log.endOffset
        var epoch = max(log.lastEpoch, 0)
        for batch in batches {
            guard batch.baseOffset == end, batch.lastOffset >= batch.baseOffset,
                batch.lastOffset < .max, batch.epoch >= epoch, batch.epoch <= election.epoch
            else { return false }
            end = batch.lastOffset + 1
            epoch = batch.epoch
        }
        return true
    }

    /// Truncates the diverging suffix, as far as one response identifies it (KIP-595).
    private mutating func truncate(
        by leaderEnd: EpochEnd, _ follower: Follower, _ now: MonotonicTime
    ) {
        let ownEnd = log.end(of: leaderEnd.epoch)
        let target =
            ownEnd.epoch == leaderEnd.epoch
            ? min(ownEnd.endOffset, leaderEnd.endOffset) : ownEnd.endOffset
        // A response that would not shorten the log is invalid; accepting it would repeat the same fetch forever.
        guard target < log.endOffset else { return }
        // R10: never truncate below a known high watermark; halt instead. Records below the log start offset were
        // committed too.
        let committed = max(highWatermark ?? 0, log.startOffset)
        guard target >= committed, leaderEnd.epoch >= log.epochBeforeStart else {
            halt(
                .committedRecordsDiverge(
                    highWatermark: committed, truncation: min(target, leaderEnd.endOffset)))
            return
        }
        recordLeaderContact(follower, now)
        guard !breaks(.truncationIgnored) else { return }
        log.truncate(to: target)
        if lostAcknowledgedEnd != nil {
            // The surviving records diverge from the leader's log, so the lost records after them do too.
            lostAcknowledgedEnd = nil
            if !mayHaveLostRecords { effects.append(.recovered) }
        }
        effects.append(.truncateLog(to: target))
        let oldVoters = voterSet
        if !breaks(.ignoreVoterTruncation) { voters.truncate(to: target) }
        if voterSet != oldVoters { applyVoterSetChange(now) }
    }

    mutating func advanceHighWatermark(to offset: Offset) {
        guard offset > highWatermark ?? 0 else { return }
        highWatermark = offset
        effects.append(.advanceHighWatermark(to: offset))
    }
}
