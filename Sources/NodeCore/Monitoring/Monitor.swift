package import Telemetry

/// A node's health checks and metrics, which `MonitoringEndpoints` serves over HTTP.
package protocol Monitor: Sendable {
    /// Returns whether clients should be routed to this node.
    func readiness() async -> HealthVerdict
    /// Returns whether the node can stop now without taking a partition below min ISR, or the quorum below a majority.
    func safetyOfStop() async -> HealthVerdict
    /// Adds all metrics; counters are never reset.
    func measure(into samples: inout MetricSamples) async
}

package enum HealthVerdict: Sendable, Equatable {
    case good
    /// - Parameter reason: a human-readable explanation, with the next step if there is one.
    case bad(reason: String)
}
