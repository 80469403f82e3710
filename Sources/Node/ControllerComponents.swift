import Configuration
import Controller
import ControllerServer
import Essentials
import Logging
import Metadata
import NIOCore
import NodeCore
import Quorum
import RPC
import RPCServer
import Storage

/// The components of a controller and their timers.
///
/// `@unchecked Sendable`: all state is confined to `eventLoop`, to which `stop` hops.
final class ControllerComponents: @unchecked Sendable {
    /// How often broker sessions are checked.
    private static let checkInterval = TimeAmount.milliseconds(50)
    /// How often leaders and load are balanced, and how many leaderships move at a time.
    private static let balanceInterval = TimeAmount.seconds(1)
    private static let balanceLimit = 500
    private static let logComparisonInterval = TimeAmount.milliseconds(250)
    /// How long a new active controller waits for brokers to connect before it probes them.
    private static let initialProbeDelay = TimeAmount.milliseconds(300)

    let kafka: ControllerKafkaAPI
    private let eventLoop: any EventLoop
    private let quorum: QuorumNode
    private let controller: ActiveController
    private let failureDetector: BrokerFailureDetector
    private let forwarder: ActiveControllerForwarder
    private let controllerService: ControllerService
    private let admin: AdminService
    private let monitor: ControllerMonitor
    private let security: NodeSecurity
    private let origins: OriginPolicy
    private var timers: [RepeatedTask] = []

    init(
        configuration: NodeConfiguration, properties: MetaProperties, eventLoop: any EventLoop,
        security: NodeSecurity, metricsCollector: NodeMetricsCollector, logger: Logger,
        onFailure: @escaping (any Error) -> Void
    ) {
        self.eventLoop = eventLoop
        self.security = security
        origins = OriginPolicy(configuration)
        let local = configuration.nodeID
        // The quorum and its listener need each other; this weak link breaks the cycle.
        final class Link { weak var quorum: QuorumNode? }
        let link = Link()
        let leader: () -> (id: NodeID, address: Endpoint)? = {
            guard let quorum = link.quorum, let id = quorum.leader,
                let address = quorum.address(of: id)
            else { return nil }
            return (id, address)
        }
        controller = ActiveController(
            local: local,
            options: ControllerOptions(clusterID: properties.clusterID, node: configuration),
            eventLoop: eventLoop, logger: logger.of(.controller), log: { link.quorum },
            leaderAddress: {
                leader().map { "controller \($0.id) at \($0.address.host):\($0.address.port)" }
            })
        controller.onFailure = onFailure
        var options = QuorumNode.Options(configuration, properties: properties)
        options.metadataLevels = MetadataFeatures.supported
        quorum = QuorumNode(
            options: options, listener: controller,
            peers: RaftPeers(
                clusterID: properties.clusterID, eventLoop: eventLoop,
                credentials: security.credentials, logger: logger.of(.quorum)),
            eventLoop: eventLoop, logger: logger.of(.quorum))
        controller.bootstrapRecords = { link.quorum?.bootstrapRecords ?? [] }
        quorum.onFailure = onFailure
        link.quorum = quorum
        failureDetector = BrokerFailureDetector(
            controller: controller, eventLoop: eventLoop, logger: logger.of(.controller),
            probePort: RPCClient.portProbe(on: eventLoop, logger: logger))
        forwarder = ActiveControllerForwarder(
            eventLoop: eventLoop, credentials: security.credentials, logger: logger
        ) {
            guard let (id, address) = leader(), id != local else { return nil }
            return address
        }
        kafka = ControllerKafkaAPI(
            quorum: quorum, eventLoop: eventLoop, security: security, logger: logger)
        controllerService = ControllerService(
            controller: controller, failureDetector: failureDetector, logger: logger)
        admin = AdminService(
            clusterID: properties.clusterID, local: local, controller: controller, quorum: quorum,
            authorizer: security.authorizer)
        monitor = ControllerMonitor(
            configuration, node: metricsCollector, eventLoop: eventLoop, quorum: quorum,
            controller: controller, forwarder: forwarder)
        admin.processProblems = {
            metricsCollector.problems + metricsCollector.limitRejections.problems
        }
        admin.limitRejections = metricsCollector.limitRejections
        metricsCollector.registry.registerElectionCounters()
        controller.onElections = { metricsCollector.registry.count($0) }
        controller.onConfigsChanged = { metricsCollector.update($0) }
        controller.onCommitted = { [weak kafka] in kafka?.publish($0) }
        controller.onLeaderChange = { [weak forwarder, weak kafka] in
            kafka?.leaderChanged()
            forwarder?.leaderChanged(isLocal: link.quorum?.leader == local)
        }
        controller.onActive = { [failureDetector, monitor] in
            monitor.activeSince = SystemClock.unixMilliseconds
            eventLoop.scheduleTask(in: Self.initialProbeDelay) {
                failureDetector.probeSilentBrokers()
            }
        }
    }

    /// Opens the log, starts the timers, and returns the routes to serve.
    func start() throws -> Router {
        eventLoop.preconditionInEventLoop()
        var router = Router()
        RaftService(quorum).register(in: &router)
        ControllerHandler.register(controllerService, in: &router)
        AdminHandler(admin, forwarder: forwarder).register(in: &router)
        MonitoringEndpoints.register(monitor, authorizer: security.authorizer, in: &router)
        ReflectionService.register(in: &router)
        router.watchRevocations(by: security)
        router.rejectCrossOriginRequests(by: origins)
        router.auditChanges(
            in: security.authorizer.audit.file,
            authenticatesNodes: security.authenticator.authenticatesNodes)
        try quorum.start()
        timers = [
            eventLoop.scheduleRepeatedTask(
                initialDelay: Self.checkInterval, delay: Self.checkInterval
            ) { [weak self] _ in
                self?.controller.checkSessions()
                self?.updateAuthorizer()
            },
            eventLoop.scheduleRepeatedTask(
                initialDelay: Self.balanceInterval, delay: Self.balanceInterval
            ) { [weak self] _ in self?.controller.balanceLeaders(limit: Self.balanceLimit) },
            eventLoop.scheduleRepeatedTask(
                initialDelay: Self.balanceInterval, delay: Self.balanceInterval
            ) { [weak self] _ in self?.controller.balanceLoad() },
            eventLoop.scheduleRepeatedTask(
                initialDelay: Self.logComparisonInterval, delay: Self.logComparisonInterval
            ) { [weak self] _ in self?.controller.electByLogComparison() },
        ]
        return router
    }

    /// Applies the newest users and ACLs, once this controller has caught up with a leader.
    private func updateAuthorizer() {
        let image = controller.committed
        guard quorum.leader != nil, image.featureLevel > 0, image.nextOffset >= quorum.highWatermark
        else { return }
        security.authorizer.update(image.access)
    }

    /// Transfers the leadership, if this node has it, and closes the log.
    func stop() async {
        try? await eventLoop.submit {
            for timer in self.timers { timer.cancel() }
            self.timers = []
            self.controller.onActive = nil
            self.failureDetector.stop()
            self.forwarder.stop()
            self.kafka.stop()
        }.get()
        await quorum.stop()
    }
}
