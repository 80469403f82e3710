import Configuration
import Controller
package import Essentials
import Logging
package import NIOCore
import Replication
package import Storage

/// One partition's replica on this broker: its log, and the core that leads or follows.
///
/// Every change of `phase` is in this file; metadata, storage threads and the controller cause them through `handle`.
/// State for one leader epoch is in `LeadingReplica` or `FollowingReplica`, all other state in a `ReplicaComponent`.
package final class Replica: @unchecked Sendable {
    // Sendable: the constants are, and `manager` is never reassigned; the rest is used on `eventLoop` only.

    package let id: TopicPartition
    package let topic: String
    package let eventLoop: any EventLoop
    package let shard: ReplicaShard
    package let environment: ReplicaEnvironment
    /// The settings when the replica was created; unlike `settings`, readable from any thread.
    let initialSettings: ReplicaSettings
    /// The owner of this replica; `nil` only after the broker has shut down.
    private(set) weak var manager: ReplicaManager?

    private(set) var phase = ReplicaPhase.opening
    /// The partition's state in the latest metadata.
    private(set) var assignment: PartitionAssignment?
    package private(set) var settings: ReplicaSettings
    /// The coordinators in this broker that consume the partition.
    private(set) var listeners: [any PartitionListener] = []
    /// The high watermark while the replica neither leads nor follows.
    private var savedHighWatermark: Offset = 0
    private var lastCheckpoint: LogCheckpoint?

    // The state of the components, which is opaque outside their files.
    var readers = WaitingReaders()
    var appendState = AppendQueue.State()
    var flushState = ReplicaFlusher.State()
    var retentionState = LogRetention.State()
    var repairState = LogRepairer.State()
    var reopenState = LogReopener.State()
    var producerState: ProducerTracker.State
    var trafficState = ReplicaTraffic.State()
    var timerState = ReplicaTimer.State()

    init(
        id: TopicPartition, topic: String, shard: ReplicaShard, manager: ReplicaManager,
        settings: ReplicaSettings
    ) {
        self.id = id
        self.topic = topic
        self.shard = shard
        self.manager = manager
        self.settings = settings
        initialSettings = settings
        environment = manager.environment
        eventLoop = shard.eventLoop
        producerState = ProducerTracker.State(limits: manager.environment.limits)
    }

    package var folder: PartitionFolder { PartitionFolder(topic: topic, partition: id.partition) }

    /// `topic-partition`, which is also the name of its folder.
    package var name: String { folder.name }

    // MARK: High watermark

    /// The end of what this replica knows to be committed; it reads the core, so do not use it inside a step.
    package var highWatermark: Offset {
        switch phase.role {
        case .leading(let leader): leader.highWatermark
        case .following(let follower): follower.highWatermark
        case .idle, .aheadOfMetadata: savedHighWatermark
        }
    }

    /// Sets the high watermark that came with a log; a leader or follower keeps its own.
    func restore(highWatermark: Offset) {
        savedHighWatermark = highWatermark
    }

    /// Applies a new log start offset, which P18 keeps at or below the high watermark.
    func logStartAdvanced(to start: Offset) {
        savedHighWatermark = max(savedHighWatermark, start)
        leader?.logStartMoved(to: start)
        follower?.core.logStartMoved(to: start)
    }

    /// Returns the log's checkpoint if it has changed since the last call.
    func takeCheckpoint() -> LogCheckpoint? {
        // Producers are expired here because this is also called for idle replicas.
        producers.expire(now: shard.now)
        let checkpoint = log?.checkpoint(highWatermark: highWatermark)
        guard checkpoint != lastCheckpoint else { return nil }
        lastCheckpoint = checkpoint
        return checkpoint
    }

    // MARK: Entering service

    private func enter(_ next: ReplicaPhase) {
        // The high watermark outlives the role that may end here.
        savedHighWatermark = highWatermark
        phase = next
    }

    /// Replaces the role of a replica whose log is in service; the caller ends the previous role.
    func setRole(_ role: ReplicaRole) {
        guard let inService else {
            return invariant(false, "\(name) was given a role while it was \(phase)")
        }
        enter(.open(inService, role))
    }

    /// Accepts a log from a storage thread, and applies the latest assignment.
    func open(_ opened: OpenedLog, highWatermark: Offset) {
        let log = opened.log
        let wasOffline: Bool
        switch phase {
        case .paused(let role, let before) where !opened.disk.hasFailed:
            if let end = role.logEndOffset, end != log.logEndOffset {
                // The disk did not return what was written to it.
                let corrupt = CorruptLog(opened: opened, offset: min(end, log.logEndOffset))
                return repair.receive(corrupt, highWatermark: self.highWatermark)
            }
            enter(.open(opened, role))
            return resume(role, with: log, assignedBefore: before)
        case .opening, .paused: wasOffline = false
        case .offline: wasOffline = true
        case .open, .closed:
            return invariant(false, "\(name) was given a log while it was \(phase)")
        }
        if let failure = opened.disk.directory.health.failure {
            // The directory failed while a storage thread had the log, so this replica missed that event.
            reopener.resetBackoff()
            return reopener.abandon(opened, "\(failure)")
        }
        reopener.logEnteredService()
        // The settings may have changed while the log was being opened.
        settings.apply(to: &log.config)
        producers.logOpened(log)
        flusher.logOpened(log)
        enter(.open(opened, .idle))
        savedHighWatermark = max(min(highWatermark, log.logEndOffset), log.logStartOffset)
        if wasOffline {
            environment.logger.info("replica online again", metadata: ["partition": "\(name)"])
            environment.reporter.report(id, .online)
        } else {
            reportStateIfChanged()
        }
        if let assignment { assumeRole(assignment) }
    }

    // MARK: Leaving service

    enum Pause: Sendable {
        case paused(OpenedLog, highWatermark: Offset)
        /// Another operation is using the log; try again soon.
        case busy
        /// No log is in service.
        case unavailable
    }

    /// Lends the log to a storage thread, which returns it, or a copy, through `ReplicaManager.returnLog`.
    ///
    /// The replica keeps its role. New writes and fetches get retriable errors, and waiting ones keep waiting.
    func pause() -> Pause {
        eventLoop.preconditionInEventLoop()
        switch phase {
        case .paused:
            return .busy
        case .opening, .offline, .closed:
            return .unavailable
        case .open(let opened, let role):
            guard !retention.isBusy else { return .busy }
            guard let manager, manager.pendingOperations.begin() else { return .unavailable }
            enter(.paused(role, assignedBefore: assignment))
            return .paused(opened, highWatermark: highWatermark)
        }
    }

    /// Stops using a log that is no longer reliable.
    func goOffline(_ reason: String) {
        eventLoop.preconditionInEventLoop()
        switch phase {
        case .open(let opened, _) where opened.disk.hasFailed: reopener.abandon(opened, reason)
        case .open(let opened, _): leaveService(reason, .held(opened, .none))
        // The replica recovers when the storage thread returns the log.
        case .opening, .paused: leaveService(reason, .onStorageThread(.none))
        case .offline, .closed: break
        }
    }

    func failedToOpen(_ reason: String) {
        guard let outage else { return leaveService(reason, .unopened(.none)) }
        updateOutage(.unopened(outage.corruption))
    }

    /// Takes this replica out of service and reports that to the controller.
    func leaveService(_ reason: String, _ location: ReplicaOutage.Location) {
        eventLoop.preconditionInEventLoop()
        let role = phase.role
        enter(.offline(ReplicaOutage(reason: reason, location: location)))
        environment.logger.error(
            "replica offline: its log is unusable",
            metadata: ["partition": "\(name)", "reason": "\(reason)"])
        end(role)
        reportOutage()
    }

    /// Records where the log of an offline replica is now.
    func updateOutage(_ location: ReplicaOutage.Location) {
        guard let outage else { return }
        enter(.offline(ReplicaOutage(reason: outage.reason, location: location)))
    }

    private func reportOutage() {
        guard let outage else { return }
        environment.reporter.report(id, outage.isCorrupt ? .corrupt : .offline)
    }

    /// Ends all service, and returns what the caller must close or delete.
    func close(isRemoved: Bool) -> ClosedReplica {
        eventLoop.preconditionInEventLoop()
        let role = phase.role
        let rest: ClosedReplica
        environment.unreadableLogs.set(nil, for: name)
        switch phase {
        case .closed(let wasRemoved):
            enter(.closed(isRemoved: wasRemoved || isRemoved))
            return .nothing
        case .opening, .paused:
            rest = .nothing
        case .open(let opened, _):
            rest = .log(opened)
        case .offline(let outage):
            repair.cancelProbe()
            rest =
                switch outage.location {
                case .held(let opened, _): .log(opened)
                case .corrupt(let corrupt, _, _): .log(corrupt.opened)
                case .unopened: .unopened
                case .onStorageThread: .nothing
                }
        }
        enter(.closed(isRemoved: isRemoved))
        end(role)
        producers.close()
        shard.remove(self)
        if isRemoved {
            for listener in listeners { listener.removed() }
        }
        listeners = []
        return rest
    }

    // MARK: Metadata

    /// Applies the latest metadata of the partition and its topic.
    func assign(_ newAssignment: PartitionAssignment, settings: ReplicaSettings) {
        guard !isClosed else { return }
        let startsRequiringFlush =
            settings.flushPolicy == .commit && self.settings.flushPolicy != .commit
        flusher.willApply(settings)
        self.settings = settings
        let old = assignment
        assignment = newAssignment
        if let old, newAssignment.leader == environment.nodeID {
            shard.replicationCounts.recordISRChange(from: old.isr, to: newAssignment.isr)
        }
        if old?.leader != newAssignment.leader { producers.leaderChanged() }
        switch phase {
        case .open(let opened, let role):
            settings.apply(to: &opened.log.config)
            reportStateIfChanged()
            if old?.leaderEpoch != newAssignment.leaderEpoch || old?.leader != newAssignment.leader
            {
                assumeRole(newAssignment)
            } else {
                switch role {
                case .idle, .aheadOfMetadata: break
                case .leading:
                    updateLeaderCore()
                    apply(newAssignment)
                case .following: updateFetcherThrottling()
                }
                if startsRequiringFlush { flushAndReport() }
            }
        case .offline(let outage):
            // The controller may have missed the report, for example during a controller failover.
            let local = environment.nodeID
            if newAssignment.leader == local || newAssignment.isr.contains(local)
                || (outage.isCorrupt && newAssignment.leader != nil
                    && newAssignment.eligibleLeaderReplicas.contains(local))
                || !newAssignment.offlineReplicas.contains(local)
            {
                reportOutage()
            }
            repair.advance()
        case .opening, .paused, .closed:
            break
        }
        repair.assignmentChanged()
    }

    /// Subscribes `listener` to this partition; it starts at once if this broker leads.
    func add(_ listener: any PartitionListener) {
        eventLoop.preconditionInEventLoop()
        if case .closed(let isRemoved) = phase {
            // A broker that is only shutting down keeps its partitions.
            if isRemoved { listener.removed() }
            return
        }
        listeners.append(listener)
        startFeeds()
    }
}
