package import Telemetry

/// A node's health checks and metrics, which `MonitoringEndpoints` serves over HTTP.
package protocol Monitor: Sendable {
    /// Returns whether clients should be routed to this node.
    func readiness() async -> HealthStatus
    /// Returns whether the node can stop now without taking a partition below min ISR, or the quorum below a majority.
    func safeToStopStatus() async -> HealthStatus
    /// Adds all metrics; counters are never reset.
    func measure(into samples: inout MetricSamples) async
}

package enum HealthStatus: Sendable, Equatable {
    case healthy
    /// - Parameter reason: a human-readable explanation, with the next step if there is one.
    case unhealthy(reason: String)
}
