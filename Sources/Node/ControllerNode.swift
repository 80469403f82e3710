package import Configuration
import Essentials
package import Logging
import Metadata
import NIOCore
import NIOPosix
package import NodeCore
import Port
import Quorum
import RPC
import Storage
import Synchronization
package import Telemetry

/// One controller process: a voter of the metadata quorum, and the active controller while it leads.
///
/// Connections, Raft and decisions all run on one event loop; only disk writes have threads of their own.
package final class ControllerNode: Sendable {
    private enum State {
        case new
        case running(ControllerParts, NodeListeners)
        case stopped
    }

    private let configuration: NodeConfiguration
    private let measures: NodeMeasures
    private let logger: Logger
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    // A lock, because starting and stopping may come from different tasks; held for a moment.
    private let state = Mutex(State.new)
    private let failureHandler = Mutex<(@Sendable (any Error) -> Void)?>(nil)

    /// - Parameters:
    ///   - metrics: what is served at `/metrics` besides what the node measures itself.
    ///   - thresholds: where the process's loggers look how much is logged; follow the cluster's configs.
    package init(
        configuration: NodeConfiguration, metrics: MetricsRegistry = MetricsRegistry(),
        thresholds: LogThresholds? = nil, logger: Logger
    ) {
        self.configuration = configuration
        measures = NodeMeasures(
            configuration, registry: metrics, thresholds: thresholds, logger: logger)
        self.logger = logger
    }

    /// Called when the node has stopped by itself, because its metadata log is damaged, can't be
    /// written, or holds what this release does not understand.
    ///
    /// Set before `start`.
    package var onFailure: (@Sendable (any Error) -> Void)? {
        get { failureHandler.withLock { $0 } }
        set { failureHandler.withLock { $0 = newValue } }
    }

    /// Opens the metadata log, joins the quorum and serves; a node is started once.
    ///
    /// - Throws: when the directory is not this node's, the log is damaged, or the port is taken.
    package func start() async throws {
        let properties = try MetaProperties.check(
            configuration.metadataLogDirectory, nodeID: configuration.nodeID)
        let security = try NodeSecurity(configuration, logger: logger)
        let loop = group.next()
        let parts = ControllerParts(
            configuration: configuration, properties: properties, eventLoop: loop,
            security: security, measures: measures, logger: logger
        ) { [weak self] in self?.fail($0) }
        let router = try await loop.submit { try parts.start() }.get()
        let door = RPCDoor(
            router, limits: RPCLimits(configuration), log: measures.callLog,
            callers: security.authenticator,
            logger: logger.of(.connections))
        measures.add(door.meters)
        let listeners: NodeListeners
        do {
            listeners = try await NodeListeners(
                configuration, doors: [door, door.http1], security: security,
                memory: measures.memory, group: group,
                logger: logger.of(.connections))
            measures.add(listeners)
        } catch {
            await parts.stop()
            throw error
        }
        let isRunning = state.withLock { state in
            guard case .new = state else { return false }
            state = .running(parts, listeners)
            return true
        }
        if !isRunning {
            await listeners.stop(grace: .zero)
            await parts.stop()
        }
    }

    /// Stops this node because it can't go on, and then reports the error.
    private func fail(_ error: any Error) {
        let handler = failureHandler.withLock { $0 }
        // This may run on the loop that `stop` shuts down, so `stop` must not be waited for here.
        Task {
            await stop()
            handler?(error)
        }
    }

    /// Hands the leadership over if it has it, lets calls end, and closes everything.
    package func stop() async {
        let old = state.withLock { state in
            defer { state = .stopped }
            return state
        }
        switch old {
        case .stopped: return
        case .new: break
        case .running(let parts, let listeners):
            await parts.stop()
            await listeners.stop(grace: .milliseconds(500))
        }
        try? await group.shutdownGracefully()
    }
}
