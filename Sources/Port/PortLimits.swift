/// How many connections a port keeps, and for how long.
package struct PortLimits: Sendable, Hashable {
    /// Connections that are open at once (`max.connections`).
    package var maxConnections = 10_000
    /// Connections that one IP address has open at once (`max.connections.per.ip`); `nil` for no limit.
    package var maxConnectionsPerHost: Int?
    /// Other limits for some IP addresses or host names (`max.connections.per.ip.overrides`).
    package var maxConnectionsByHost: [String: Int] = [:]
    /// How long a connection without a request is kept (`connections.max.idle.ms`); an eighth more at most.
    package var maxIdleTime: Duration = .seconds(600)
    /// How long a new connection may take to say which protocol it speaks.
    package var recognitionTimeout: Duration = .seconds(10)

    package init() {}
}
