package import Configuration
package import Network
package import RPC

extension RPCLimits {
    package init(_ configuration: NodeConfiguration) {
        self.init()
        maxMessageBytes = configuration.requestMaxBytes
    }
}

extension MemoryLimits {
    package init(_ configuration: NodeConfiguration) {
        self.init()
        requests = configuration.queuedMaxRequestBytes
        responses = configuration.queuedMaxResponseBytes
        unauthenticated = configuration.queuedMaxUnauthenticatedBytes
    }
}

extension PortLimits {
    package init(_ configuration: NodeConfiguration) {
        self.init()
        maxConnections = configuration.maxConnections
        maxConnectionsPerHost = configuration.maxConnectionsPerHost
        maxConnectionsByHost = configuration.maxConnectionsByHost
        maxConnectionRate = configuration.maxConnectionRate
        maxIdleTime = configuration.connectionsMaxIdle
    }
}
