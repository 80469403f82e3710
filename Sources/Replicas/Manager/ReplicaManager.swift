import Configuration
package import Essentials
import HashTreeCollections
package import Logging
package import Metadata
package import NIOCore
import NodeCore
import Replication
package import Storage
import Synchronization

/// Creates, updates and removes this broker's replicas as the metadata changes, and looks them up for services.
///
/// Lookups are thread-safe; everything else runs on the control loop. An assigned replica exists immediately, and
/// serves once its log is open.
package final class ReplicaManager: @unchecked Sendable {
    // Sendable: mutable state is confined to `controlLoop`, or guarded by `index`.

    package let options: Options
    package let controlLoop: any EventLoop
    package let shards: [ReplicaShard]
    package let disks: ReplicaDisks
    let pools: BrokerPools
    package let environment: ReplicaEnvironment
    package let cleaner: LogCleaner
    let scrubber: LogScrubber
    let logger: Logger
    private let brokerEpochBox: BrokerEpochBox

    private struct Index {
        var byID: [TopicPartition: Replica] = [:]
        var byName: [String: [Int32: Replica]] = [:]
    }

    // Locked, because every connection's event loop looks up replicas.
    private let index: IndexBox

    // Control loop only.
    /// The metadata that decides whether unused logs are deleted.
    private var dispositions: LogDispositions
    /// Whether the metadata may be older than in this broker's previous run; see `LogDispositions`.
    private(set) var mayMetadataBeOlder = false
    /// Called once when `isReady` becomes true.
    package var onReady: (() -> Void)?
    var startup = Startup.new
    /// The partitions whose logs must open before the broker serves; see `PartitionAssignment.isRequiredAtStartup`.
    var pendingRequiredLogs: Set<TopicPartition> = []
    /// The partitions that were assigned here at registration; see `LogAbsence`.
    var assignedAtRegistration: Set<TopicPartition> = []
    var wasReady = false
    private var settings: BrokerSettings
    /// The partition that occupies each folder, until the folder is deleted.
    var folders: [PartitionFolder: TopicPartition] = [:]
    /// The replicas that wait for the removal of a deleted topic's folder with the same name.
    var waitingForFolder: [PartitionFolder: Replica] = [:]
    /// The factories of partition listeners, by topic.
    private var listenerFactories: [String: [MakePartitionListener]] = [:]
    var checkpointTimer: RepeatedTask?
    var retentionTimer: RepeatedTask?
    var freeSpaceTimer: RepeatedTask?
    var throttleTimer: RepeatedTask?
    var isCheckingFreeSpace = false
    var isStopping = false
    let pendingOperations = PendingLogOperations()
    let openQueue = LogOpenQueue()
    package let moves = ReplicaMoves()
    let recoveryProgress: RecoveryProgress

    private final class IndexBox: Sendable {
        let value = Mutex(Index())
    }

    /// The broker epoch, which fetches and proposals carry; set with each registration.
    private final class BrokerEpochBox: Sendable {
        let value = Mutex(BrokerEpoch.none)
        /// Whether the registration response reported lost log directories.
        let hasLostDirectories = Mutex(false)
    }

    /// Opens the log directories.
    ///
    /// - Throws: `LogError` if a directory belongs to another node, is locked, or is unusable.
    package init(
        options: Options, fileSystem: any FileSystem = .local, eventLoops: [any EventLoop],
        controlLoop: any EventLoop, connectToLeader: @escaping ConnectToLeader,
        alterPartition: @escaping AlterPartitionManager.Send,
        reportReplicas: @escaping ReplicaReporter.Send, logger: Logger
    ) throws(LogError) {
        invariant(!eventLoops.isEmpty, "a broker needs a data event loop")
        let brokerEpoch = BrokerEpochBox()
        let index = IndexBox()
        self.options = options
        self.controlLoop = controlLoop
        self.logger = logger
        self.index = index
        settings = BrokerSettings(image: MetadataImage(), node: options.node)
        dispositions = LogDispositions(broker: options.nodeID)
        brokerEpochBox = brokerEpoch
        let allowed = FileHandles.raiseSystemLimit()
        let maxOpenFiles = min(options.node.maxOpenFiles ?? .max, max(64, allowed / 2))
        disks = try ReplicaDisks(
            paths: options.logDirectories, unusable: options.unusableDirectories,
            required: options.requiredDirectory,
            fileSystem: LimitedFileSystem(fileSystem, handles: FileHandles(limit: maxOpenFiles)),
            journalBytes: options.node.journalBytes, logger: logger)
        recoveryProgress = RecoveryProgress(logger: logger)
        pools = BrokerPools(options)
        let measuredTopics = MetricLabelLimiter(limit: options.node.maxTopicsWithMetrics)
        shards = eventLoops.map {
            ReplicaShard(
                eventLoop: $0, maxReplicaLag: options.node.maxReplicaLag,
                maxWriteWait: options.node.maxWriteWait, measuredTopics: measuredTopics)
        }
        cleaner = LogCleaner(
            options: options.cleaner, shards: shards, controlLoop: controlLoop, pool: pools.cleaner,
            wallClock: options.wallClock, logger: logger)
        scrubber = LogScrubber(options: options.scrubber, shards: shards, disks: disks)
        let currentEpoch: @Sendable () -> BrokerEpoch = { brokerEpoch.value.withLock { $0 } }
        let throttles = ReplicationThrottles()
        throttles.setRates(
            follower: settings.followerThrottledRate, leader: settings.leaderThrottledRate)
        environment = ReplicaEnvironment(
            nodeID: options.nodeID, throttles: throttles,
            fetchers: ReplicaFetchers(
                eventLoops: eventLoops,
                options: ReplicaFetcher.Options(
                    clusterID: options.clusterID, nodeID: options.nodeID,
                    maxWait: options.node.replicaFetchMaxWait,
                    maxBytes: options.node.replicaFetchMaxBytes),
                throttle: throttles.follower, connect: connectToLeader, brokerEpoch: currentEpoch,
                logger: logger),
            alterPartitionManager: AlterPartitionManager(
                nodeID: options.nodeID, brokerEpoch: currentEpoch, send: alterPartition,
                logger: logger),
            reporter: ReplicaReporter(
                nodeID: options.nodeID, eventLoop: controlLoop, brokerEpoch: currentEpoch,
                send: reportReplicas,
                onCorruptionAcknowledged: { id in
                    let replica = index.value.withLock { $0.byID[id] }
                    replica?.eventLoop.execute { replica?.handle(.corruptionAcknowledged) }
                }, logger: logger),
            memory: options.memory,
            workers: pools.records, pool: pools.storage,
            limits: StateLimits(options.node, onRefusal: options.onLimitRejection),
            wallClock: options.wallClock, logger: logger)
        for shard in shards { shard.eventLoop.execute { shard.start() } }
        startCheckpoints()
        startRetention()
        startFreeSpaceChecks()
        startThrottleTimer()
        cleaner.start()
        scrubber.start(on: pools.scrubber)
    }

    // MARK: Any thread

    package func replica(topic: String, partition: Int32) -> Replica? {
        index.value.withLock { $0.byName[topic]?[partition] }
    }

    package func replica(_ id: TopicPartition) -> Replica? {
        index.value.withLock { $0.byID[id] }
    }

    /// Records the broker epoch of the newest registration.
    package func recordRegistration(epoch: BrokerEpoch, hasLostDirectories: Bool = false) {
        brokerEpochBox.value.withLock { $0 = epoch }
        brokerEpochBox.hasLostDirectories.withLock { $0 = hasLostDirectories }
    }

    var hasLostDirectories: Bool { brokerEpochBox.hasLostDirectories.withLock { $0 } }

    package var brokerEpoch: BrokerEpoch { brokerEpochBox.value.withLock { $0 } }

    package var allReplicas: [Replica] { index.value.withLock { Array($0.byID.values) } }

    // MARK: Partition listeners

    /// Creates the listener for one replica, on its event loop.
    package typealias MakePartitionListener = @Sendable (Replica) -> any PartitionListener

    /// Attaches a listener to each current and future local replica of `topic`.
    package func follow(topic: String, _ makeListener: @escaping MakePartitionListener) {
        listenerFactories[topic, default: []].append(makeListener)
        let replicas = index.value.withLock { $0.byName[topic].map { Array($0.values) } ?? [] }
        for replica in replicas {
            replica.eventLoop.execute { replica.add(makeListener(replica)) }
        }
    }

    // MARK: Metadata

    /// Applies a metadata change to the replicas.
    ///
    /// The first image must be caught up, because logs that are not in it are quarantined.
    package func apply(image: MetadataImage, delta: MetadataDelta) {
        guard !isStopping else { return }
        updateDispositions(image, delta)
        switch startup {
        case .new: start(with: image)
        case .removingUnassigned: startup = .removingUnassigned(newest: image)
        case .done: update(to: image, delta, isFirst: false)
        }
    }

    /// Marks the metadata as possibly older than in this broker's previous run; call before the first image.
    package func markMetadataStale() {
        mayMetadataBeOlder = true
        dispositions.mayBeOlder = true
    }

    /// Trusts removals again: all remaining logs are assigned here, so any later removal is newer than they are.
    func enableReplicaDeletion() {
        dispositions.mayBeOlder = false
        disks.setDispositions(dispositions)
    }

    /// Updates the metadata that decides whether unused logs are deleted.
    private func updateDispositions(_ image: MetadataImage, _ delta: MetadataDelta) {
        dispositions.image = image
        for name in delta.removedTopics.values {
            for shard in shards { shard.topicTraffic.forget(name) }
            shards.first?.topicTraffic.labelLimiter.forget(name)
        }
        for topic in delta.deletedTopics where !image.deletedTopics.contains(topic) {
            dispositions.deletedTopics.insert(topic)
        }
        disks.setDispositions(dispositions)
        guard case .done = startup, !delta.removedTopics.isEmpty, pendingOperations.begin() else {
            return
        }
        onStorageThread { [self] in
            disks.removeDeletedStrays()
            pendingOperations.end()
        }
    }

    func update(to image: MetadataImage, _ delta: MetadataDelta, isFirst: Bool) {
        var work = ShardWork()
        if isFirst || !delta.changedConfigs.isEmpty { settingsChanged(image, &work) }
        if isFirst || !delta.changedConfigs.isEmpty || !delta.changedFeatures.isEmpty {
            environment.limits.update(image)
        }
        if isFirst || !delta.changedBrokers.isEmpty { brokersChanged(image, &work) }
        removeUnassigned(image, delta)
        var created: (urgent: [Replica], others: [Replica]) = ([], [])
        var lastTopic: TopicSettings?
        for id in partitionsToUpdate(image, delta, isFirst: isFirst).sorted() {
            guard let state = image.partition(id), state.replicas.contains(options.nodeID),
                let topic = TopicSettings(
                    of: id, state, in: image, node: options.node, unless: lastTopic)
            else { continue }
            lastTopic = topic
            let assignment = PartitionAssignment(state)
            let isUrgent =
                !isFirst || mayMetadataBeOlder || assignment.isRequiredAtStartup(on: options.nodeID)
            if isFirst, isUrgent { pendingRequiredLogs.insert(id) }
            let replica: Replica
            if let present = self.replica(id) {
                replica = present
            } else {
                replica = create(id, topic: topic.name, settings: topic.settings, &work)
                if folders[replica.folder] != nil {
                    // A deleted topic with the same name still occupies the folder.
                    waitingForFolder[replica.folder] = replica
                } else if isUrgent {
                    created.urgent.append(replica)
                } else {
                    created.others.append(replica)
                }
            }
            work.add(to: replica.shard) { [settings = topic.settings] in
                replica.handle(.assigned(assignment, settings))
            }
        }
        work.submit()
        // Last, so that no log reaches a replica before its shard knows the replica.
        open(created.urgent, isUrgent: true)
        open(created.others, isUrgent: false)
    }

    /// Applies the broker's settings; topic settings go to each replica.
    private func settingsChanged(_ image: MetadataImage, _ work: inout ShardWork) {
        cleaner.update(options.cleaner.overridden(by: image, for: options.nodeID))
        let new = BrokerSettings(image: image, node: options.node)
        guard new != settings else { return }
        logger.info(
            "settings changed",
            metadata: [
                "replica.lag.time.max.ms": "\(new.maxReplicaLag.milliseconds)",
                "replica.write.wait.max.ms": "\(new.maxWriteWait.milliseconds)",
                "replica.fetch.wait.max.ms": "\(new.maxFetchWait.milliseconds)",
                "replica.fetch.response.max.bytes": "\(new.maxFetchBytes)",
                "follower.replication.throttled.rate": "\(new.followerThrottledRate ?? .max)",
                "leader.replication.throttled.rate": "\(new.leaderThrottledRate ?? .max)",
                "cordoned.log.dirs": "\(new.cordonedDirectories.sorted().joined(separator: ","))",
            ])
        settings = new
        disks.cordon(new.cordonedDirectories)
        environment.fetchers.update(maxWait: new.maxFetchWait, maxBytes: new.maxFetchBytes)
        environment.throttles.setRates(
            follower: new.followerThrottledRate, leader: new.leaderThrottledRate)
        for shard in shards {
            work.add(to: shard) {
                shard.update(maxReplicaLag: new.maxReplicaLag, maxWriteWait: new.maxWriteWait)
            }
        }
    }

    private func brokersChanged(_ image: MetadataImage, _ work: inout ShardWork) {
        var statuses: [NodeID: BrokerStatus] = [:]
        var addresses: [NodeID: Endpoint] = [:]
        for (id, broker) in image.brokers {
            statuses[id] = BrokerStatus(epoch: broker.epoch, isActive: broker.isActive)
            addresses[id] = Endpoint(host: broker.host, port: broker.port)
        }
        environment.fetchers.update(addresses: addresses)
        for shard in shards {
            work.add(to: shard) { [statuses, addresses] in
                shard.update(brokers: statuses, at: addresses)
            }
        }
    }

    private func partitionsToUpdate(
        _ image: MetadataImage, _ delta: MetadataDelta, isFirst: Bool
    ) -> Set<TopicPartition> {
        if isFirst { return Set(image.partitions(on: options.nodeID)) }
        var partitions = delta.changedPartitions
        for resource in delta.changedConfigs {
            switch resource {
            case .topic(let name):
                let replicas = index.value.withLock {
                    $0.byName[name].map { Array($0.values) } ?? []
                }
                for replica in replicas { partitions.insert(replica.id) }
            case .clusterDefault, .broker(options.nodeID):
                partitions.formUnion(image.partitions(on: options.nodeID))
            case .broker, .group:
                break
            }
        }
        return partitions
    }

    private func removeUnassigned(_ image: MetadataImage, _ delta: MetadataDelta) {
        var removed = delta.changedPartitions.compactMap { id -> Replica? in
            guard delta.removedTopics[id.topic] == nil,
                image.partition(id)?.replicas.contains(options.nodeID) != true
            else { return nil }
            return replica(id)
        }
        if !delta.removedTopics.isEmpty {
            removed += allReplicas.filter { delta.removedTopics[$0.id.topic] != nil }
        }
        guard !removed.isEmpty else { return }
        let shown = removed.prefix(10).map(\.name).joined(separator: ", ")
        logger.info(
            "removing replicas that are no longer assigned to this broker",
            metadata: [
                "count": "\(removed.count)",
                "partitions": "\(removed.count > 10 ? shown + " ..." : shown)",
            ])
        for replica in removed { remove(replica) }
    }

    // MARK: Creating and removing replicas

    /// Creates a replica; the caller must open its log.
    private func create(
        _ id: TopicPartition, topic: String, settings: ReplicaSettings, _ work: inout ShardWork
    ) -> Replica {
        let shard = shards[id.shardIndex(of: shards.count)]
        let replica = Replica(
            id: id, topic: topic, shard: shard, manager: self, settings: settings)
        index.value.withLock { index in
            index.byID[id] = replica
            index.byName[topic, default: [:]][id.partition] = replica
        }
        let listenerFactories = listenerFactories[topic] ?? []
        work.add(to: shard) {
            shard.add(replica)
            for makeListener in listenerFactories { replica.add(makeListener(replica)) }
        }
        return replica
    }

    private func remove(_ replica: Replica) {
        index.value.withLock { index in
            index.byID[replica.id] = nil
            if index.byName[replica.topic]?[replica.id.partition] === replica {
                index.byName[replica.topic]?[replica.id.partition] = nil
            }
            if index.byName[replica.topic]?.isEmpty == true { index.byName[replica.topic] = nil }
        }
        if waitingForFolder[replica.folder] === replica { waitingForFolder[replica.folder] = nil }
        environment.reporter.forget(replica.id)
        moves.cancel(replica.id)
        assignedAtRegistration.remove(replica.id)
        guard pendingOperations.begin() else { return }
        replica.eventLoop.execute { [self] in
            switch replica.close(isRemoved: true) {
            case .log(let opened):
                remove(opened, of: replica)
            case .unopened:
                removeUnopened(replica)
            case .nothing:
                // A log that a storage thread holds is removed when it is returned. One that was only queued is never
                // opened.
                pendingOperations.end()
            }
        }
    }
}

/// The updates that a new image causes, submitted as one task per event loop.
private struct ShardWork {
    private var steps: [ObjectIdentifier: (shard: ReplicaShard, steps: [@Sendable () -> Void])] =
        [:]

    mutating func add(to shard: ReplicaShard, _ step: @escaping @Sendable () -> Void) {
        steps[ObjectIdentifier(shard), default: (shard, [])].steps.append(step)
    }

    func submit() {
        for (shard, steps) in self.steps.values {
            shard.eventLoop.execute { for step in steps { step() } }
        }
    }
}

extension PartitionAssignment {
    init(_ state: PartitionState) {
        self.init(
            replicas: state.replicas, isr: state.isr,
            eligibleLeaderReplicas: state.eligibleLeaderReplicas,
            offlineReplicas: state.offlineReplicas, addingReplicas: state.addingReplicas,
            leader: state.leader, leaderEpoch: state.leaderEpoch,
            partitionEpoch: state.partitionEpoch)
        unprovenReplicas = state.unprovenReplicas
    }
}
