package import Essentials

extension PartitionLeader {
    /// The maximal ISR: all replicas that the high watermark waits for.
    ///
    /// P4, P12: it includes the ISR, the ELR and the members of every proposal that may have been accepted, so an
    /// expansion counts immediately and a shrink only once it is committed.
    package var maximalISR: Set<NodeID> {
        if breaks(.dropAtOnce), let inFlightProposal { return Set(inFlightProposal.isr.map(\.id)) }
        var awaited = possibleISRMembers
        awaited.formUnion(assignment.isr)
        awaited.formUnion(assignment.eligibleLeaderReplicas)
        if let inFlightProposal {
            for member in inFlightProposal.isr { awaited.insert(member.id) }
        }
        return awaited
    }

    /// The maximal ISR in any order, without building a set in the usual case that it equals the ISR.
    var maximalISRMembers: [NodeID] {
        let isSettled =
            inFlightProposal == nil && possibleISRMembers.isEmpty
            && assignment.eligibleLeaderReplicas.isEmpty
        return isSettled ? assignment.isr : Array(maximalISR)
    }

    /// Handles the outcome of a `propose` effect.
    package mutating func proposalCompleted(
        attempt: UInt64, _ outcome: ISRProposalOutcome, now: MonotonicTime
    ) -> [Effect] {
        let proposal = inFlightProposal?.attempt == attempt ? inFlightProposal : nil
        switch outcome {
        case .accepted(let isr, let leaderEpoch, let partitionEpoch):
            // Even a late response reports committed state; the partition epoch orders it.
            if leaderEpoch == self.leaderEpoch, partitionEpoch > assignment.partitionEpoch {
                var newer = assignment
                newer.isr = isr
                newer.partitionEpoch = partitionEpoch
                // P4: until the metadata log delivers the ELR, assume that it has all former ISR and ELR members.
                newer.eligibleLeaderReplicas =
                    (assignment.isr + assignment.eligibleLeaderReplicas)
                    .filter { !isr.contains($0) }
                adopt(newer, now: now)
            } else if let proposal {
                // The response is from another leader epoch, or the proposal changed nothing. Neither settles earlier
                // attempts.
                retainInMaximalISR(proposal, now: now)
            }
        case .refused:
            // The metadata log may have settled the proposal before this response arrived.
            guard proposal != nil else { return [] }
            inFlightProposal = nil
            retryLater(now: now)
        case .outdated, .unknown:
            guard let proposal else { return [] }
            retainInMaximalISR(proposal, now: now)
        }
        return evaluate(now: now)
    }

    /// Keeps the members of a possibly accepted proposal in the maximal ISR (P12).
    private mutating func retainInMaximalISR(_ proposal: ISRProposal, now: MonotonicTime) {
        let members = Set(proposal.isr.map(\.id))
        possibleISRMembers.formUnion(members)
        if !possibleISRs.contains(members) { possibleISRs.append(members) }
        inFlightProposal = nil
        retryLater(now: now)
    }

    private mutating func retryLater(now: MonotonicTime) {
        retryAt = now + configuration.proposalRetryDelay
        isRetryDue = true
    }

    /// Applies a newer committed state.
    ///
    /// This settles every proposal that is based on an older state: it produced this one, or will be rejected.
    mutating func adopt(_ newAssignment: PartitionAssignment, now: MonotonicTime) {
        assignment = newAssignment
        inFlightProposal = nil
        possibleISRMembers = []
        possibleISRs = []
        retryAt = now
        isRetryDue = false
        // The set that writes wait for has changed, so restart the timing.
        waitingWrites.clear()
        let replicas = Set(newAssignment.replicas)
        followers = followers.filter { replicas.contains($0.key) }
        for replica in newAssignment.replicas where replica != id {
            let isInSync = newAssignment.isr.contains(replica)
            var progress =
                followers[replica]
                ?? FollowerProgress(isInSync: isInSync, logEnd: logEndOffset, now: now)
            if isInSync { progress.startLagTime(logEnd: logEndOffset, now: now) }
            followers[replica] = progress
        }
    }

    /// Discards the progress of replicas that are or were offline, or outside an ISR that this leader did not propose.
    ///
    /// Such a replica may have fewer records than it reported: a corrupt log, for example, is truncated within the same
    /// leader epoch and broker epoch.
    mutating func resetProgressOutsideISR(of newAssignment: PartitionAssignment) {
        let isr = Set(newAssignment.isr)
        let isOurs =
            possibleISRs.contains(isr)
            || inFlightProposal.map { Set($0.isr.map(\.id)) == isr } ?? false
        let offline = Set(newAssignment.offlineReplicas + assignment.offlineReplicas)
        for replica in newAssignment.replicas
        where offline.contains(replica) || (!isOurs && !isr.contains(replica)) {
            followers[replica] = nil
        }
    }

    /// The next proposal to send, if one is due.
    mutating func nextProposal(now: MonotonicTime) -> ISRProposal? {
        // P12: at most one proposal is in flight.
        guard inFlightProposal == nil, now >= retryAt else { return nil }
        isRetryDue = false
        guard let members = desiredISR(now: now) else { return nil }
        for replica in assignment.isr
        where isDelayingWrites(replica) && !members.contains(where: { $0.id == replica }) {
            probations[replica, default: SlowFollowerProbation()].start(
                from: assignment.partitionEpoch, limit: configuration.maxWriteWait, now: now)
        }
        lastAttempt += 1
        let proposal = ISRProposal(
            attempt: lastAttempt, leaderEpoch: leaderEpoch,
            partitionEpoch: assignment.partitionEpoch,
            isr: members)
        inFlightProposal = proposal
        return proposal
    }

    /// Returns the desired ISR; `nil` if it equals the current one and no earlier attempt is unsettled.
    private func desiredISR(now: MonotonicTime) -> [ISRProposal.Member]? {
        func isEligible(_ replica: NodeID) -> Bool {
            replica == id
                || !assignment.offlineReplicas.contains(replica)
                    && (assignment.isr.contains(replica)
                        ? !isLagging(replica, now: now) : mayJoin(replica, now: now))
        }
        // This runs for every fetch, so the usual case of a complete, healthy ISR allocates nothing.
        if possibleISRMembers.isEmpty, waitingWrites.overdueEnd == nil,
            assignment.isr.count == assignment.replicas.count,
            assignment.replicas.allSatisfy({ assignment.isr.contains($0) && isEligible($0) })
        {
            return nil
        }
        var desired = assignment.replicas.sorted().filter(isEligible)
        if desired.contains(where: isDelayingWrites) {
            let responsive = desired.filter { !isDelayingWrites($0) }
            if responsive.count >= effectiveMinISR { desired = responsive }
        }
        let isChanged =
            desired.count != assignment.isr.count || !desired.allSatisfy(assignment.isr.contains)
        // Proposing the current ISR still bumps the partition epoch, which invalidates earlier attempts.
        guard isChanged || !possibleISRMembers.isSubset(of: assignment.isr) else { return nil }
        return desired.map { replica in
            // For a member that has not fetched in this epoch, use the epoch of its registration.
            let epoch = followers[replica]?.brokerEpoch ?? brokers[replica]?.epoch ?? .none
            return ISRProposal.Member(id: replica, brokerEpoch: epoch)
        }
    }

    private func isLagging(_ replica: NodeID, now: MonotonicTime) -> Bool {
        followers[replica]?.isLagging(
            logEnd: logEndOffset, maxLag: configuration.maxReplicaLag, now: now) ?? true
    }

    /// Whether a replica outside the ISR has all committed records and keeps up.
    private func mayJoin(_ replica: NodeID, now: MonotonicTime) -> Bool {
        guard hasAllCommittedRecords(replica), !isLagging(replica, now: now) else { return false }
        // P23: probation is skipped below min ISR, where a slow replica is better than too few.
        guard let probation = probations[replica], !isBelowMinISR else { return true }
        return probation.end(limit: configuration.maxWriteWait).map { now >= $0 } ?? false
    }

    /// Whether the replica's current incarnation has all committed records.
    func hasAllCommittedRecords(_ replica: NodeID) -> Bool {
        guard let progress = followers[replica], let end = progress.matchOffset,
            let broker = brokers[replica], broker.isActive, progress.brokerEpoch == broker.epoch
        else { return false }
        // P11: join only at or past both the high watermark and the epoch's start. A new leader's high watermark may be
        // stale, but all that earlier leaders committed lies below its epoch's start.
        return end >= highWatermark && end >= epochStartOffset || breaks(.joinTooEarly)
    }

    var nextISRDeadline: MonotonicTime? {
        // Nothing is due until the proposal completes or times out.
        guard inFlightProposal == nil else { return nil }
        var deadline: MonotonicTime?
        for replica in assignment.isr where replica != id {
            guard let progress = followers[replica], let caughtUpAt = progress.caughtUpAt else {
                continue
            }
            if let end = progress.matchOffset, end >= logEndOffset { continue }
            let overdue =
                caughtUpAt + configuration.maxReplicaLag + .nanoseconds(1)
            deadline = min(deadline ?? .distantFuture, overdue)
        }
        if let nextCheck = waitingWrites.nextCheck(limit: configuration.maxWriteWait) {
            deadline = min(deadline ?? .distantFuture, nextCheck)
        }
        if let end = nextProbationEnd { deadline = min(deadline ?? .distantFuture, end) }
        if isRetryDue { deadline = retryAt }
        return deadline.map { max($0, retryAt) }
    }
}
