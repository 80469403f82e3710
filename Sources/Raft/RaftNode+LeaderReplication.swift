import Essentials

/// The leader's side of replication.
extension RaftNode {
    mutating func handleFetch(
        _ request: FetchRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        guard request.fetchOffset >= 0, request.lastFetchedEpoch >= .none,
            request.lastFetchedEpoch <= request.epoch, request.replica.id != local.id,
            request.replica.id >= 0
        else {
            effects.append(.refuse(token))
            return
        }
        guard case .leader(var leader) = role else {
            respondNotLeader(token)
            return
        }
        guard request.epoch == leader.epoch || breaks(.acceptStaleFetch) else {
            respond(
                token,
                .fetch(
                    FetchResponse(
                        epoch: leader.epoch, leader: local.id,
                        outcome: request.epoch < leader.epoch ? .fencedEpoch : .unknownEpoch)))
            return
        }
        let outcome = validationFailure(for: request)
        recordFetch(request, isValid: outcome == nil, in: &leader, now)
        // At most one fetch per replica is parked. An older one was abandoned by its sender or duplicated by the
        // network.
        if let older = leader.parkedFetches.removeValue(forKey: request.replica) {
            respondToFetch(older.token, from: older.fetchOffset, below: older.fetchOffset, leader)
        }
        if let outcome {
            role = .leader(leader)
            respond(
                token,
                .fetch(
                    FetchResponse(epoch: leader.epoch, leader: local.id, outcome: outcome)))
            return
        }
        let canWait =
            leader.parkedFetches.count < config.maxObservers
            || leader.voters[request.replica.id] != nil
        let wait = canWait ? max(.zero, min(request.maxWait, config.maxFetchWait)) : .zero
        leader.parkedFetches[request.replica] = ParkedFetch(
            token: token, fetchOffset: request.fetchOffset,
            highWatermark: request.highWatermark, deadline: now + wait)
        role = .leader(leader)
        advanceLeaderHighWatermark()
    }

    /// Returns the outcome for a fetch that cannot be served from its offset; `nil` if it can.
    private func validationFailure(for request: FetchRequest) -> FetchResponse.Outcome? {
        let isTooOld =
            request.fetchOffset < log.startOffset || log.hasRemovedEpoch(request.lastFetchedEpoch)
        guard !isTooOld else {
            // The bootstrap snapshot ends at offset 0 and covers no records.
            guard let snapshot, snapshot.endOffset >= log.startOffset, snapshot.endOffset > 0
            else { return .offsetOutOfRange }
            return .snapshot(snapshot)
        }
        // R5: log matching. Records are served only to a log whose last offset and epoch match this one.
        let end = log.end(of: request.lastFetchedEpoch)
        let isPrefix =
            end.epoch == request.lastFetchedEpoch && end.endOffset >= request.fetchOffset
        let ignoresDivergence = breaks(.ignoreDivergence) && request.fetchOffset <= log.endOffset
        return isPrefix || ignoresDivergence ? nil : .diverging(end)
    }

    /// Updates the sender's progress.
    ///
    /// A diverging fetch proves only that its sender follows this leader.
    private mutating func recordFetch(
        _ request: FetchRequest, isValid: Bool, in leader: inout Leader, _ now: MonotonicTime
    ) {
        recordContact(of: request.replica, in: &leader, now) { progress in
            progress.isDurable = request.isDurable
            // R25: a controller that has quarantined its log is no longer caught up, however recently it was.
            if request.isDurable, request.fetchOffset < progress.endOffset ?? 0 {
                progress.lastCaughtUp = nil
            }
            // R9: durable before counted. A voter's offset counts only if it is on stable storage.
            let isCounted = voterSet?.isVoter(request.replica) ?? false
            guard isValid, request.isDurable || !isCounted else { return }
            progress.endOffset = request.fetchOffset
            if request.fetchOffset >= log.endOffset {
                progress.lastCaughtUp = now
            } else if let lastFetch = progress.lastFetch,
                request.fetchOffset >= progress.leaderEndAtLastFetch
            {
                progress.lastCaughtUp = max(progress.lastCaughtUp ?? lastFetch, lastFetch)
            }
        }
    }

    /// Records contact with a replica, as a voter only if node id and directory id both match (R16).
    func recordContact(
        of replica: ReplicaKey, in leader: inout Leader, _ now: MonotonicTime,
        updating update: (inout ReplicaProgress) -> Void = { _ in }
    ) {
        let known = leader.voters[replica.id]
        let isVoter =
            voterSet?.isVoter(replica) ?? false && known != nil
            && (known?.directory == nil || known?.directory == replica.directory)
        var progress = (isVoter ? known : leader.observers[replica]) ?? ReplicaProgress()
        if progress.directory == nil { progress.directory = replica.directory }
        update(&progress)
        // Recorded together: a later fetch from this log end proves that the replica was caught up at this time.
        progress.lastFetch = now
        progress.leaderEndAtLastFetch = log.endOffset
        if isVoter {
            leader.voters[replica.id] = progress
            leader.epochRequests[replica.id] = .due(now + config.fetchTimeout)
            return
        }
        if leader.observers[replica] == nil {
            let oldest = now - config.observerTimeout
            leader.observers = leader.observers.filter { $0.value.lastFetch ?? now >= oldest }
            guard leader.observers.count < config.maxObservers else { return }
        }
        leader.observers[replica] = progress
    }

    mutating func respondNotLeader(_ token: RequestToken) {
        respond(
            token,
            .fetch(
                FetchResponse(epoch: election.epoch, leader: leader, outcome: .notLeader)))
    }

    private mutating func respondToFetch(
        _ token: RequestToken, from: Offset, below: Offset, _ leader: Leader
    ) {
        effects.append(
            .respondToFetch(
                token,
                FetchResponsePlan(
                    epoch: leader.epoch, leader: local.id, from: from, below: below,
                    highWatermark: leader.highWatermark, logStartOffset: log.startOffset)))
    }

    /// Responds to the parked fetches that have new records or a new high watermark, or have timed out.
    mutating func serveParkedFetches(_ now: MonotonicTime) {
        guard case .leader(var leader) = role else { return }
        let ready = leader.parkedFetches.filter { _, parked in
            parked.fetchOffset < log.endOffset || now >= parked.deadline
                || leader.highWatermark ?? -1 > parked.highWatermark ?? -1
        }
        guard !ready.isEmpty else { return }
        for (key, parked) in ready.sorted(by: { $0.key < $1.key }) {
            leader.parkedFetches[key] = nil
            respondToFetch(parked.token, from: parked.fetchOffset, below: log.endOffset, leader)
        }
        role = .leader(leader)
    }

    /// Advances the high watermark to the offset that a majority of voters holds durably.
    ///
    /// The latest voter set counts, even if it is not committed yet.
    mutating func advanceLeaderHighWatermark() {
        let counted = breaks(.countRemovedVoter) ? voters.previous : voterSet
        guard case .leader(var leader) = role, let voters = counted else { return }
        // R9: the leader counts only its own durable records. R17, R19: only members of the voter set count, so neither
        // observers nor a removed leader do.
        let ownEnd = breaks(.countBeforeDurable) ? log.endOffset : log.durableEnd
        var ends = voters.voters.map { voter in
            voter.isSame(as: local) ? ownEnd : leader.progress(of: voter)?.endOffset ?? 0
        }
        if breaks(.countObservers) { ends += leader.observers.values.compactMap(\.endOffset) }
        if breaks(.leaderCountsItselfAfterRemoval), !voters.isVoter(local) { ends.append(ownEnd) }
        ends.sort(by: >)
        let needed = voters.majority - (breaks(.commitByMinority) && voters.count > 1 ? 1 : 0)
        let committed = ends[needed - 1]
        guard committed > leader.highWatermark ?? -1 else { return }
        // R8: the high watermark must pass the start of this epoch. A later leader may lack records of earlier epochs
        // even if a majority holds them (Raft, figure 8).
        guard committed > leader.epochStart || (breaks(.commitOldEpochs) && committed > 0) else {
            return
        }
        invariant(
            committed >= highWatermark ?? 0 || anyRuleIsBroken,
            "high watermark falls from \(highWatermark ?? 0) to \(committed)")
        let isFirst = leader.highWatermark == nil
        leader.highWatermark = committed
        role = .leader(leader)
        advanceHighWatermark(to: committed)
        if isFirst {
            effects.append(.startedLeading(epoch: leader.epoch))
            // R7: a leader that has committed in its own epoch has all earlier committed records.
            setRecoveryTarget(committed)
        }
    }

    /// Returns when the leader must resign unless more voters fetch (R13: check-quorum).
    func checkQuorumDeadline(_ leader: Leader) -> MonotonicTime {
        guard let voters = voterSet else { return .distantFuture }
        // The number of other voters needed for a majority.
        let needed = voters.majority - (isVoter ? 1 : 0)
        guard needed > 0 else { return .distantFuture }
        let contacts = leader.voters.values.map { $0.lastFetch ?? leader.since }.sorted(by: >)
        return contacts[needed - 1] + config.checkQuorumTimeout
    }

    /// Whether a majority has fetched within the check-quorum timeout.
    func hasQuorum(_ leader: Leader, _ now: MonotonicTime) -> Bool {
        now < checkQuorumDeadline(leader) || breaks(.leadWithoutMajority)
    }

    /// Traps if the state is inconsistent; tests call it after each step.
    package func checkInvariants() {
        invariant(log.isValid, "log \(log)")
        invariant(election.epoch >= log.lastEpoch, "epoch \(election.epoch) below the log's")
        invariant(
            log.startOffset <= highWatermark ?? log.startOffset || anyRuleIsBroken,
            "the log starts at \(log.startOffset), past \(highWatermark ?? 0)")
        invariant(
            voters.entries.last.map { $0.offset < log.endOffset } ?? true || anyRuleIsBroken,
            "voters of \(voters.currentOffset ?? 0) in a log up to \(log.endOffset)")
        guard case .leader(let leader) = role else { return }
        invariant(leader.epoch == election.epoch, "leads \(leader.epoch) in \(election.epoch)")
        invariant(election.leader == local.id, "leads, but knows \(election.leader ?? -1)")
        invariant(log.lastEpoch == leader.epoch, "leader's log ends in epoch \(log.lastEpoch)")
        invariant(
            leader.highWatermark ?? 0 <= log.endOffset,
            "high watermark \(leader.highWatermark ?? 0) past the end \(log.endOffset)")
    }
}
