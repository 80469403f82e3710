import BrokerServices
import Configuration
import Controller
import ControllerServer
import Essentials
import KafkaServer
import Logging
import Metadata
import NIOCore
import NodeCore
import Network
import Quorum
import RPC
import RPCServer
import Replicas
import Storage

/// Creates and connects the components of a broker.
///
/// `@unchecked Sendable`: immutable after `init`, which like `start` runs on the control loop.
final class BrokerComponents: @unchecked Sendable {
    let lifecycle: BrokerLifecycle
    private let configuration: NodeConfiguration
    private let properties: MetaProperties
    private let directories: LogDirectoryScan
    private let control: any EventLoop
    private let security: NodeSecurity
    private let metricsCollector: NodeMetricsCollector
    private let logger: Logger
    private let metadata: BrokerMetadata
    private let quorum: QuorumNode
    private let forwarder: ActiveControllerForwarder
    private let peers: BrokerPeers
    private let replicas: ReplicaManager
    private let load: LoadReporter
    private let checks: BrokerChecks
    private let coordinators: BrokerCoordinators
    private let groups: GroupService
    private let transactions: TransactionService
    private let markers: MarkerRoute
    /// The fetch streams of followers.
    private let followerStreams = OpenStreams()

    init(
        configuration: NodeConfiguration, properties: MetaProperties,
        directories: LogDirectoryScan, control: any EventLoop, data: [any EventLoop],
        watchdog: DataLoopWatchdog,
        security: NodeSecurity, metricsCollector: NodeMetricsCollector, logger: Logger,
        onFailure: @escaping @Sendable (any Error) -> Void
    ) throws {
        self.metricsCollector = metricsCollector
        self.security = security
        self.configuration = configuration
        self.properties = properties
        self.directories = directories
        self.control = control
        self.logger = logger
        let metadata = BrokerMetadata(logger: logger)
        var options = QuorumNode.Options(configuration, properties: properties)
        options.metadataLevels = MetadataFeatures.supported
        let quorum = QuorumNode(
            options: options, listener: metadata,
            peers: RaftPeers(
                clusterID: properties.clusterID, eventLoop: control,
                credentials: security.credentials, logger: logger.of(.quorum)),
            eventLoop: control, logger: logger.of(.quorum))
        metadata.setHighWatermarkSource { [weak quorum] in quorum?.highWatermark ?? .max }
        let forwarder = ActiveControllerForwarder(
            eventLoop: control, credentials: security.credentials, logger: logger
        ) {
            [weak quorum] in
            guard let quorum, let leader = quorum.leader else { return nil }
            return quorum.address(of: leader)
        }
        self.metadata = metadata
        self.quorum = quorum
        let controller = ControllerClient(forwarder: forwarder)
        self.forwarder = forwarder
        peers = BrokerPeers(eventLoop: data[0], credentials: security.credentials, logger: logger)
        var replicaOptions = ReplicaManager.Options(
            clusterID: properties.clusterID, node: configuration,
            logDirectories: directories.usable.map(\.path))
        replicaOptions.onLimitRejection = { metricsCollector.limitRejections.add($0, setting: $1) }
        replicaOptions.unusableDirectories = directories.unusable
        replicaOptions.requiredDirectory = configuration.metadataLogDirectory
        replicaOptions.memory = metricsCollector.memory
        replicas = try ReplicaManager(
            options: replicaOptions,
            eventLoops: data, controlLoop: control,
            connectToLeader: ReplicaFetchHandler.connect(
                credentials: security.credentials, logger: logger),
            alterPartition: { try await controller.alterPartition($0) },
            reportReplicas: { try await controller.reportReplicas($0) },
            logger: logger.of(.replicas))
        load = LoadReporter(
            replicas: replicas,
            directoryIDs: Dictionary(
                directories.usable.map { ($0.path, $0.properties.directoryID) },
                uniquingKeysWith: { first, _ in first }),
            send: { controller.reportLoad($0, completion: $1) })
        checks = BrokerChecks(
            configuration, metadata: metadata, replicas: replicas, watchdog: watchdog,
            prober: PeerProber(
                configuration, clusterID: properties.clusterID, eventLoop: control,
                credentials: security.credentials, logger: logger), logger: logger)
        lifecycle = BrokerLifecycle(
            configuration: configuration, eventLoop: control, logger: logger,
            controller: controller,
            appliedOffset: { [replicas] in
                // Metadata counts as applied only once the logs that it requires are open.
                replicas.isReady ? metadata.appliedOffset : Offset(0)
            })
        coordinators = BrokerCoordinators(
            CoordinatorEnvironment(
                nodeID: configuration.nodeID, node: configuration,
                brokerStatus: { [lifecycle] in lifecycle.status }),
            metadata: metadata, logger: logger.of(.groups)
        ) { name in
            try await ControllerClient(forwarder: forwarder).createTopic(
                .coordinators(name, configuration, metadata.current))
        }
        groups = GroupService(coordinators: coordinators.groups, authorizer: security.authorizer)
        let producerIDs = ProducerIDs { [lifecycle] in
            try await controller.allocateProducerIDs(
                broker: configuration.nodeID, epoch: lifecycle.epoch)
        }
        transactions = TransactionService(
            coordinators: coordinators.transactions, groups: coordinators.groups,
            producerIDs: producerIDs,
            peers: peers, authorizer: security.authorizer)
        let partitions = PartitionService(
            local: configuration.nodeID, metadata: metadata, replicas: replicas, peers: peers,
            maxFetchBytes: configuration.fetchMaxBytes,
            replicaSelector: configuration.replicaSelector, authorizer: security.authorizer,
            transactions: transactions, brokerStatus: { [lifecycle] in lifecycle.status })
        markers = MarkerRoute(partitions: partitions, groups: coordinators.groups, peers: peers)
        coordinators.follow(replicas, markers: markers)
        let fail: @Sendable (any Error) -> Void = { [lifecycle] error in
            // Heartbeats stop immediately, because the process may take a while to exit.
            lifecycle.fail()
            onFailure(error)
        }
        lifecycle.onFailure = onFailure
        lifecycle.makeReport = { [checks] in checks.report }
        metadata.onFailure = fail
        metadata.onLeaderChange = { [weak forwarder] in forwarder?.leaderChanged() }
        quorum.onFailure = fail
        replicas.disks.onFailure { [weak replicas] disk, error in
            logger.critical(
                "a log directory failed",
                metadata: ["path": "\(disk.directory.path)", "error": "\(error)"])
            guard let replicas, replicas.disks.canContinue else { return fail(error) }
            replicas.diskFailed(disk, error)
        }
    }

    /// Creates the services, which are independent of the protocol.
    private func makeServices() -> Services {
        let local = configuration.nodeID
        let clusterID = properties.clusterID
        let status: @Sendable () -> BrokerSessionStatus = { [lifecycle] in lifecycle.status }
        return Services(
            metadata: MetadataService(
                clusterID: clusterID, local: local, metadata: metadata,
                authorizer: security.authorizer,
                controller: { [control, quorum] in
                    (try? await control.submit { quorum.leader }.get()) ?? nil
                }, brokerStatus: status),
            partitions: markers.partitions,
            cluster: ClusterService(
                metadata: { [metadata] in metadata.current }, forwarder: forwarder,
                security: security),
            logDirs: LogDirsService(
                local: local, metadata: metadata, replicas: replicas,
                authorizer: security.authorizer),
            replicaFetches: ReplicaFetchService(replicas: replicas, open: followerStreams),
            groups: groups, transactions: transactions, markers: markers,
            shareGroups: ShareGroupService(
                coordinators: coordinators.shareGroups, peers: peers,
                authorizer: security.authorizer))
    }

    /// Creates one handler per client protocol, all backed by the same services.
    func makeHandlers() -> [any ProtocolHandler] {
        let services = makeServices()
        let node = NodeService(
            clusterID: properties.clusterID, local: configuration.nodeID, metadata: metadata,
            replicas: replicas, load: load, metricsCollector: metricsCollector, checks: checks,
            lifecycle: lifecycle, shareGroups: coordinators.shareGroupRegistry,
            authorizer: security.authorizer,
            quorum: { [control, quorum] in try await control.submit { quorum.view() }.get() })
        var router = Router(services, peers: peers)
        node.register(in: &router)
        AdminHandler.forward(services.cluster, by: forwarder, in: &router)
        MonitoringEndpoints.register(
            makeMonitor(services), authorizer: security.authorizer, in: &router
        ) { [checks] in
            checks.watchdog.problem.map { .unhealthy(reason: $0) } ?? .healthy
        }
        ProbeHandler.register(
            clusterID: properties.clusterID, local: configuration.nodeID,
            epoch: { [lifecycle] in lifecycle.epoch }, in: &router)
        let propagation = MetadataPropagation(
            local: configuration.nodeID, metadata: services.cluster.metadata, peers: peers,
            forwarder: forwarder)
        AccessHandler.register(
            security, cluster: services.cluster, propagation: propagation, in: &router)
        HealthHandler(
            node: node, peers: peers, forwarder: forwarder,
            fetchTimeout: configuration.quorumFetchTimeout
        ).register(in: &router)
        ReflectionService.register(in: &router)
        if configuration.consoleEnabled { ConsolePages.register(in: &router) }
        if configuration.listeners.count > 1 {
            router.translateAddresses(by: metadata, cluster: services.cluster)
        }
        router.applyQuotas(
            security.quotaManager, authenticatesNodes: configuration.authenticatesNodes)
        router.watchRevocations(by: security)
        router.auditChanges(
            in: security.authorizer.audit.file,
            authenticatesNodes: security.authenticator.authenticatesNodes)
        router.rejectCrossOriginRequests(by: OriginPolicy(configuration))
        let routes = KafkaRoutes(services, propagation: propagation, configuration: configuration)
        let http = RPCHandler(
            router, limits: RPCLimits(configuration), log: metricsCollector.callLog,
            authenticator: security.authenticator,
            logger: logger.of(.connections))
        let kafka = KafkaHandler(
            routes: routes, maxRequestBytes: configuration.requestMaxBytes,
            security: security,
            log: metricsCollector.callLog, logger: logger.of(.connections))
        metricsCollector.add(http.meters)
        metricsCollector.add(kafka.meters)
        return [http, http.http1, kafka]
    }

    private func makeMonitor(_ services: Services) -> BrokerMonitor {
        BrokerMonitor(
            configuration, node: metricsCollector, lifecycle: lifecycle, metadata: metadata,
            replicas: replicas, load: load,
            groups: GroupLags(
                groups, partitions: services.partitions, on: replicas.shards[0].eventLoop,
                maxGroups: configuration.maxTopicsWithMetrics),
            shareGroups: coordinators.shareGroupRegistry,
            controller: services.metadata.controller)
    }

    func start() throws {
        // If this start is interrupted, the next one must also treat the metadata as possibly stale.
        quorum.deferCommitCheckpoint()
        replicas.onReady = { [weak quorum] in quorum?.allowCommitCheckpoint() }
        try quorum.start()
        if !quorum.hasCommitCheckpoint { replicas.markMetadataStale() }
    }

    /// Registers the broker, starts heartbeats, and starts the replicas once the registration is in the metadata.
    ///
    /// - Parameter listeners: the bound listeners by name.
    func register(listeners: [String: Listener]) async throws {
        var request = RegistrationRequest(
            configuration, clusterID: properties.clusterID, directories: registeredDirectories,
            ports: listeners.mapValues(\.port), previousEpoch: replicas.disks.previousBrokerEpoch)
        request.isDirectoryBehind = replicas.disks.isDirectoryBehind
        let registration = try await lifecycle.register(request)
        let epoch = registration.epoch
        replicas.recordRegistration(
            epoch: epoch, hasLostDirectories: registration.hasLostDirectories)
        // Heartbeats start first, because catching up and opening logs may take longer than a session.
        try await control.submit { [lifecycle] in lifecycle.startHeartbeats() }.get()
        let applied = control.makePromise(of: Void.self)
        control.execute { [metadata] in
            metadata.whenApplied(below: Offset(epoch.rawValue) + 1) { applied.completeWith($0) }
        }
        try await applied.futureResult.get()
        let connectionLimits = DynamicConnectionLimits(
            listeners, configuration: configuration, logger: logger.of(.connections))
        // Logs that are not in the image are quarantined, so the image must be caught up first.
        try await control.submit {
            [metadata, replicas, coordinators, lifecycle, load, checks, metricsCollector, security]
            in
            metadata.subscribe { image, delta in
                security.authorizer.update(image.access)
                if !delta.changedConfigs.isEmpty {
                    metricsCollector.update(image)
                    connectionLimits.update(image)
                }
                // A newer process with this node id may have taken over.
                guard lifecycle.isCurrent(in: image) else { return }
                // First, so that a new coordinator knows the topics.
                coordinators.apply(image: image, delta: delta)
                replicas.apply(image: image, delta: delta)
            }
            load.start()
            checks.start()
        }.get()
    }

    private var registeredDirectories: RegisteredDirectories {
        let disks = replicas.disks
        let online = Set(disks.disks.filter { !$0.hasFailed }.map(\.directory.path))
        var ids: [String: DirectoryID] = [:]
        for directory in directories.usable {
            ids[directory.path] = directory.properties.directoryID
        }
        for directory in directories.unusable { ids[directory.path] = directory.directoryID }
        let offline = configuration.logDirectories.filter { !online.contains($0) }
        return RegisteredDirectories(
            online: configuration.logDirectories.filter { online.contains($0) }
                .compactMap { ids[$0] },
            offline: offline.compactMap { ids[$0] },
            missing: offline.count { ids[$0] == nil })
    }

    /// Ends the streams of followers and group members, which reconnect to other brokers.
    func endStreams() {
        followerStreams.end(
            because: Failure(
                .notLeaderOrFollower, "broker \(configuration.nodeID) is shutting down"))
        groups.memberStreams.end(
            because: Failure(
                .notCoordinator,
                "broker \(configuration.nodeID) is shutting down; rejoin through another broker"))
    }

    func stop() async {
        try? await control.submit { [load] in load.stop() }.get()
        try? await control.submit { [checks] in checks.stop() }.get()
        await replicas.stop()
        peers.close()
        try? await control.submit { [forwarder] in forwarder.stop() }.get()
        await quorum.stop()
    }
}

/// The log directories in a broker's registration.
struct RegisteredDirectories {
    var online: [DirectoryID] = []
    /// The offline directories whose ids are known.
    var offline: [DirectoryID] = []
    /// The number of offline directories whose ids are unknown.
    var missing = 0
}

extension RegistrationRequest {
    /// Creates the registration of a starting process, with a new incarnation id.
    ///
    /// - Parameter ports: the bound ports by listener name, which replace an advertised port 0.
    init(
        _ configuration: NodeConfiguration, clusterID: String,
        directories: RegisteredDirectories, ports: [String: Int], previousEpoch: BrokerEpoch
    ) {
        let advertised = configuration.advertisedListener
        let port = ports[configuration.nodeListenerName] ?? 0
        // All directories are listed, because the controller treats an omitted one and its logs as lost.
        self.init(
            clusterID: clusterID, broker: configuration.nodeID, incarnation: .random(),
            host: advertised.host, port: advertised.port == 0 ? port : advertised.port,
            rack: configuration.rack, directories: directories.online,
            offlineDirectories: directories.offline, missingDirectories: directories.missing,
            previousEpoch: previousEpoch,
            flushPolicy: configuration.flushPolicy,
            maxFeatureLevel: MetadataFeatures.supported.upperBound,
            minFeatureLevel: MetadataFeatures.supported.lowerBound)
        for var address in configuration.advertisedListeners
        where address.name != configuration.nodeListenerName {
            if address.endpoint.port == 0 { address.endpoint.port = ports[address.name] ?? 0 }
            otherListeners.append(address)
        }
    }
}
