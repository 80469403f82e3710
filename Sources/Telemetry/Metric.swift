import Essentials

/// The name, type and help text of a Prometheus metric.
///
/// Names follow https://prometheus.io/docs/practices/naming/: they end in the base unit (seconds or bytes), followed by
/// `_total` for counters.
package struct Metric: Sendable, Hashable {
    package enum Kind: String, Sendable {
        /// Increases monotonically from 0 at process start.
        case counter
        case gauge
        case histogram
    }

    package let name: String
    package let kind: Kind
    /// A one-sentence description.
    package let help: String

    package static func counter(_ name: String, _ help: String) -> Metric {
        invariant(name.hasSuffix("_total"), "the counter \(name) must end in _total")
        return Metric(name: name, kind: .counter, help: help)
    }

    package static func gauge(_ name: String, _ help: String) -> Metric {
        Metric(name: name, kind: .gauge, help: help)
    }

    /// - Parameter name: ends in `_seconds`, for a `DurationHistogram`.
    package static func histogram(_ name: String, _ help: String) -> Metric {
        Metric(name: name, kind: .histogram, help: help)
    }
}
