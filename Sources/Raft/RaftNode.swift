package import Essentials

/// One replica of the metadata quorum: pull-based Raft (KIP-595) with directory ids (KIP-853) and pre-votes (KIP-996).
///
/// This is a pure state machine: `step` takes an input and the time, and returns effects. The driver must:
/// - Perform the effects in order, with nothing in between.
/// - Complete each append and truncation before the next effect. If one fails, the driver discards this value and
///   creates a new one from the disk.
/// - Make all appended records durable, and report that.
/// - Verify and sync a fetched snapshot before it reports `snapshotInstalled`. From then on the snapshot takes
///   precedence over the log at a restart.
/// - Call `step` once at the start, and again no later than `nextDeadline`.
///
/// R2: no message is sent before the epoch and vote that it depends on are durable. Requests are deferred, and
/// responses are held.
package struct RaftNode: Sendable {
    package let local: ReplicaKey
    package let config: RaftConfig
    /// Pseudo ids of the bootstrap servers.
    let bootstrap: [NodeID]
    /// The voter sets in the snapshot and the log; the newest is in effect.
    package internal(set) var voters: VoterHistory
    package internal(set) var election: ElectionState
    package internal(set) var log: LogState
    package internal(set) var role: Role
    /// The newest snapshot this replica has.
    package internal(set) var snapshot: SnapshotID?
    /// The previous snapshot, which is still served.
    var olderSnapshot: SnapshotID?
    /// The snapshot that is being fetched or verified.
    package internal(set) var download: SnapshotDownload?
    /// The end of the records known to be committed; never decreases while the replica runs.
    package internal(set) var highWatermark: Offset?
    /// The log end that this replica once acknowledged, if its log is now shorter.
    package internal(set) var lostAcknowledgedEnd: EpochEnd?
    /// The durable offset at which the replica has recovered everything that it may have lost.
    var recoveryEnd: Offset?
    /// What other voters reported about their state; see `VoterIntegrity`.
    var integrityReports: [NodeID: IntegrityReport] = [:]
    /// Set after a fatal error.
    package internal(set) var haltReason: HaltReason?

    var effects: [RaftEffect] = []
    private var generator: SeededGenerator
    private var lastRequestID: UInt64 = 0
    /// The sequence numbers of the last requested and the last durable write of the election state.
    private var lastWrite: UInt64 = 0
    private var durableWrite: UInt64 = 0
    /// The last write that changed the epoch or vote; no message is sent before it is durable.
    ///
    /// The leader id need not be durable: it follows from durable votes.
    private var barrier: UInt64 = 0
    /// Responses that wait for a write, in order.
    private var heldResponses: [(barrier: UInt64, effect: RaftEffect)] = []
    private var lastNotifiedLeader: (leader: NodeID?, epoch: LeaderEpoch)
    /// An observer's current timeout for leader discovery and for its first fetch from a leader.
    ///
    /// It starts short, because the queried replica may be paused or name a dead leader, and doubles in case the
    /// network is slow.
    var contactTimeout: Duration
    /// The number of discovery requests since the last successful fetch.
    var discoveryAttempts = 0

    /// Creates a replica from its persistent state.
    ///
    /// - Parameter election: The last persisted state. If its epoch is below the log's, it is stale: the replica starts
    ///   in the log's epoch and cannot vote there.
    /// - Parameter acknowledged: The last recorded log end that was reported as durable. A shorter log has lost
    ///   records.
    /// - Parameter voters: The sets in the newest snapshot and in the log after it.
    /// - Parameter bootstrap: Ids below -1 that represent the bootstrap servers.
    /// - Parameter snapshot: The newest complete, durable snapshot, not below the log start offset. If the log does not
    ///   contain its end, the log is reset to it, which completes an interrupted installation.
    package init(
        local: ReplicaKey, voters: VoterHistory, bootstrap: [NodeID] = [], config: RaftConfig,
        election: ElectionState, log: LogState, acknowledged: EpochEnd? = nil,
        snapshot: SnapshotID? = nil, generator: SeededGenerator, now: MonotonicTime
    ) {
        invariant(log.isValid, "log \(log)")
        self.local = local
        self.bootstrap = bootstrap
        self.config = config
        self.log = log
        self.snapshot = snapshot
        self.voters = voters
        self.generator = generator
        self.election = election
        lastNotifiedLeader = (nil, election.epoch)
        contactTimeout = config.initialContactTimeout
        role = .unattached(Unattached(deadline: now, discovery: .due(now)))
        if let snapshot { resume(from: snapshot) }
        self.voters.truncate(to: self.log.endOffset)
        // R3: the epoch is never below the log's last epoch. The vote there is unknown, so it counts as cast.
        if election.epoch < self.log.lastEpoch {
            self.election = .withUnknownVote(in: self.log.lastEpoch, integrity: election.integrity)
            lastNotifiedLeader.epoch = self.election.epoch
            persistElectionState(isBarrier: true)
        }
        if let acknowledged,
            !self.log.isCovering(endOffset: acknowledged.endOffset, epoch: acknowledged.epoch)
        {
            lostAcknowledgedEnd = acknowledged
        }
        role = initialRole(now)
        if breaks(.leadAfterRestart), case .resigned = role { resumeLeading(now) }
    }

    private mutating func initialRole(_ now: MonotonicTime) -> Role {
        // A single voter can elect itself immediately.
        let delay = isVoter && otherVoters().isEmpty ? .zero : randomElectionTimeout()
        if let leader = election.leader, leader != local.id {
            return .follower(follower(of: leader, now))
        }
        if election.leader == local.id, canCampaign {
            // R6: a restarted leader never resumes its epoch. It may have lost records that others have, so new records
            // must carry a new epoch.
            return .resigned(
                Resigned(deadline: now + delay, preferredSuccessors: [], epochRequests: [:]))
        }
        return .unattached(Unattached(deadline: now + delay, discovery: .due(now)))
    }

    /// The current voter set; `nil` until this replica learns of one.
    package var voterSet: VoterSet? { voters.current }

    /// Whether this replica is in its current voter set.
    package var isVoter: Bool { voterSet?.isVoter(local) ?? false }

    /// Whether this replica may request votes: it is a voter, or its removal may be uncommitted.
    ///
    /// In the second case the others may lack the removal record. This replica rejects their shorter logs, while their
    /// voter set may need its vote, so no leader could be elected. It may therefore lead, elected by the new set alone,
    /// until the change is committed.
    package var canCampaign: Bool {
        // A non-durable replica never votes, even if the set lists it.
        guard config.isDurable else { return false }
        guard !isVoter, let last = voters.entries.last else { return isVoter }
        return last.offset >= highWatermark ?? 0 && voters.previous?.isVoter(local) ?? false
    }

    /// The leader of the current epoch; `nil` if it is unknown or has resigned.
    package var leader: NodeID? {
        switch role {
        case .leader: local.id
        case .follower(let follower): follower.health == .resigned ? nil : follower.leader
        case .resigned, .unattached, .prospective, .candidate: nil
        }
    }

    /// Whether this replica leads, or its leader responds to fetches.
    ///
    /// `leader` alone does not show this: a voter returns to its lost leader between pre-vote rounds.
    package var hasLeaderContact: Bool {
        switch role {
        case .leader: true
        case .follower(let follower): follower.hasLeaderContact
        case .resigned, .unattached, .prospective, .candidate: false
        }
    }

    /// Whether the current epoch and vote are durable, so that messages may be sent.
    var isElectionDurable: Bool { durableWrite >= barrier }

    // MARK: - Stepping

    /// Handles one input and returns the effects to perform, in order; `now` must be monotonic.
    package mutating func step(_ input: RaftInput, now: MonotonicTime) -> [RaftEffect] {
        guard haltReason == nil else { return [] }
        // Deadlines come first: after a long pause, a leader must resign before it handles any input.
        pollDeadlines(now)
        guard haltReason == nil else { return finishStep(now) }
        switch input {
        case .timePassed:
            break
        case .electionStatePersisted(let write):
            electionStatePersisted(write, now)
        case .logDurable(let end, let truncations):
            // A report from before a truncation may cover records that are gone.
            guard truncations == log.truncations else { break }
            log.markDurable(to: end)
            checkRecovery()
            advanceLeaderHighWatermark()
        case .request(let request, let token):
            handle(request, token, now)
        case .response(let response, let id):
            handle(response, to: id, now)
        case .requestFailed(let id):
            requestFailed(id, now)
        case .connectionLost(let peer):
            connectionLost(to: peer, now)
        case .resign:
            if case .leader(let leader) = role { resign(leader, now) }
        case .transfer(let successor, let token):
            transfer(to: successor, token, now)
        case .read(let token):
            read(token, now)
        case .snapshotTaken(let id):
            snapshotTaken(id)
        case .snapshotInstalled(let id, let voters):
            snapshotInstalled(id, voters, now)
        case .snapshotFailed(let id):
            snapshotFailed(id, now)
        }
        return finishStep(now)
    }

    /// Appends a batch of `recordCount` records as leader of `epoch`.
    ///
    /// The batch is committed when the high watermark passes it, and may be lost if the epoch ends first.
    package mutating func propose(
        recordCount: Int, epoch: LeaderEpoch, now: MonotonicTime
    ) throws(ProposeError) -> [RaftEffect] {
        invariant(recordCount > 0, "a batch of \(recordCount) records")
        guard haltReason == nil else { throw .notLeader(nil, epoch: election.epoch) }
        guard case .leader(let leading) = role, election.epoch == epoch else {
            throw .notLeader(leader, epoch: election.epoch)
        }
        // Reject if check-quorum has expired, or during a transfer: more records would keep the successor from catching
        // up.
        guard hasQuorum(leading, now), leading.transfer == nil else {
            throw .notLeader(nil, epoch: election.epoch)
        }
        // R4: a leader only appends. Only a follower truncates, and a leader refuses fetched snapshots.
        let base = log.endOffset
        let span = BatchSpan(
            baseOffset: base, lastOffset: base + Int64(recordCount - 1), epoch: epoch)
        log.append(through: span.lastOffset, epoch: epoch)
        effects.append(.appendProposed(span))
        return finishStep(now)
    }

    mutating func finishStep(_ now: MonotonicTime) -> [RaftEffect] {
        pollDeadlines(now)
        sendDueRequests(now)
        if lastNotifiedLeader != (leader, election.epoch) {
            lastNotifiedLeader = (leader, election.epoch)
            effects.append(.leaderChanged(leader, epoch: election.epoch))
        }
        if haltReason != nil { heldResponses = [] }
        defer { effects = [] }
        return effects
    }

    mutating func halt(_ reason: HaltReason) {
        haltReason = reason
        enter(.unattached(Unattached(deadline: .distantFuture, discovery: .done)))
        effects.append(.halt(reason))
    }

    private mutating func handle(
        _ request: RaftRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        switch request {
        case .vote(let request): handleVote(request, token, now)
        case .beginQuorumEpoch(let request): handleBeginQuorumEpoch(request, token, now)
        case .endQuorumEpoch(let request): handleEndQuorumEpoch(request, token, now)
        case .fetch(let request): handleFetch(request, token, now)
        case .fetchSnapshot(let request): handleFetchSnapshot(request, token, now)
        }
    }

    private mutating func handle(
        _ response: RaftResponse, to id: RequestID, _ now: MonotonicTime
    ) {
        switch response {
        case .vote(let response): handleVoteResponse(response, to: id, now)
        case .fetch(let response): handleFetchResponse(response, to: id, now)
        case .fetchSnapshot(let response): handleFetchSnapshotResponse(response, to: id, now)
        case .beginQuorumEpoch(let response), .endQuorumEpoch(let response):
            handleEpochResponse(response, to: id, now)
        }
    }

    // MARK: - The election state

    /// Emits a write of the election state.
    ///
    /// - Parameter isBarrier: Whether the epoch or vote changed, so that no message may be sent before it is durable.
    mutating func persistElectionState(isBarrier: Bool) {
        lastWrite += 1
        if isBarrier, !breaks(.voteBeforeDurable) { barrier = lastWrite }
        effects.append(.persistElectionState(election, write: lastWrite))
    }

    private mutating func electionStatePersisted(_ write: UInt64, _ now: MonotonicTime) {
        guard write > durableWrite, write <= lastWrite else { return }
        let wasDurable = isElectionDurable
        durableWrite = write
        let released = heldResponses.prefix { $0.barrier <= durableWrite }
        effects += released.map(\.effect)
        heldResponses.removeFirst(released.count)
        guard !wasDurable, isElectionDurable else { return }
        // The round starts only now, because no request could be sent earlier.
        switch role {
        case .prospective(var campaign):
            campaign.deadline = now + randomElectionTimeout()
            role = .prospective(campaign)
        case .candidate(var campaign):
            campaign.deadline = now + randomElectionTimeout()
            role = .candidate(campaign)
        case .resigned, .unattached, .follower, .leader:
            break
        }
    }

    /// Sends a response, or holds it until the epoch and vote are durable (R2).
    mutating func respond(_ token: RequestToken, _ response: RaftResponse) {
        if isElectionDurable {
            effects.append(.respond(token, response))
        } else if heldResponses.count < config.maxHeldResponses {
            heldResponses.append((barrier, .respond(token, response)))
        } else {
            effects.append(.refuse(token))
        }
    }

    mutating func newRequestID() -> RequestID {
        lastRequestID += 1
        return RequestID(rawValue: lastRequestID)
    }

    // MARK: - Randomness

    /// R24: the timeout is randomized, so that split votes do not repeat and a stable majority elects a leader.
    mutating func randomElectionTimeout() -> Duration {
        random(in: config.electionTimeout...(config.electionTimeout * 2))
    }

    /// Adds jitter, so that the followers do not all time out together.
    mutating func randomFetchTimeout() -> Duration {
        random(in: config.fetchTimeout...(config.fetchTimeout + config.electionTimeout / 8))
    }

    mutating func randomBackoff() -> Duration {
        random(in: config.retryBackoff...(config.retryBackoff * 3 / 2))
    }

    mutating func random(in range: ClosedRange<Duration>) -> Duration {
        .nanoseconds(
            Int64.random(
                in: range.lowerBound.nanoseconds...range.upperBound.nanoseconds,
                using: &generator))
    }

    mutating func randomIndex(below count: Int) -> Int {
        Int.random(in: 0..<count, using: &generator)
    }

    // MARK: - Rules that tests break

    func breaks(_ rule: BrokenRule) -> Bool {
        #if DEBUG
            config.brokenRule == rule
        #else
            false
        #endif
    }

    var anyRuleIsBroken: Bool {
        #if DEBUG
            config.brokenRule != nil
        #else
            false
        #endif
    }
}
