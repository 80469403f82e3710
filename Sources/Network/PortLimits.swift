/// A listener's connection limits and timeouts.
package struct PortLimits: Sendable, Hashable {
    /// The maximum number of open connections (`max.connections`).
    package var maxConnections = 10_000
    /// The maximum per IP address (`max.connections.per.ip`); `nil` for no limit.
    package var maxConnectionsPerHost: Int?
    /// Overrides by IP address or host name (`max.connections.per.ip.overrides`).
    package var maxConnectionsByHost: [String: Int] = [:]
    /// The maximum number of new connections per second (`max.connection.creation.rate`); `nil` for no limit.
    package var maxConnectionRate: Int?
    /// The idle timeout (`connections.max.idle.ms`); it may be exceeded by an eighth.
    package var maxIdleTime: Duration = .seconds(600)
    /// How long a new connection may take to send enough bytes for protocol detection.
    package var detectionTimeout: Duration = .seconds(10)

    package init() {}
}
