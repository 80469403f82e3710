import Essentials
import Synchronization

/// The latency and error metrics of the requests that a node receives over one protocol.
package final class CallMeters: Sendable {
    // MARK: Requests

    // Labels: protocol, method
    // Kafka: kafka.network:type=RequestMetrics,name=TotalTimeMs
    // Kafka: kafka.network:type=RequestMetrics,name=RequestsPerSec
    package static let duration = Metric.histogram(
        "millrace_request_duration_seconds",
        "Time from a request's first byte to its response, excluding time spent waiting for new records."
    )
    // Labels: protocol, method, error
    // Kafka: kafka.network:type=RequestMetrics,name=ErrorsPerSec
    package static let errors = Metric.counter(
        "millrace_request_errors_total", "Failed requests, by error name.")
    // Labels: protocol, method
    package static let openStreams = Metric.gauge(
        "millrace_open_streams", "Number of open streaming calls.")

    // MARK: Meters

    private let protocolName: String
    private let methods: [String]
    // Locked because event loops look up their meter for each new connection.
    private let meters = Mutex<[ObjectIdentifier: CallMeter]>([:])

    /// - Parameter methods: The method names. Meters identify a method by its index in this array.
    package init(protocol name: String, methods: [String]) {
        protocolName = name
        self.methods = methods
    }

    /// Returns the meter of an event loop, creating it if necessary.
    package func meter(of eventLoop: AnyObject) -> CallMeter {
        meters.withLock { meters in
            let id = ObjectIdentifier(eventLoop)
            if let meter = meters[id] { return meter }
            let meter = CallMeter(methodCount: methods.count)
            meters[id] = meter
            return meter
        }
    }

    /// Adds the totals of all event loops, omitting methods that were never called.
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
