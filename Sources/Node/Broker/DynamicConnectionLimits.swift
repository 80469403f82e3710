import Configuration
import Logging
import Metadata
import Network
import NodeCore
import Storage
import Synchronization

/// Applies the dynamic `max.connection*` configs to a broker's listeners.
final class DynamicConnectionLimits: Sendable {
    private let listeners: [String: Listener]
    private let configuration: NodeConfiguration
    private let logger: Logger
    private let latest: Mutex<PortLimits>
    /// Resolves the host names of overrides, which blocks; one thread keeps the changes in order.
    private let resolver = WorkerPool(name: "host-resolver", threads: 1)

    init(_ listeners: [String: Listener], configuration: NodeConfiguration, logger: Logger) {
        self.listeners = listeners
        self.configuration = configuration
        self.logger = logger
        latest = Mutex(PortLimits(configuration))
    }

    deinit { resolver.stop() }

    /// Starts to apply the limits in `image` if they have changed; called on the control loop.
    func update(_ image: MetadataImage) {
        let settings = image.settings(of: .broker(configuration.nodeID), node: configuration)
        let changed = latest.withLock { limits -> PortLimits? in
            let old = limits
            limits.maxConnections = settings.maxConnections
            limits.maxConnectionsPerHost = settings.maxConnectionsPerHost
            limits.maxConnectionsByHost = settings.maxConnectionsByHost
            limits.maxConnectionRate = settings.maxConnectionRate
            return limits == old ? nil : limits
        }
        guard let changed else { return }
        resolver.run { [listeners, configuration, logger] in
            // A listener's own limit takes precedence over the dynamic one.
            var general = configuration
            general.maxConnections = changed.maxConnections
            general.maxConnectionRate = changed.maxConnectionRate
            for (name, listener) in listeners {
                var limits = changed
                limits.maxConnections = general.forListener(name).maxConnections
                limits.maxConnectionRate = general.forListener(name).maxConnectionRate
                do {
                    try listener.limitConnections(to: limits)
                } catch {
                    logger.warning("ignored a connection limit", metadata: ["reason": "\(error)"])
                }
            }
        }
    }
}
