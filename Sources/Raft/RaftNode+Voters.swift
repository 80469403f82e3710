package import Essentials

/// Voter set changes: one voter at a time, effective when appended (KIP-853).
extension RaftNode {
    /// Appends the voter set that results from `change`, and returns the record's offset.
    ///
    /// The set takes effect immediately. If its record is truncated, the previous set is restored.
    package mutating func changeVoters(
        _ change: VoterChange, now: MonotonicTime
    ) throws(VoterChangeError) -> (effects: [RaftEffect], offset: Offset) {
        let changed = try voterSet(after: change, now)
        // A no-op update. No change is pending, so the current set is committed.
        if changed == voterSet, let offset = voters.currentOffset { return ([], offset) }
        let offset = log.endOffset
        append(changed)
        applyVoterSetChange(now)
        return (finishStep(now), offset)
    }

    /// Returns the leader state and the current voter set, or throws if the set cannot be changed now.
    func changeableVoters(
        _ now: MonotonicTime
    ) throws(VoterChangeError) -> (leading: Leader, voters: VoterSet) {
        guard haltReason == nil, case .leader(let leading) = role, let voterSet else {
            throw .notLeader(leader, epoch: election.epoch)
        }
        guard hasQuorum(leading, now), leading.transfer == nil else {
            throw .notLeader(nil, epoch: election.epoch)
        }
        // R15: commit in this epoch first. Until then, an earlier leader's change may still reach a majority.
        guard leading.highWatermark != nil || breaks(.changeBeforeEpochCommitted) else {
            throw .notReady
        }
        // R15: one change at a time. Sets that differ in two voters may have disjoint majorities.
        let committed = leading.highWatermark ?? highWatermark ?? 0
        if let last = voters.entries.last, last.offset >= committed,
            !breaks(.twoVoterChangesAtOnce)
        {
            throw .pending(offset: last.offset)
        }
        return (leading, voterSet)
    }

    func voterSet(
        after change: VoterChange, _ now: MonotonicTime
    ) throws(VoterChangeError) -> VoterSet {
        let (leading, voterSet) = try changeableVoters(now)
        let changed: VoterSet?
        switch change {
        case .add(let voter):
            if let known = voterSet[voter.id] { throw .alreadyVoter(known) }
            try checkIsCaughtUp(voter.key, leading, now)
            changed = voterSet.adding(voter)
        case .remove(let id, let directory):
            guard let known = voterSet[id],
                known.key.matches(ReplicaKey(id: id, directory: directory))
            else { throw .notVoter }
            changed = voterSet.removing(id)
        case .update(let voter):
            guard voterSet.isVoter(voter.key) else { throw .notVoter }
            changed = voterSet.replacing(voter)
        }
        guard let changed else { throw .lastVoter }
        return changed
    }

    /// Throws unless the replica was caught up within the fetch timeout; a lagging voter would delay commits.
    func checkIsCaughtUp(
        _ key: ReplicaKey, _ leading: Leader, _ now: MonotonicTime
    ) throws(VoterChangeError) {
        guard key.directory != nil, key.id >= 0, let progress = leading.observers[key],
            let lastFetch = progress.lastFetch, now <= lastFetch + config.fetchTimeout
        else { throw .notObserving }
        guard progress.isDurable else { throw .notDurable }
        guard let lastCaughtUp = progress.lastCaughtUp,
            now <= lastCaughtUp + config.fetchTimeout
        else { throw .behind(records: log.endOffset - (progress.endOffset ?? 0)) }
    }

    /// Appends the record of a voter set, as leader.
    mutating func append(_ set: VoterSet) {
        let offset = log.endOffset
        log.append(through: offset, epoch: election.epoch)
        voters.append(set, at: offset)
        effects.append(.appendVoters(set, offset: offset, epoch: election.epoch))
    }

    /// Applies a change of the current voter set.
    mutating func applyVoterSetChange(_ now: MonotonicTime) {
        effects.append(.votersChanged(voterSet))
        switch role {
        case .prospective, .candidate:
            // The election was started with the old set.
            becomeUnattached(now)
        case .leader(var leader):
            reclassifyReplicas(&leader, now)
            // Restart the read round, so that it does not mix confirmations from two voter sets.
            leader.waitingReads = (leader.readRound?.tokens ?? []) + leader.waitingReads
            leader.readRound = nil
            role = .leader(leader)
            // A smaller set may have a smaller majority.
            advanceLeaderHighWatermark()
        case .resigned, .unattached, .follower:
            break
        }
    }

    /// Moves replicas between voters and observers to match the current set, keeping their progress.
    private func reclassifyReplicas(_ leader: inout Leader, _ now: MonotonicTime) {
        var others: [NodeID: ReplicaProgress] = [:]
        for voter in voterSet?.voters ?? [] where voter.id != local.id {
            let known = leader.voters[voter.id]
            if let known,
                known.directory == nil || known.directory == voter.directory
                    || voter.directory == nil
            {
                others[voter.id] = known
            } else {
                others[voter.id] =
                    leader.observers.removeValue(forKey: voter.key) ?? ReplicaProgress()
                leader.epochRequests[voter.id] = .due(now)
            }
        }
        for (id, progress) in leader.voters where others[id] == nil {
            leader.epochRequests[id] = nil
            guard progress.lastFetch != nil else { continue }
            leader.observers[ReplicaKey(id: id, directory: progress.directory)] = progress
        }
        leader.voters = others
    }

    /// Whether this leader's removal from the voter set is committed, so that it must resign (R17).
    func isRemoved(_ leader: Leader) -> Bool {
        !isVoter && leader.highWatermark ?? 0 > voters.currentOffset ?? .max
    }
}
