package import Telemetry

/// What monitoring may ask of a node; `MonitoringPages` has it answered over HTTP.
package protocol Monitor: Sendable {
    /// Whether clients should be sent here.
    func readiness() async -> HealthVerdict
    /// Whether the node may be stopped, as things are now, without anybody else missing it.
    func safetyOfStop() async -> HealthVerdict
    /// Adds everything that is measured; counters are never reset.
    func measure(into samples: inout MetricSamples) async
}

/// Whether something is as it should be.
package enum HealthVerdict: Sendable, Equatable {
    case good
    /// - Parameter reason: for people; says what to do where something can be done.
    case bad(reason: String)
}
