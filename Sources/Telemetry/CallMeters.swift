internal import Essentials
internal import Synchronization

/// Counts the calls that come to a node by one protocol: how long they take, and what they fail with.
package final class CallMeters: Sendable {
    package static let duration = Metric.histogram(
        "millrace_call_duration_seconds",
        "How long calls took from their first byte until they were answered, without what they waited for new records."
    )
    package static let errors = Metric.counter(
        "millrace_call_errors_total", "Calls that failed, by the name of the error.")
    package static let openStreams = Metric.gauge(
        "millrace_open_streams", "Calls under way that last for as long as both sides want.")

    private let protocolName: String
    private let methods: [String]
    // A lock, because event loops come here for their meters, with each new connection.
    private let meters = Mutex<[ObjectIdentifier: CallMeter]>([:])

    /// - Parameter methods: their names; a method is known to the meters by its place here.
    package init(protocol name: String, methods: [String]) {
        protocolName = name
        self.methods = methods
    }

    /// The meter of one event loop.
    package func meter(of eventLoop: AnyObject) -> CallMeter {
        meters.withLock { meters in
            let id = ObjectIdentifier(eventLoop)
            if let meter = meters[id] { return meter }
            let meter = CallMeter(methodCount: methods.count)
            meters[id] = meter
            return meter
        }
    }

    /// Adds what was counted on all event loops; nothing for methods that nobody has called.
    package func collect(into samples: inout MetricSamples) {
        let meters = meters.withLock { Array($0.values) }
        for (method, name) in methods.enumerated() {
            let labels = [(name: "protocol", value: protocolName), (name: "method", value: name)]
            var latencies = DurationHistogram.prometheus
            var errors: [String: Int] = [:]
            var openStreams = 0
            for meter in meters {
                latencies += meter.latencies(of: method)
                errors.merge(meter.errors(of: method), uniquingKeysWith: +)
                openStreams += meter.openStreamCount(of: method)
            }
            if latencies.count > 0 { samples.add(Self.duration, latencies, labels) }
            for (error, count) in errors.sorted(by: { $0.key < $1.key }) {
                samples.add(Self.errors, count, labels + [(name: "error", value: error)])
            }
            if openStreams != 0 { samples.add(Self.openStreams, openStreams, labels) }
        }
    }
}
