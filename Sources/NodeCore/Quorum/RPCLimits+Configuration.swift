package import Configuration
package import Port
package import RPC

extension RPCLimits {
    /// What a node's server allows its clients.
    package init(_ configuration: NodeConfiguration) {
        self.init()
        maxMessageBytes = configuration.requestMaxBytes
    }
}

extension MemoryLimits {
    /// The sizes of a node's memory pools.
    package init(_ configuration: NodeConfiguration) {
        self.init()
        requests = configuration.queuedMaxRequestBytes
        responses = configuration.queuedMaxResponseBytes
        unauthenticated = configuration.queuedMaxUnauthenticatedBytes
    }
}

extension PortLimits {
    /// How many connections a node keeps, and for how long.
    package init(_ configuration: NodeConfiguration) {
        self.init()
        maxConnections = configuration.maxConnections
        maxConnectionsPerHost = configuration.maxConnectionsPerHost
        maxConnectionsByHost = configuration.maxConnectionsByHost
        maxIdleTime = configuration.connectionsMaxIdle
    }
}
