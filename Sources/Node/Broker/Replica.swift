import Configuration
import Controller
import Essentials
import Logging
import NIOCore
import Quorum
import Replication
import Storage
import Transactions

/// One partition's replica on this broker: its log, and the core that leads or follows.
///
/// `ReplicaPhase` tells where it is between its creation and its end, and what it has there. What comes from
/// the metadata, from storage threads and from the controller is a `ReplicaEvent`, and passes `handle`. Each
/// leader epoch begins with a new core.
final class Replica: @unchecked Sendable {
    // Sendable: the constants are; all else is touched on `eventLoop` only.

    let id: TopicPartition
    let topic: String
    let eventLoop: any EventLoop
    let shard: ReplicaShard
    let environment: ReplicaEnvironment
    /// The settings when the replica was made.
    let initialSettings: ReplicaSettings
    /// The manager that this replica belongs to; gone only when the broker is.
    weak var manager: ReplicaManager?
    /// As the manager says; set before anything else happens.
    var mayMetadataBeOlder = false

    var phase = ReplicaPhase.opening
    /// What the metadata say of the partition.
    var assignment: PartitionAssignment?
    var settings: ReplicaSettings
    /// The last known high watermark, also while nobody leads.
    var highWatermark: Offset = 0
    /// Clients that wait for the high watermark to rise.
    var readers = WaitingReaders()
    /// Those who follow the partition inside this broker.
    var listeners: [any PartitionListener] = []

    /// Whether the replica's shard calls `tick`; see `wake`.
    var isAwake = false
    /// It waits for a time that is far away; see `ReplicaShard`.
    var isDozing = false
    /// How often in a row the log could not be opened, or its damage not be cut off.
    var failedOpenings = 0
    /// What can't be read, while no other replica could serve in this one's place.
    var badRecords = BadRecords()
    /// Whether a failed read is being retried; see `foundUnreadable`.
    var isRetryingRead = false
    /// What was known of the log when its directory failed; `nil` once the log is in service again.
    var abandonedLog: AbandonedLog?
    /// Whether `flush.policy` has ever let this replica confirm records before they were durable.
    private(set) var hasConfirmedUnsynced = false
    /// How many writes of a connection are being checked on other threads: those that come after them are
    /// checked there too, so that they keep their order.
    var beingChecked: [ObjectIdentifier: Int] = [:]
    /// What waits for the log to take appends without waiting for the disk; `nil` while no thread prepares
    /// that.
    var appendWaiters: [() -> Void]?
    var flushes = LogFlushes()
    var startMoves = StartMoves()
    /// When the controller is to be told next where the log ends; see `offerToLead`.
    var nextOffer = MonotonicTime.zero
    /// What clients do here; `nil` while that is nothing.
    var traffic: TrafficMeter?
    /// What the controller was told last of the replica's load.
    var toldLoad = PartitionLoad.zero
    private var lastCheckpoint: LogCheckpoint?
    /// `nil` until the log has been opened.
    var producerExpiry: ProducerExpiry?
    var refusedBatches = RefusedBatches()
    var activeProducers: ActiveProducers
    /// When idle producers are next evicted; `nil` while there are no producers, and during an outage.
    var producerEviction: ProducerExpiry?
    /// What this replica has added to `StateLimits.knownProducers`.
    var countedProducers = 0

    init(
        id: TopicPartition, topic: String, shard: ReplicaShard, environment: ReplicaEnvironment,
        settings: ReplicaSettings
    ) {
        self.id = id
        self.topic = topic
        self.shard = shard
        self.environment = environment
        self.settings = settings
        initialSettings = settings
        activeProducers = ActiveProducers(environment.limits.activeProducers)
        eventLoop = shard.eventLoop
    }

    var folder: PartitionFolder { PartitionFolder(topic: topic, partition: id.partition) }

    /// `topic-partition`, as its folder is called.
    var name: String { folder.name }

    // MARK: What the phase has

    /// The log and its disk while they are in service.
    var inService: OpenedLog? {
        if case .open(let opened, _) = phase { opened } else { nil }
    }

    /// The log while it is in service.
    var log: Log? { inService?.log }

    /// The log and its disk while the log is open here, in service or not.
    var opened: OpenedLog? {
        switch phase {
        case .open(let opened, _): opened
        case .offline(let outage):
            if case .here(let opened, _) = outage.place { opened } else { nil }
        case .opening, .paused, .closed: nil
        }
    }

    var leader: LeadingReplica? {
        if case .leading(let leader) = phase.role { leader } else { nil }
    }

    var follower: FollowingReplica? {
        if case .following(let follower) = phase.role { follower } else { nil }
    }

    /// Why the replica can't be used; `nil` if it can.
    var offlineReason: String? {
        if case .offline(let outage) = phase { outage.reason } else { nil }
    }

    var isClosed: Bool {
        if case .closed = phase { true } else { false }
    }

    var isAheadOfMetadata: Bool {
        if case .aheadOfMetadata = phase.role { true } else { false }
    }

    // MARK: Into service

    /// A storage thread has brought the log; what was assigned meanwhile takes effect.
    func open(_ opened: OpenedLog, highWatermark: Offset) {
        let wasOffline: Bool
        switch phase {
        case .paused(let role, let before) where !opened.disk.hasFailed:
            return goOn(role, with: opened, assignedBefore: before)
        case .opening, .paused: wasOffline = false
        case .offline: wasOffline = true
        case .open, .closed:
            return invariant(false, "\(name) was given a log while it was \(phase)")
        }
        failedOpenings = 0
        if let failure = opened.disk.directory.health.failure {
            // Whoever took the replicas of this disk out of service did not find this one there.
            return abandon(opened, "\(failure)")
        }
        abandonedLog = nil
        let log = opened.log
        // They may have changed while the log was being opened.
        settings.apply(to: &log.config)
        producerExpiry = ProducerExpiry(
            expiration: environment.producerExpiration, end: log.logEndOffset, now: shard.now)
        flushes.opened(log, now: shard.now)
        self.highWatermark = max(min(highWatermark, log.logEndOffset), log.logStartOffset)
        phase = .open(opened, .idle)
        if wasOffline {
            environment.logger.info(
                "replica online again", metadata: ["partition": "\(name)"])
            environment.reports.report(id, .online)
        } else {
            correctStanding()
        }
        if let assignment { take(assignment) }
    }

    // MARK: Out of service

    /// The log can't be relied on any more.
    func goOffline(_ reason: String) {
        eventLoop.preconditionInEventLoop()
        switch phase {
        case .open(let opened, _) where opened.disk.hasFailed: abandon(opened, reason)
        case .open(let opened, _): leaveService(reason, .here(opened, .none))
        // The log comes back, and then the replica goes on.
        case .opening, .paused: leaveService(reason, .away(.none))
        case .offline, .closed: break
        }
    }

    /// The log could not be opened.
    func failedToOpen(_ reason: String) {
        guard case .offline(var outage) = phase else {
            return leaveService(reason, .unopened(.none))
        }
        outage.place = .unopened(outage.damage)
        phase = .offline(outage)
    }

    /// Takes the replica, and it alone, out of service, and has the controller told.
    func leaveService(_ reason: String, _ place: ReplicaOutage.Place) {
        eventLoop.preconditionInEventLoop()
        let role = phase.role
        phase = .offline(ReplicaOutage(reason: reason, place: place))
        environment.logger.error(
            "replica offline: its log can't be used",
            metadata: ["partition": "\(name)", "reason": "\(reason)"])
        end(role)
        reportOutage()
    }

    private func reportOutage() {
        guard case .offline(let outage) = phase else { return }
        environment.reports.report(id, outage.isDamaged ? .damaged : .offline)
    }

    /// Ends all service.
    func close(isRemoved: Bool) -> ClosedReplica {
        eventLoop.preconditionInEventLoop()
        let role = phase.role
        let rest: ClosedReplica
        environment.unreadableLogs.set(nil, for: name)
        switch phase {
        case .closed(let wasRemoved):
            phase = .closed(isRemoved: wasRemoved || isRemoved)
            return .nothing
        case .opening, .paused:
            rest = .nothing
        case .open(let opened, _):
            rest = .log(opened)
        case .offline(let outage):
            endRepairQuestion()
            rest =
                switch outage.place {
                case .here(let opened, _): .log(opened)
                case .damaged(let damaged, _, _): .log(damaged.opened)
                case .unopened: .unopened
                case .away: .nothing
                }
        }
        phase = .closed(isRemoved: isRemoved)
        end(role)
        activeProducers.removeAll()
        countProducers()
        shard.remove(self)
        if isRemoved {
            for listener in listeners { listener.removed() }
        }
        listeners = []
        return rest
    }

    // MARK: Metadata

    /// The metadata log's newest word on this partition.
    func assign(_ newAssignment: PartitionAssignment, settings: ReplicaSettings) {
        guard !isClosed else { return }
        let countsDurableNow =
            settings.flushPolicy == .commit && self.settings.flushPolicy != .commit
        if settings.flushPolicy == .interval, self.settings.flushPolicy != .interval {
            flushes.lastInterval = shard.now
        }
        if settings.flushPolicy != .commit { hasConfirmedUnsynced = true }
        self.settings = settings
        let old = assignment
        assignment = newAssignment
        // Producers may have been retrying at a leader that was gone.
        if old?.leader != newAssignment.leader { producerEviction = nil }
        switch phase {
        case .open(let opened, let role):
            settings.apply(to: &opened.log.config)
            correctStanding()
            if old?.leaderEpoch != newAssignment.leaderEpoch || old?.leader != newAssignment.leader
            {
                take(newAssignment)
            } else {
                switch role {
                case .idle, .aheadOfMetadata: break
                case .leading:
                    standingChanged()
                    apply(newAssignment)
                case .following: tellWhetherCopying()
                }
                if countsDurableNow { countDurableEnd() }
            }
        case .offline:
            offlineAndAssigned(newAssignment)
        case .opening, .paused, .closed:
            break
        }
        reconsiderDamage()
    }

    /// A controller that knows less than was reported, as after a change of controllers it may, is told
    /// again.
    private func offlineAndAssigned(_ assignment: PartitionAssignment) {
        guard case .offline(let outage) = phase else { return }
        let local = environment.nodeID
        let isElsewhere = assignment.leader != nil && assignment.leader != local
        if assignment.leader == local || assignment.isr.contains(local)
            || (outage.isDamaged && isElsewhere
                && assignment.eligibleLeaderReplicas.contains(local))
            || !assignment.offlineReplicas.contains(local)
        {
            reportOutage()
        }
        repairIfPossible()
    }

    /// Brokers or settings changed.
    func standingChanged() {
        guard leader != nil else { return }
        let configuration = leaderConfiguration
        withLeader {
            $0.update(brokers: shard.brokers, configuration: configuration, now: shard.now)
        }
    }

    // MARK: Roles

    /// Leaves one leader epoch and begins the next.
    func take(_ assignment: PartitionAssignment) {
        guard case .open(let present, let role) = phase else { return }
        phase = .open(present, .idle)
        end(role)
        // Somebody who waited for something in the old epoch may have found the log damaged.
        guard case .open(let opened, .idle) = phase else { return }
        let log = opened.log
        guard log.latestEpoch <= assignment.leaderEpoch else {
            // What a leader noted of its epoch is true; what only a batch's header says may have rotted.
            if log.unconfirmedEpoch == log.latestEpoch, !mayMetadataBeOlder {
                return foundUnknownEpoch(after: assignment.leaderEpoch)
            }
            phase = .open(opened, .aheadOfMetadata)
            var wasAhead = false
            if case .aheadOfMetadata = role { wasAhead = true }
            return metadataAreOlder(than: log, assignment, isNews: !wasAhead)
        }
        if case .aheadOfMetadata = role { correctStanding() }
        if case .leading = role, assignment.leader != environment.nodeID { forgetTraffic() }
        if assignment.leader == environment.nodeID {
            lead(assignment, opened)
        } else if let leader = assignment.leader {
            follow(leader, assignment, opened)
        }
    }

    /// The metadata have lost what the log knows of, as when the controllers were restored from a backup.
    ///
    /// Who had all that was committed is not known any more, so nobody may cut anything off here: the
    /// replica waits for a leader epoch that is later than its log's, which `millrace topic restore` makes.
    private func metadataAreOlder(
        than log: Log, _ assignment: PartitionAssignment, isNews: Bool
    ) {
        environment.reports.report(id, .offline, logEpoch: log.latestEpoch)
        guard isNews else { return }
        environment.logger.critical(
            """
            the metadata are older than the log, and who has its newest records is not known: the replica \
            is not used until `millrace topic restore \(topic)` has found the best log
            """,
            metadata: [
                "partition": "\(name)", "logEpoch": "\(log.latestEpoch)",
                "metadataEpoch": "\(assignment.leaderEpoch)",
            ])
    }

    private func lead(_ assignment: PartitionAssignment, _ opened: OpenedLog) {
        let log = opened.log
        let core = PartitionLeader(
            id: environment.nodeID, assignment: assignment, configuration: leaderConfiguration,
            brokers: shard.brokers, logStartOffset: log.logStartOffset,
            logEndOffset: log.logEndOffset, durableEnd: log.durableOffset,
            highWatermark: highWatermark, now: shard.now)
        log.assignEpoch(assignment.leaderEpoch, startOffset: log.logEndOffset)
        let leader = LeadingReplica(core)
        phase = .open(opened, .leading(leader))
        shard.began(
            ReplicaShard.Leadership(
                partition: name, epoch: assignment.leaderEpoch, logEndOffset: log.logEndOffset),
            environment.logger)
        feedListeners()
        withLeader { $0.start(now: shard.now) }
        if log.durableOffset < log.logEndOffset { flushSoon() }
    }

    private func follow(
        _ leader: NodeID, _ assignment: PartitionAssignment, _ opened: OpenedLog
    ) {
        let log = opened.log
        // The leader would answer only that it does not have them.
        log.forgetEmptyEpochs()
        let core = PartitionFollower(
            leader: leader, leaderEpoch: assignment.leaderEpoch,
            logStartOffset: log.logStartOffset, logEndOffset: log.logEndOffset,
            durableEnd: log.durableOffset, lastEpoch: log.latestEpoch,
            highWatermark: highWatermark)
        phase = .open(opened, .following(FollowingReplica(core)))
        // Whoever leads says so; here there would be a line for each of thousands after every start.
        environment.logger.debug(
            "following",
            metadata: [
                "partition": "\(name)", "leader": "\(leader)",
                "epoch": "\(assignment.leaderEpoch)", "logEndOffset": "\(log.logEndOffset)",
            ])
        environment.fetchers.follow(
            self, leader: leader, position: core.position,
            isCopying: assignment.isCopying(environment.nodeID))
        if log.durableOffset < log.logEndOffset { tellDurableEnd() }
    }

    /// Ends a role that the replica has left already; whoever waits for something in it hears so.
    private func end(_ role: ReplicaRole) {
        switch role {
        case .idle, .aheadOfMetadata: break
        case .leading(let leader): end(leader)
        case .following(let follower):
            highWatermark = follower.highWatermark
            environment.fetchers.unfollow(
                id, leader: follower.leader, leaderEpoch: follower.leaderEpoch)
            wakeReaders(below: nil)
        }
        for waiter in flushes.takeWaiters() { waiter() }
    }

    private func end(_ leader: LeadingReplica) {
        highWatermark = leader.highWatermark
        for feed in leader.feeds { feed.end() }
        failWrites(of: leader, leaderLost(), alsoAwaitingDisk: true)
        wakeReaders(below: nil)
        for follower in Array(leader.followerReads.keys) { forgetRead(for: follower, of: leader) }
        leader.endFollowers()
        let deletions = leader.deletions
        leader.deletions = []
        for deletion in deletions { deletion.completion(.failure(unavailable())) }
    }

    /// What is to be noted of the log, if it has changed since the last time.
    func takeCheckpoint() -> LogCheckpoint? {
        // Producers are expired here because this is also called for replicas where nothing happens.
        expireProducers(now: shard.now)
        let checkpoint = log?.checkpoint(highWatermark: highWatermark)
        guard checkpoint != lastCheckpoint else { return nil }
        lastCheckpoint = checkpoint
        return checkpoint
    }

    private var leaderConfiguration: PartitionLeader.Configuration {
        var configuration = PartitionLeader.Configuration(
            minInSyncReplicas: settings.minInSyncReplicas,
            maxReplicaLag: shard.maxReplicaLag, maxWriteWait: shard.maxWriteWait,
            countsDurableOnly: settings.flushPolicy == .commit)
        #if DEBUG
            configuration.brokenRule = PlantedBug.rule()
        #endif
        return configuration
    }

    /// Tells the leader's core what the metadata say in the same leader epoch.
    func apply(_ assignment: PartitionAssignment) {
        withLeader { $0.apply(assignment, now: shard.now) }
        leader?.askForgottenFollowers()
    }

    // MARK: Effects

    /// Steps the leader's core and carries out what follows.
    func withLeader(_ step: (inout PartitionLeader) -> [PartitionLeader.Effect]) {
        guard let leader else { return }
        for effect in leader.step(step) {
            switch effect {
            case .advanceHighWatermark(let end):
                highWatermark = end
                leader.confirmWrites(below: end)
                wakeReaders(below: end)
                for feed in leader.feeds { feed.wake() }
                leader.tellHighWatermark()
            case .fellBelowMinISR:
                failWrites(
                    of: leader,
                    Failure(
                        .notEnoughReplicasAfterAppend,
                        "the records are appended to \(name), but its in-sync replicas fell below"
                            + " min.insync.replicas; whether they remain is unknown"),
                    alsoAwaitingDisk: false)
            case .propose(let proposal):
                environment.proposals.send(proposal, of: self)
                // Clients wait by now for a replica that was only copying.
                leader.wakeFollowers()
            }
        }
        wake()
    }

    /// What the controller, or the way to it, made of a proposal.
    func proposalSettled(
        attempt: UInt64, leaderEpoch: LeaderEpoch, _ outcome: ISRProposalOutcome
    ) {
        eventLoop.preconditionInEventLoop()
        // An earlier epoch's attempt: nothing of it counts any more.
        guard leader?.leaderEpoch == leaderEpoch else { return }
        withLeader { $0.proposalSettled(attempt: attempt, outcome, now: shard.now) }
    }
}
