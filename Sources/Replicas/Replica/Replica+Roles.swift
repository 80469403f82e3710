import Configuration
import Controller
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Starting, resuming and ending a role; each leader epoch gets a new core.
extension Replica {
    /// Ends the current role and starts the one that `assignment` gives this broker.
    func assumeRole(_ assignment: PartitionAssignment) {
        guard case .open(_, let role) = phase else { return }
        setRole(.idle)
        end(role)
        // A callback of the old role may have found the log corrupt.
        guard case .open(let opened, .idle) = phase else { return }
        let log = opened.log
        guard log.latestEpoch <= assignment.leaderEpoch else {
            // A checkpointed epoch is reliable; one that is only in a batch header may be bit rot.
            // The manager sets its flag before it creates any replica, so this loop may read it.
            if log.unconfirmedEpoch == log.latestEpoch, manager?.mayMetadataBeOlder != true {
                return repair.foundUnknownEpoch(after: assignment.leaderEpoch)
            }
            return waitForLaterEpoch(than: log, assignment, previousRole: role)
        }
        if case .aheadOfMetadata = role { reportStateIfChanged() }
        if case .leading = role, assignment.leader != environment.nodeID { traffic.reset() }
        if assignment.leader == environment.nodeID {
            lead(assignment, log)
        } else if let leader = assignment.leader {
            follow(leader, assignment, log)
        }
    }

    /// Handles metadata that is older than the log, as after the controllers were restored from a backup.
    ///
    /// It is unknown which replicas have all committed records, so nothing may be truncated. The replica waits for a
    /// leader epoch later than its log's, which `millrace topic restore` creates.
    private func waitForLaterEpoch(
        than log: Log, _ assignment: PartitionAssignment, previousRole: ReplicaRole
    ) {
        setRole(.aheadOfMetadata)
        environment.reporter.report(id, .offline, logEpoch: log.latestEpoch)
        if case .aheadOfMetadata = previousRole { return }
        environment.logger.critical(
            """
            the metadata is older than the log, so the replica with the newest records is unknown; this \
            replica stays offline until `millrace topic restore \(topic)` has chosen the best log
            """,
            metadata: [
                "partition": "\(name)", "logEpoch": "\(log.latestEpoch)",
                "metadataEpoch": "\(assignment.leaderEpoch)",
            ])
    }

    private func lead(_ assignment: PartitionAssignment, _ log: Log) {
        let core = PartitionLeader(
            id: environment.nodeID, assignment: assignment, configuration: leaderConfiguration,
            brokers: shard.brokers, logStartOffset: log.logStartOffset,
            logEndOffset: log.logEndOffset, durableEnd: log.durableOffset,
            highWatermark: highWatermark, now: shard.now)
        log.assignEpoch(assignment.leaderEpoch, startOffset: log.logEndOffset)
        setRole(.leading(LeadingReplica(core)))
        shard.logLeadership(
            ReplicaShard.Leadership(
                partition: name, epoch: assignment.leaderEpoch, logEndOffset: log.logEndOffset),
            environment.logger)
        startFeeds()
        withLeader { $0.start(now: shard.now) }
        if log.durableOffset < log.logEndOffset { flusher.schedule() }
    }

    private func follow(_ leader: NodeID, _ assignment: PartitionAssignment, _ log: Log) {
        // The leader would only respond that it does not have these epochs.
        log.forgetEmptyEpochs()
        let core = PartitionFollower(
            leader: leader, leaderEpoch: assignment.leaderEpoch,
            logStartOffset: log.logStartOffset, logEndOffset: log.logEndOffset,
            durableEnd: log.durableOffset, lastEpoch: log.latestEpoch,
            highWatermark: highWatermark)
        setRole(.following(FollowingReplica(core)))
        // Debug level, or each start would log thousands of lines; the leader logs the new epoch.
        environment.logger.debug(
            "following",
            metadata: [
                "partition": "\(name)", "leader": "\(leader)",
                "epoch": "\(assignment.leaderEpoch)", "logEndOffset": "\(log.logEndOffset)",
            ])
        environment.fetchers.follow(
            self, leader: leader, position: core.position,
            isCopying: assignment.isCopying(environment.nodeID))
        if log.durableOffset < log.logEndOffset { flushAndReport() }
    }

    /// Continues `role` after a pause, unless the leader or its epoch has changed meanwhile.
    func resume(_ role: ReplicaRole, with log: Log, assignedBefore before: PartitionAssignment?) {
        settings.apply(to: &log.config)
        let durableEnd = log.durableOffset
        guard let assignment else { return }
        guard let before, before.leaderEpoch == assignment.leaderEpoch,
            before.leader == assignment.leader
        else { return assumeRole(assignment) }
        switch role {
        case .idle, .aheadOfMetadata:
            break
        case .leading(let leader):
            log.assignEpoch(assignment.leaderEpoch, startOffset: log.logEndOffset)
            updateLeaderCore()
            if assignment != before { apply(assignment) }
            madeDurable(to: durableEnd)
            for feed in leader.listenerFeeds { feed.wake() }
            startFeeds()
        case .following:
            madeDurable(to: durableEnd)
            reportFetchPosition()
            updateFetcherThrottling()
        }
        flusher.releaseWaiters(upTo: durableEnd)
        leader?.wakeFollowers()
        // P20: a follower's log may have been truncated below the positions of its readers.
        if leader == nil { wakeReaders(below: nil) }
    }

    /// Completes everything that waits on a role that the replica has already left.
    func end(_ role: ReplicaRole) {
        switch role {
        case .idle, .aheadOfMetadata: break
        case .leading(let leader):
            for feed in leader.listenerFeeds { feed.end() }
            // P16: these writes are appended, so their outcome is unknown.
            failWrites(of: leader, leaderLost(), alsoAwaitingDisk: true)
            wakeReaders(below: nil)
            for follower in Array(leader.followerReads.keys) {
                discardRead(for: follower, of: leader)
            }
            leader.endFollowers()
            retention.failDeletions(of: leader)
        case .following(let follower):
            environment.fetchers.unfollow(
                id, leader: follower.leader, leaderEpoch: follower.leaderEpoch)
            wakeReaders(below: nil)
        }
        flusher.releaseWaiters()
    }

    // MARK: Durability

    /// Informs the role that the log is durable below `end`; P5: this may advance the high watermark.
    func madeDurable(to end: Offset) {
        switch phase.role {
        case .idle, .aheadOfMetadata:
            break
        case .leading(let leader):
            withLeader { $0.madeDurable(to: end, now: shard.now) }
            leader.confirmWrites(below: leader.highWatermark)
        case .following(let follower):
            follower.core.madeDurable(to: end)
        }
    }

    /// Makes the log durable and, on a follower, then reports its position to the leader.
    ///
    /// On an idle partition no fetch response would trigger that report, and the leader would not commit.
    func flushAndReport() {
        guard let log else { return }
        guard log.durableOffset < log.logEndOffset else { return reportFetchPosition() }
        if let epoch = follower?.leaderEpoch {
            // Unowned is safe: only this replica stores and calls the closure.
            flusher.whenDurable(to: log.logEndOffset) { [unowned self] in
                if follower?.leaderEpoch == epoch { reportFetchPosition() }
            }
        }
        flusher.schedule()
    }

    /// Sends a follower's current position to the leader; does nothing in other roles.
    func reportFetchPosition() {
        guard let follower else { return }
        environment.fetchers.reportPosition(id, leader: follower.leader, to: follower.position)
    }

    // MARK: The leader's core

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

    /// Passes changed broker states or settings to the leader's core.
    func updateLeaderCore() {
        guard leader != nil else { return }
        let configuration = leaderConfiguration
        withLeader {
            $0.update(brokers: shard.brokers, configuration: configuration, now: shard.now)
        }
    }

    /// Passes an assignment of the same leader epoch to the leader's core.
    func apply(_ assignment: PartitionAssignment) {
        withLeader { $0.apply(assignment, now: shard.now) }
        leader?.requestMissingProgress()
    }

    /// Steps the leader's core and performs the effects.
    func withLeader(_ step: (inout PartitionLeader) -> [PartitionLeader.Effect]) {
        guard let leader else { return }
        for effect in leader.step(step) {
            switch effect {
            case .advanceHighWatermark(let end):
                // P15: acks=all writes are acknowledged only below the high watermark.
                leader.confirmWrites(below: end)
                wakeReaders(below: end)
                for feed in leader.listenerFeeds { feed.wake() }
                leader.notifyHighWatermark()
            case .fellBelowMinISR:
                failWrites(
                    of: leader,
                    Failure(
                        .notEnoughReplicasAfterAppend,
                        "the records were appended to \(name), but its in-sync replicas fell below"
                            + " min.insync.replicas; the outcome of the write is unknown"),
                    alsoAwaitingDisk: false)
            case .propose(let proposal):
                environment.alterPartitionManager.send(proposal, of: self)
                // P22: writes may now wait for a replica that was throttled until now.
                leader.wakeFollowers()
            }
        }
        timer.arm()
    }

    /// Passes the outcome of a proposed ISR change to the leader's core.
    func proposalCompleted(attempt: UInt64, leaderEpoch: LeaderEpoch, _ outcome: ISRProposalOutcome)
    {
        eventLoop.preconditionInEventLoop()
        // An expected race: the proposal was made in an earlier leader epoch.
        guard leader?.leaderEpoch == leaderEpoch else { return }
        withLeader { $0.proposalCompleted(attempt: attempt, outcome, now: shard.now) }
    }
}
