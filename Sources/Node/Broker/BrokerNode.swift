package import Configuration
import Essentials
package import Logging
import NIOCore
import NIOPosix
package import NodeCore
import Network
import Storage
import Synchronization
package import Telemetry

/// A broker process: an observer of the metadata log that hosts replicas and serves clients.
///
/// Connections and partitions run on the data event loops, by default one per core. Metadata, heartbeats and everything
/// else that must not wait for a disk run on one control loop.
package final class BrokerNode: Sendable {
    private struct Running {
        var components: BrokerComponents
        var listeners: NodeListeners?
    }

    /// How long in-flight requests may take to complete at shutdown.
    private static let shutdownGracePeriod = Duration.seconds(2)
    /// The timeout of controlled shutdown.
    private static let controlledShutdownTimeout = Duration.seconds(10)

    private let configuration: NodeConfiguration
    private let metricsCollector: NodeMetricsCollector
    private let logger: Logger
    private let dataLoops: MultiThreadedEventLoopGroup
    private let watchdog: DataLoopWatchdog
    private let controlLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    // Locked, because `start` and `stop` may overlap, and failures come from any thread.
    private let failureHandler = Mutex<(@Sendable (any Error) -> Void)?>(nil)
    private let running = Mutex<Running?>(nil)

    /// - Parameters:
    ///   - metrics: additional metrics to serve at `/metrics`.
    ///   - logLevels: the process's log levels, which follow the dynamic configuration.
    package init(
        configuration: NodeConfiguration, metrics: MetricsRegistry = MetricsRegistry(),
        logLevels: LogThresholds? = nil, logger: Logger
    ) {
        self.configuration = configuration
        metricsCollector = NodeMetricsCollector(
            configuration, registry: metrics, logLevels: logLevels, logger: logger)
        self.logger = logger
        watchdog = DataLoopWatchdog(timeout: configuration.brokerStallTimeout)
        dataLoops = MultiThreadedEventLoopGroup(
            numberOfThreads: max(1, configuration.networkThreads), metricsDelegate: watchdog)
    }

    /// Called after a fatal disk or metadata error, when the broker must stop.
    package var onFailure: (@Sendable (any Error) -> Void)? {
        get { failureHandler.withLock { $0 } }
        set { failureHandler.withLock { $0 = newValue } }
    }

    /// Starts the broker and returns once it is unfenced.
    ///
    /// - Throws: if a directory belongs to another node, a port is in use, or the registration is rejected.
    package func start() async throws {
        let properties = try MetaProperties.check(
            configuration.metadataLogDirectory, nodeID: configuration.nodeID)
        let directories = try LogDirectoryScan(
            of: configuration.logDirectories, required: configuration.metadataLogDirectory,
            nodeID: configuration.nodeID, clusterID: properties.clusterID)
        let security = try NodeSecurity(configuration, logger: logger)
        let control = controlLoops.next()
        let data = Array(dataLoops.makeIterator())
        let components = try await control.submit {
            [configuration, watchdog, metricsCollector, logger] in
            try BrokerComponents(
                configuration: configuration, properties: properties,
                directories: directories, control: control, data: data, watchdog: watchdog,
                security: security, metricsCollector: metricsCollector, logger: logger,
                onFailure: { [weak self] in self?.onFailure?($0) })
        }.get()
        running.withLock { $0 = Running(components: components) }
        let handlers = try await control.submit { components.makeHandlers() }.get()
        let listeners = try await NodeListeners(
            configuration, handlers: handlers, security: security, memory: metricsCollector.memory,
            group: dataLoops,
            logger: logger.of(.connections))
        running.withLock { $0?.listeners = listeners }
        metricsCollector.add(listeners)
        try await control.submit { try components.start() }.get()
        try await components.register(listeners: listeners.all)
        try await components.lifecycle.waitUntilUnfenced()
    }

    /// Performs controlled shutdown, drains in-flight requests and closes every log cleanly.
    package func stop() async {
        let stopping = running.withLock { running in
            defer { running = nil }
            return running
        }
        if let stopping {
            let lifecycle = stopping.components.lifecycle
            if configuration.controlledShutdown, !lifecycle.isFenced, !lifecycle.hasEnded {
                let moved = await lifecycle.controlledShutdown(
                    within: Self.controlledShutdownTimeout)
                if !moved {
                    logger.warning("controlled shutdown did not complete; stopping anyway")
                }
            }
            lifecycle.stop()
            stopping.components.endStreams()
            await stopping.listeners?.stop(grace: Self.shutdownGracePeriod)
            await stopping.components.stop()
        }
        try? await dataLoops.shutdownGracefully()
        try? await controlLoops.shutdownGracefully()
    }
}
