package import Configuration
import Essentials
import KafkaServer
package import Logging
import NIOCore
import NIOPosix
package import NodeCore
import Network
import RPC
import Storage
import Synchronization
package import Telemetry

/// A controller process: a replica of the metadata quorum, and the active controller while it leads.
///
/// Connections, Raft and commands share one event loop; only disk writes have their own threads.
package final class ControllerNode: Sendable {
    private enum State {
        case new
        case running(ControllerComponents, NodeListeners)
        case stopped
    }

    private let configuration: NodeConfiguration
    private let metricsCollector: NodeMetricsCollector
    private let logger: Logger
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    // Locked because different tasks may start and stop the node.
    private let state = Mutex(State.new)
    private let failureHandler = Mutex<(@Sendable (any Error) -> Void)?>(nil)

    /// - Parameters:
    ///   - metrics: served at `/metrics` in addition to the node's own.
    ///   - logLevels: the log levels of the process, which follow the cluster's configs.
    package init(
        configuration: NodeConfiguration, metrics: MetricsRegistry = MetricsRegistry(),
        logLevels: LogThresholds? = nil, logger: Logger
    ) {
        self.configuration = configuration
        metricsCollector = NodeMetricsCollector(
            configuration, registry: metrics, logLevels: logLevels, logger: logger)
        self.logger = logger
    }

    /// Called after the node has stopped itself because its metadata log is corrupt, unwritable or from a newer
    /// release.
    ///
    /// Set it before `start`.
    package var onFailure: (@Sendable (any Error) -> Void)? {
        get { failureHandler.withLock { $0 } }
        set { failureHandler.withLock { $0 = newValue } }
    }

    /// Opens the metadata log, joins the quorum and starts serving; call it only once.
    ///
    /// - Throws: if the directory belongs to another node, the log is corrupt, or the port is in use.
    package func start() async throws {
        let properties = try MetaProperties.check(
            configuration.metadataLogDirectory, nodeID: configuration.nodeID)
        let security = try NodeSecurity(configuration, logger: logger)
        let loop = group.next()
        let components = ControllerComponents(
            configuration: configuration, properties: properties, eventLoop: loop,
            security: security, metricsCollector: metricsCollector, logger: logger
        ) { [weak self] in self?.fail($0) }
        let router = try await loop.submit { try components.start() }.get()
        let handler = RPCHandler(
            router, limits: RPCLimits(configuration), log: metricsCollector.callLog,
            authenticator: security.authenticator,
            logger: logger.of(.connections))
        let kafka = KafkaHandler(
            routes: components.kafka.routes(
                clusterID: properties.clusterID, configuration: configuration),
            maxRequestBytes: configuration.requestMaxBytes, security: security,
            log: metricsCollector.callLog, logger: logger.of(.connections))
        metricsCollector.add(handler.meters)
        metricsCollector.add(kafka.meters)
        let listeners: NodeListeners
        do {
            listeners = try await NodeListeners(
                configuration, handlers: [handler, handler.http1, kafka], security: security,
                memory: metricsCollector.memory, group: group,
                logger: logger.of(.connections))
            metricsCollector.add(listeners)
        } catch {
            await components.stop()
            throw error
        }
        let isRunning = state.withLock { state in
            guard case .new = state else { return false }
            state = .running(components, listeners)
            return true
        }
        if !isRunning {
            await listeners.stop(grace: .zero)
            await components.stop()
        }
    }

    /// Stops this node after a fatal error, and then reports the error.
    private func fail(_ error: any Error) {
        let handler = failureHandler.withLock { $0 }
        // This may run on the event loop that `stop` shuts down, so it must not wait for `stop`.
        Task {
            await stop()
            handler?(error)
        }
    }

    /// Shuts down gracefully: transfers the leadership, lets calls finish, and closes the log and listeners.
    package func stop() async {
        let old = state.withLock { state in
            defer { state = .stopped }
            return state
        }
        switch old {
        case .stopped: return
        case .new: break
        case .running(let components, let listeners):
            await components.stop()
            await listeners.stop(grace: .milliseconds(500))
        }
        try? await group.shutdownGracefully()
    }
}
