import Configuration
package import Essentials
import HashTreeCollections
package import Logging
package import Metadata
package import NIOCore
import NodeCore
import RPC
import Records
import Replication
package import Storage
import Synchronization

/// All replicas of this broker: finds them for services, and keeps them as the metadata says.
///
/// `replica` and `registerReplicaService` may be called from any thread; all else belongs to the control
/// loop. A replica that the metadata assigns here exists at once and serves when its log is open.
package final class ReplicaManager: @unchecked Sendable {
    // Sendable: what is not constant is touched on `controlLoop` only, or guarded by `index`.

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

    // A lock, because every connection's loop looks replicas up; held for the look-up only.
    private let index: IndexBox

    // Control loop only.
    /// What is known of topics, and so of the logs on this broker's disks.
    private var fates: LogFates
    /// Whether the metadata may be older than what this broker went by when it last ran; see `LogFates`.
    private(set) var mayMetadataBeOlder = false
    /// Called when all that follows from metadata that may be older is done, and the controller knows.
    package var onReady: (() -> Void)?
    var startup = Startup.new
    /// Those of the first image that this broker has to open before it serves; see `PartitionAssignment.isAwaited`.
    var awaitedOpenings: Set<TopicPartition> = []
    /// What was assigned here when this broker registered; see `LogAbsence`.
    var assignedBefore: Set<TopicPartition> = []
    var wasReady = false
    private var settings: BrokerSettings
    /// Which partition a folder belongs to, until it is deleted.
    var folders: [PartitionFolder: TopicPartition] = [:]
    /// Replicas whose folder has the name of a deleted topic's folder, which is still there.
    var waitingForFolder: [PartitionFolder: Replica] = [:]
    /// By topic, who follows its partitions inside this broker.
    private var followers: [String: [MakePartitionListener]] = [:]
    var checkpointTimer: RepeatedTask?
    var retentionTimer: RepeatedTask?
    var roomTimer: RepeatedTask?
    var copySpeedTimer: RepeatedTask?
    var isCheckingRoom = false
    var isStopping = false
    let openings = ReplicaOpenings()
    let waitingOpenings = OpeningQueue()
    package let moves = ReplicaMoves()
    let recoveryProgress: RecoveryProgress

    private final class IndexBox: Sendable {
        let value = Mutex(Index())
    }

    /// The broker epoch, which fetches and proposals carry; set with each registration.
    private final class BrokerEpochBox: Sendable {
        let value = Mutex(BrokerEpoch.none)
        /// Whether it says that log directories are gone.
        let hasLostDirectories = Mutex(false)
    }

    /// Opens the log directories.
    ///
    /// - Throws: `LogError` when a directory is another's, in use, or can't be used at all.
    /// - Parameters:
    ///   - connectToLeader: opens the way to a broker that leads partitions.
    ///   - alterPartition: takes a request to the active controller.
    ///   - reportReplicas: takes another kind there.
    package init(
        options: Options, fileSystem: any FileSystem = .local, eventLoops: [any EventLoop],
        controlLoop: any EventLoop, connectToLeader: @escaping ConnectToLeader,
        alterPartition: @escaping ReplicaProposals.Send,
        reportReplicas: @escaping ReplicaReports.Send, logger: Logger
    ) throws(LogError) {
        invariant(!eventLoops.isEmpty, "a broker needs a data event loop")
        let brokerEpoch = BrokerEpochBox()
        let index = IndexBox()
        self.options = options
        self.controlLoop = controlLoop
        self.logger = logger
        self.index = index
        settings = BrokerSettings(image: MetadataImage(), node: options.node)
        fates = LogFates(broker: options.nodeID)
        brokerEpochBox = brokerEpoch
        let allowed = FileHandles.raiseSystemLimit()
        let maxOpenFiles = min(options.node.maxOpenFiles ?? .max, max(64, allowed / 2))
        disks = try ReplicaDisks(
            paths: options.logDirectories, unusable: options.unusableDirectories,
            required: options.requiredDirectory,
            fileSystem: LimitedFileSystem(fileSystem, handles: FileHandles(limit: maxOpenFiles)),
            logger: logger)
        recoveryProgress = RecoveryProgress(logger: logger)
        pools = BrokerPools(options)
        let measuredTopics = MeasuredNames(limit: options.node.maxMeasuredTopics)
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
        let copySpeed = CopySpeed()
        copySpeed.limit(toHere: settings.copyRateToHere, fromHere: settings.copyRateFromHere)
        environment = ReplicaEnvironment(
            nodeID: options.nodeID, copySpeed: copySpeed,
            fetchers: ReplicaFetchers(
                eventLoops: eventLoops,
                options: ReplicaFetcher.Options(
                    clusterID: options.clusterID, nodeID: options.nodeID,
                    maxWait: options.node.replicaFetchMaxWait,
                    maxBytes: options.node.replicaFetchMaxBytes),
                copies: copySpeed.toHere, connect: connectToLeader, brokerEpoch: currentEpoch,
                logger: logger),
            proposals: ReplicaProposals(
                nodeID: options.nodeID, brokerEpoch: currentEpoch, send: alterPartition,
                logger: logger),
            reports: ReplicaReports(
                nodeID: options.nodeID, eventLoop: controlLoop, brokerEpoch: currentEpoch,
                send: reportReplicas,
                onDamageKnown: { id in
                    let replica = index.value.withLock { $0.byID[id] }
                    replica?.eventLoop.execute { replica?.handle(.damageKnown) }
                }, logger: logger),
            memory: options.memory,
            workers: pools.records, pool: pools.storage,
            producerExpiration: options.node.producerIDExpiration,
            limits: StateLimits(options.node, onRefusal: options.onLimitRefusal),
            wallClock: options.wallClock, logger: logger)
        for shard in shards { shard.eventLoop.execute { shard.start() } }
        startCheckpoints()
        startRetention()
        startRoomChecks()
        startCopySpeed()
        cleaner.start()
        scrubber.start(on: pools.scrubber)
    }

    // MARK: Any thread

    /// The replica that this broker hosts; `nil` for none.
    package func replica(topic: String, partition: Int32) -> Replica? {
        index.value.withLock { $0.byName[topic]?[partition] }
    }

    package func replica(_ id: TopicPartition) -> Replica? {
        index.value.withLock { $0.byID[id] }
    }

    /// The epoch of the newest registration, for fetches and proposals.
    package func registered(epoch: BrokerEpoch, hasLostDirectories: Bool = false) {
        brokerEpochBox.value.withLock { $0 = epoch }
        brokerEpochBox.hasLostDirectories.withLock { $0 = hasLostDirectories }
    }

    var hasLostDirectories: Bool { brokerEpochBox.hasLostDirectories.withLock { $0 } }

    package var brokerEpoch: BrokerEpoch { brokerEpochBox.value.withLock { $0 } }

    package var allReplicas: [Replica] { index.value.withLock { Array($0.byID.values) } }

    // MARK: Followers inside this broker

    /// Makes the listener for one replica, on its event loop.
    package typealias MakePartitionListener = @Sendable (Replica) -> any PartitionListener

    /// Lets a listener of its own follow each partition of `topic` that this broker has, now and later.
    package func follow(topic: String, _ makeListener: @escaping MakePartitionListener) {
        followers[topic, default: []].append(makeListener)
        let replicas = index.value.withLock { $0.byName[topic].map { Array($0.values) } ?? [] }
        for replica in replicas {
            replica.eventLoop.execute { replica.add(makeListener(replica)) }
        }
    }

    // MARK: Metadata

    /// Brings the replicas in line with the image.
    ///
    /// The first call must come with an image that is caught up: logs that it does not know are set aside.
    package func apply(image: MetadataImage, delta: MetadataDelta) {
        guard !isStopping else { return }
        learn(image, delta)
        switch startup {
        case .new: start(with: image)
        case .makingWay: startup = .makingWay(newest: image)
        case .done: update(to: image, delta, isFirst: false)
        }
    }

    /// Nothing shows that the metadata continue what this broker went by when it last ran; before the first image.
    package func doubtMetadata() {
        mayMetadataBeOlder = true
        fates.mayBeOlder = true
    }

    /// All logs that are left belong to replicas that the metadata assign here: what takes these away from now on is
    /// newer than they are.
    func settleDoubt() {
        fates.mayBeOlder = false
        disks.know(fates)
    }

    /// Keeps up what decides on logs that no replica uses.
    private func learn(_ image: MetadataImage, _ delta: MetadataDelta) {
        fates.image = image
        for name in delta.removedTopics.values {
            for shard in shards { shard.traffics.forget(name) }
            shards.first?.traffics.names.forget(name)
        }
        for topic in delta.deletedTopics where !image.deletedTopics.contains(topic) {
            fates.deletedTopics.insert(topic)
        }
        disks.know(fates)
        guard case .done = startup, !delta.removedTopics.isEmpty, openings.begin() else { return }
        onPool { [self] in
            disks.removeDeletedStrays()
            openings.end()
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
                !isFirst || mayMetadataBeOlder || assignment.isAwaited(from: options.nodeID)
            if isFirst, isUrgent { awaitedOpenings.insert(id) }
            let replica: Replica
            if let present = self.replica(id) {
                replica = present
            } else {
                replica = create(id, topic: topic.name, settings: topic.settings, &work)
                if folders[replica.folder] != nil {
                    // The deleted topic of this name is still on its way out.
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
        work.begin()
        // Only now, so that no log comes to a replica before its shard knows it.
        open(created.urgent, isUrgent: true)
        open(created.others, isUrgent: false)
    }

    /// This broker's own settings; those of topics go to each replica.
    private func settingsChanged(_ image: MetadataImage, _ work: inout ShardWork) {
        let new = BrokerSettings(image: image, node: options.node)
        guard new != settings else { return }
        logger.info(
            "settings changed",
            metadata: [
                "replica.lag.time.max.ms": "\(new.maxReplicaLag.milliseconds)",
                "replica.write.wait.max.ms": "\(new.maxWriteWait.milliseconds)",
                "replica.fetch.wait.max.ms": "\(new.maxFetchWait.milliseconds)",
                "replica.fetch.response.max.bytes": "\(new.maxFetchBytes)",
                "follower.replication.throttled.rate": "\(new.copyRateToHere ?? .max)",
                "leader.replication.throttled.rate": "\(new.copyRateFromHere ?? .max)",
                "cordoned.log.dirs": "\(new.cordonedDirectories.sorted().joined(separator: ","))",
            ])
        settings = new
        disks.cordon(new.cordonedDirectories)
        environment.fetchers.update(maxWait: new.maxFetchWait, maxBytes: new.maxFetchBytes)
        environment.copySpeed.limit(
            toHere: new.copyRateToHere, fromHere: new.copyRateFromHere)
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
            case .broker:
                break
            case .clusterDefault:
                partitions.formUnion(image.partitions(on: options.nodeID))
            }
        }
        return partitions
    }

    private func removeUnassigned(_ image: MetadataImage, _ delta: MetadataDelta) {
        var gone = delta.changedPartitions.compactMap { id -> Replica? in
            guard delta.removedTopics[id.topic] == nil,
                image.partition(id)?.replicas.contains(options.nodeID) != true
            else { return nil }
            return replica(id)
        }
        if !delta.removedTopics.isEmpty {
            gone += allReplicas.filter { delta.removedTopics[$0.id.topic] != nil }
        }
        guard !gone.isEmpty else { return }
        let shown = gone.prefix(10).map(\.name).joined(separator: ", ")
        logger.info(
            "replicas are not this broker's any more",
            metadata: [
                "count": "\(gone.count)",
                "partitions": "\(gone.count > 10 ? shown + " ..." : shown)",
            ])
        for replica in gone { remove(replica) }
    }

    // MARK: Coming and going

    /// Makes a replica, whose log the caller has to have opened.
    private func create(
        _ id: TopicPartition, topic: String, settings: ReplicaSettings, _ work: inout ShardWork
    ) -> Replica {
        let slot = Int(
            (id.topic.low &+ UInt64(truncatingIfNeeded: id.partition)) % UInt64(shards.count))
        let shard = shards[slot]
        let replica = Replica(
            id: id, topic: topic, shard: shard, manager: self, settings: settings)
        index.value.withLock { index in
            index.byID[id] = replica
            index.byName[topic, default: [:]][id.partition] = replica
        }
        let followers = followers[topic] ?? []
        work.add(to: shard) {
            shard.add(replica)
            for makeListener in followers { replica.add(makeListener(replica)) }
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
        environment.reports.forget(replica.id)
        moves.cancel(replica.id)
        assignedBefore.remove(replica.id)
        guard openings.begin() else { return }
        replica.eventLoop.execute { [self] in
            switch replica.close(isRemoved: true) {
            case .log(let opened):
                remove(opened, of: replica)
            case .unopened:
                removeUnopened(replica)
            case .nothing:
                // If a storage thread has the log, it is removed when it comes back. If the log was only
                // waiting to be opened, it never is.
                openings.end()
            }
        }
    }
}

/// What a newer image means for the replicas, by their event loops: each gets all of it at once.
private struct ShardWork {
    private var steps: [ObjectIdentifier: (shard: ReplicaShard, steps: [@Sendable () -> Void])] =
        [:]

    mutating func add(to shard: ReplicaShard, _ step: @escaping @Sendable () -> Void) {
        steps[ObjectIdentifier(shard), default: (shard, [])].steps.append(step)
    }

    func begin() {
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
