package import Essentials

/// The leader state machine of one partition in one leader epoch: the high watermark and the ISR.
///
/// Each leader epoch gets a new value, even with the same leader, so no follower progress carries over (KIP-101,
/// KIP-497, KIP-841, KIP-966).
///
/// An ISR change has these states:
/// - *settled*: the ISR is that of the metadata log.
/// - *in flight*: one proposal is outstanding. Added replicas count immediately, and removed ones still count.
/// - *unsettled*: a proposal's outcome is unknown. The larger set counts, and the leader keeps proposing until the
///   partition epoch changes: at most one proposal is accepted per partition epoch.
package struct PartitionLeader: Sendable {
    package struct Configuration: Equatable, Sendable {
        /// `min.insync.replicas`; see `effectiveMinISR`.
        package var minInSyncReplicas: Int
        /// `replica.lag.time.max.ms`.
        package var maxReplicaLag: Duration
        /// `replica.write.wait.max.ms`.
        package var maxWriteWait: Duration
        /// Whether only durable records count (`flush.policy=commit`).
        package var countsDurableOnly: Bool
        /// The backoff after a proposal that was not accepted.
        package var proposalRetryDelay: Duration

        #if DEBUG
            package var brokenRule: BrokenRule?
        #endif

        package init(
            minInSyncReplicas: Int, maxReplicaLag: Duration = .seconds(30),
            maxWriteWait: Duration = .milliseconds(500), countsDurableOnly: Bool = true,
            proposalRetryDelay: Duration = .milliseconds(100)
        ) {
            self.minInSyncReplicas = minInSyncReplicas
            self.maxReplicaLag = maxReplicaLag
            self.maxWriteWait = maxWriteWait
            self.countsDurableOnly = countsDurableOnly
            self.proposalRetryDelay = proposalRetryDelay
        }
    }

    package enum Effect: Equatable, Sendable {
        /// Records below this offset may now be read and acknowledged.
        case advanceHighWatermark(to: Offset)
        /// Send this to the active controller; report with `proposalCompleted`.
        case propose(ISRProposal)
        /// The ISR is now too small for `acks=all`; pending writes have an unknown outcome (P16).
        case fellBelowMinISR
    }

    package let id: NodeID
    package let leaderEpoch: LeaderEpoch
    /// The log end offset at the start of this epoch; all earlier commits lie below it.
    package let epochStartOffset: Offset
    /// The state from the metadata log or an accepted proposal; always of this leader epoch.
    package internal(set) var assignment: PartitionAssignment
    package internal(set) var configuration: Configuration
    package private(set) var logStartOffset: Offset
    package private(set) var logEndOffset: Offset
    /// The leader's durable end, or its log end offset if `countsDurableOnly` is off.
    package private(set) var matchOffset: Offset
    /// Never decreases.
    package private(set) var highWatermark: Offset
    /// The end offset of the newest write that waits for its commit.
    private var pendingWritesEnd: Offset = 0

    /// Every other replica; reset with each leader epoch and when a replica leaves the assignment.
    var followers: [NodeID: FollowerProgress]
    var brokers: [NodeID: BrokerStatus]
    var inFlightProposal: ISRProposal?
    /// The members of proposals with an unknown outcome that are based on the current partition epoch.
    var possibleISRMembers: Set<NodeID> = []
    /// The ISRs in those proposals.
    var possibleISRs: [Set<NodeID>] = []
    var lastAttempt: UInt64 = 0
    /// The earliest time for the next proposal.
    var retryAt = MonotonicTime.zero
    /// Whether a proposal failed since the last one was considered.
    var isRetryDue = false
    var waitingWrites = WaitingWrites()
    /// Followers that were removed from the ISR in this leader epoch for delaying writes.
    var probations: [NodeID: SlowFollowerProbation] = [:]
    private var wasBelowMinISR: Bool

    /// - Parameters:
    ///   - highWatermark: this replica's high watermark as a follower, or from its checkpoint.
    ///   - brokers: all registered brokers, or at least the replicas.
    package init(
        id: NodeID, assignment: PartitionAssignment, configuration: Configuration,
        brokers: [NodeID: BrokerStatus], logStartOffset: Offset, logEndOffset: Offset,
        durableEnd: Offset, highWatermark: Offset, now: MonotonicTime
    ) {
        invariant(assignment.leader == id, "\(id) leads in \(assignment)")
        invariant(
            highWatermark <= logEndOffset && durableEnd <= logEndOffset
                && logStartOffset <= logEndOffset,
            "start \(logStartOffset), hw \(highWatermark), durable \(durableEnd), end \(logEndOffset)"
        )
        self.id = id
        self.assignment = assignment
        self.configuration = configuration
        self.brokers = brokers
        self.leaderEpoch = assignment.leaderEpoch
        self.epochStartOffset = logEndOffset
        self.logStartOffset = logStartOffset
        self.logEndOffset = logEndOffset
        self.matchOffset = configuration.countsDurableOnly ? durableEnd : logEndOffset
        self.highWatermark = max(highWatermark, logStartOffset)
        self.followers = [:]
        for replica in assignment.replicas where replica != id {
            followers[replica] = FollowerProgress(
                isInSync: assignment.isr.contains(replica), logEnd: logEndOffset, now: now)
        }
        wasBelowMinISR = false
        wasBelowMinISR = isBelowMinISR
    }

    /// Returns the effects of the initial state, such as a commit when this replica is the whole ISR.
    package mutating func start(now: MonotonicTime) -> [Effect] {
        evaluate(now: now)
    }

    // MARK: The log

    /// Reports that the local log now ends at `end`.
    ///
    /// A caught-up follower sends no fetches while the partition is idle, so its lag starts at its last contact and not
    /// at its last fetch, which may be hours old.
    /// - Parameter lastContact: when a follower was last known to be connected with its last fetch still current; `nil`
    ///   if only that fetch is known.
    package mutating func appended(
        to end: Offset, lastContact: (NodeID) -> MonotonicTime? = { _ in nil }, now: MonotonicTime
    ) -> [Effect] {
        invariant(end >= logEndOffset, "a leader's log fell from \(logEndOffset) to \(end)")
        for replica in assignment.replicas where replica != id {
            guard let time = lastContact(replica) else { continue }
            followers[replica]?.recordContact(at: time, logEnd: logEndOffset)
        }
        logEndOffset = end
        guard !configuration.countsDurableOnly || breaks(.countUnsynced) else { return [] }
        matchOffset = end
        return advance(now: now)
    }

    /// Reports that the local log is durable up to `end`.
    package mutating func madeDurable(to end: Offset, now: MonotonicTime) -> [Effect] {
        invariant(end <= logEndOffset, "durable \(end) past the log end \(logEndOffset)")
        guard end > matchOffset else { return [] }
        matchOffset = end
        return advance(now: now)
    }

    /// Reports that a write waits for the records below `end` to be committed, as with `acks=all`.
    package mutating func recordPendingWrite(to end: Offset, now: MonotonicTime) {
        pendingWritesEnd = max(pendingWritesEnd, end)
        waitingWrites.recordPendingWrite(to: end, now: now)
        checkWaitingWrites(now: now)
    }

    /// Reports that retention or DeleteRecords has advanced the log start offset.
    package mutating func logStartMoved(to start: Offset) {
        // P18: the log start offset never decreases and never passes the high watermark.
        invariant(start <= highWatermark, "log start \(start) past the HW \(highWatermark)")
        logStartOffset = max(logStartOffset, start)
    }

    // MARK: Followers

    /// Validates a follower's fetch, and records its progress only if the fetch is served.
    ///
    /// - Parameter epochEnd: returns the local log's end offset for an epoch.
    package mutating func fetched(
        _ fetch: FollowerFetch, epochEnd: (LeaderEpoch) -> EpochEnd, now: MonotonicTime
    ) -> (decision: FollowerFetchDecision, effects: [Effect]) {
        // P9: serve only the exact leader epoch. P17: followers of a newer leader therefore never advance a replaced
        // leader's high watermark.
        guard fetch.leaderEpoch == leaderEpoch || breaks(.countOldEpochs) else {
            let refusal: FollowerFetchDecision.Refusal =
                fetch.leaderEpoch < leaderEpoch ? .fencedLeaderEpoch : .unknownLeaderEpoch
            return (.refused(refusal), [])
        }
        guard var progress = followers[fetch.follower] else { return (.refused(.notAReplica), []) }
        // Only the metadata log identifies the follower's current incarnation: trusting a higher broker epoch in a
        // fetch would make the current one's fetches look stale.
        let registered = brokers[fetch.follower]?.epoch ?? .none
        guard fetch.brokerEpoch == registered else {
            let refusal: FollowerFetchDecision.Refusal =
                fetch.brokerEpoch < registered ? .staleBrokerEpoch : .unknownBrokerEpoch
            return (.refused(refusal), [])
        }
        // P8: a diverging fetch records no progress, because the follower's offsets refer to other records.
        if let decision = validationFailure(with: fetch, epochEnd: epochEnd) {
            return (decision, [])
        }
        let durableEnd = min(fetch.durableEnd, fetch.position)
        progress.record(
            brokerEpoch: fetch.brokerEpoch, position: fetch.position,
            logStart: fetch.logStartOffset,
            matchOffset: configuration.countsDurableOnly && !breaks(.countPositions)
                ? durableEnd : fetch.position,
            logEnd: logEndOffset, now: now)
        followers[fetch.follower] = progress
        if let end = progress.matchOffset {
            probations[fetch.follower]?.recordFetch(
                matchOffset: end, highWatermark: highWatermark, limit: configuration.maxWriteWait,
                now: now)
        }
        return (.serve, evaluate(now: now))
    }

    /// Returns why the fetch cannot be served from its offset; `nil` if the logs match below it.
    private func validationFailure(
        with fetch: FollowerFetch, epochEnd: (LeaderEpoch) -> EpochEnd
    ) -> FollowerFetchDecision? {
        // Nothing can be compared below the log start offset, so the follower restarts there.
        guard fetch.position >= logStartOffset else { return .refused(.offsetOutOfRange) }
        guard fetch.lastFetchedEpoch != .none else {
            return fetch.position <= logEndOffset ? nil : .refused(.offsetOutOfRange)
        }
        if breaks(.serveDiverged), fetch.position <= logEndOffset { return nil }
        let end = epochEnd(fetch.lastFetchedEpoch)
        guard end.epoch == fetch.lastFetchedEpoch, end.endOffset >= fetch.position else {
            // If the follower's epoch is older than all local ones, there is no common offset to truncate to.
            return end.epoch == .none ? .refused(.offsetOutOfRange) : .diverging(end)
        }
        return nil
    }

    /// Whether the follower's progress is known; a metadata change may have reset it.
    package func hasProgress(of follower: NodeID) -> Bool { followers[follower]?.position != nil }

    /// Whether a reassignment is adding `follower`, and it is not in the maximal ISR yet.
    package func isCopying(_ follower: NodeID) -> Bool {
        assignment.addingReplicas.contains(follower) && !maximalISR.contains(follower)
    }

    /// Whether the follower that sent `fetch` lacks records, the log start offset or the high watermark.
    package func hasUpdate(for fetch: FollowerFetch) -> Bool {
        if logEndOffset > fetch.position { return true }
        if let start = fetch.logStartOffset, min(logStartOffset, fetch.position) > start {
            return true
        }
        return min(highWatermark, fetch.position) > fetch.highWatermark
    }

    /// The smallest known log start offset in the maximal ISR (the low watermark).
    package var lowWatermark: Offset {
        var least = logStartOffset
        for replica in maximalISR where replica != id {
            least = min(least, followers[replica]?.logStartOffset ?? 0)
        }
        return least
    }

    // MARK: Metadata

    /// Applies the partition's latest state from the metadata log, within this leader epoch.
    package mutating func apply(
        _ newAssignment: PartitionAssignment, now: MonotonicTime
    ) -> [Effect] {
        invariant(
            newAssignment.leaderEpoch == leaderEpoch && newAssignment.leader == id,
            "leader \(id) of epoch \(leaderEpoch) was given \(newAssignment)")
        // The response to a proposal and the metadata log can arrive in either order.
        guard newAssignment.partitionEpoch >= assignment.partitionEpoch else { return [] }
        if newAssignment.partitionEpoch > assignment.partitionEpoch {
            resetProgressOutsideISR(of: newAssignment)
            adopt(newAssignment, now: now)
        } else {
            // The response did not include the ELR, offline or adding replicas; the metadata log does.
            assignment.eligibleLeaderReplicas = newAssignment.eligibleLeaderReplicas
            assignment.offlineReplicas = newAssignment.offlineReplicas
            assignment.addingReplicas = newAssignment.addingReplicas
        }
        return evaluate(now: now)
    }

    /// Applies changes of the brokers' status or the topic's configuration.
    package mutating func update(
        brokers: [NodeID: BrokerStatus], configuration: Configuration, now: MonotonicTime
    ) -> [Effect] {
        self.brokers = brokers
        self.configuration = configuration
        if !configuration.countsDurableOnly { matchOffset = logEndOffset }
        return evaluate(now: now)
    }

    // MARK: Time

    /// When `tick` must be called next.
    package var nextDeadline: MonotonicTime? { nextISRDeadline }

    package mutating func tick(now: MonotonicTime) -> [Effect] {
        evaluate(now: now)
    }

    // MARK: Clients

    /// `min.insync.replicas`, capped at the number of replicas.
    package var effectiveMinISR: Int {
        min(configuration.minInSyncReplicas, assignment.replicas.count)
    }

    /// Whether the committed ISR is too small (P16: no acks=all below min ISR).
    package var isBelowMinISR: Bool { assignment.isr.count < effectiveMinISR }

    /// The high watermark; `nil` until it reaches the epoch's start, so that the latest offset never decreases (P19).
    package var latestOffset: Offset? {
        highWatermark >= epochStartOffset ? highWatermark : nil
    }

    // MARK: The high watermark

    /// Advances the high watermark and returns all effects that are due.
    mutating func evaluate(now: MonotonicTime) -> [Effect] {
        var effects = advance(now: now)
        if isBelowMinISR != wasBelowMinISR {
            wasBelowMinISR = isBelowMinISR
            if isBelowMinISR { effects.append(.fellBelowMinISR) }
        }
        if let proposal = nextProposal(now: now) { effects.append(.propose(proposal)) }
        return effects
    }

    private mutating func advance(now: MonotonicTime) -> [Effect] {
        let effects = raiseHighWatermark()
        if !effects.isEmpty { updateProbations(now: now) }
        checkWaitingWrites(now: now)
        return effects
    }

    private mutating func checkWaitingWrites(now: MonotonicTime) {
        waitingWrites.check(
            majorityMatchOffset: pendingWritesEnd > highWatermark ? majorityMatchOffset : nil,
            highWatermark: highWatermark, limit: configuration.maxWriteWait, now: now)
    }

    private mutating func raiseHighWatermark() -> [Effect] {
        // P5: the high watermark stops below min ISR. Replicas that left the ISR then stay complete, so the controller
        // may treat them as eligible leaders (P3).
        guard !isBelowMinISR || breaks(.commitBelowMinISR) else { return [] }
        // P5: the high watermark is the smallest match offset in the maximal ISR, and
        // never decreases. So every replica that can be elected cleanly has all committed
        // records (P1, P2, P3).
        var committed = matchOffset
        for member in maximalISRMembers where member != id && !breaks(.commitAlone) {
            // A follower that has not fetched in this epoch may have none of its records.
            guard let end = followers[member]?.matchOffset else { return [] }
            committed = min(committed, end)
        }
        guard committed > highWatermark else { return [] }
        highWatermark = committed
        return [.advanceHighWatermark(to: committed)]
    }

    func breaks(_ rule: BrokenRule) -> Bool {
        #if DEBUG
            configuration.brokenRule == rule
        #else
            false
        #endif
    }

    /// Traps if the state is inconsistent; the simulator calls it after every step.
    package func checkInvariants() {
        invariant(
            logStartOffset <= highWatermark && highWatermark <= logEndOffset
                && matchOffset <= logEndOffset,
            "start \(logStartOffset), hw \(highWatermark), end \(logEndOffset)")
        invariant(assignment.isr.contains(id), "leader \(id) outside its ISR \(assignment.isr)")
        invariant(
            Set(assignment.isr + assignment.eligibleLeaderReplicas).isSubset(of: maximalISR),
            "\(assignment) is not contained in \(maximalISR)")
        invariant(
            Set(maximalISRMembers) == maximalISR, "\(maximalISRMembers) is not \(maximalISR)")
        invariant(
            followers.count == assignment.replicas.count - 1 && followers[id] == nil,
            "followers of \(assignment)")
    }
}
