internal import Essentials

/// One thing that is measured, under the name by which Prometheus knows it.
///
/// Names follow Prometheus' conventions (https://prometheus.io/docs/practices/naming/): the unit at the end, in
/// seconds or bytes, and `_total` after that for what only grows.
package struct Metric: Sendable, Hashable {
    package enum Kind: String, Sendable {
        /// Only grows, from 0 at the start of the process.
        case counter
        case gauge
        case histogram
    }

    package let name: String
    package let kind: Kind
    /// What it says, in a sentence.
    package let help: String

    package static func counter(_ name: String, _ help: String) -> Metric {
        invariant(name.hasSuffix("_total"), "the counter \(name) has to end in _total")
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
