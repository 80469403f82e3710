import CommandSupport
import Essentials
import Millrace

/// The output of `millrace cluster --balance`: each broker's load relative to the mean.
struct ClusterBalance {
    let load: ClusterLoadDescription

    /// Extracts one load metric; brokers that have not reported it are excluded from the mean.
    private typealias LoadMetric = @Sendable (BrokerLoadDescription) -> Int64?

    private static let leaders: LoadMetric = { Int64($0.leaders) }
    private static let replicas: LoadMetric = { Int64($0.replicas) }
    private static let bytes: LoadMetric = { $0.metrics?.bytes }
    private static let bytesIn: LoadMetric = { $0.metrics?.bytesIn }
    private static let bytesOut: LoadMetric = { $0.metrics?.bytesOut }
    private static let requests: LoadMetric = { $0.metrics?.requests }

    /// Returns a broker's relative deviation from the mean (0.5 is 50% above), or `nil` without data.
    private func skew(_ metric: LoadMetric, of broker: BrokerLoadDescription) -> Double? {
        let values = load.brokers.compactMap(metric).map { Double($0) }
        let mean = values.reduce(0, +) / Double(max(1, values.count))
        guard mean > 0, let own = metric(broker) else { return nil }
        return Double(own) / mean - 1
    }

    private func cell(
        _ metric: LoadMetric, of broker: BrokerLoadDescription,
        _ text: (Int64) -> String = { "\($0)" }
    ) -> String {
        guard let value = metric(broker) else { return "-" }
        // Deviations below 5% are not shown.
        guard let skew = skew(metric, of: broker), abs(skew) >= 0.05 else { return text(value) }
        let percent = Int(min(abs(skew) * 100, 1e6).rounded())
        return "\(text(value)) (\(skew < 0 ? "-" : "+")\(percent)%)"
    }

    private func diskUsage(of broker: BrokerLoadDescription) -> Double? {
        guard let measured = broker.metrics, measured.diskTotalBytes > 0 else { return nil }
        return 1 - Double(measured.diskFreeBytes) / Double(measured.diskTotalBytes)
    }

    func print(_ output: OutputFormat) {
        var table = Table(
            "BROKER", "RACK", "LEADERS", "REPLICAS", "BYTES", "IN/S", "OUT/S", "REQUESTS/S", "DISK")
        for broker in load.brokers {
            table.add(
                "\(broker.id)", broker.rack ?? "-", cell(Self.leaders, of: broker),
                cell(Self.replicas, of: broker), cell(Self.bytes, of: broker, byteText),
                cell(Self.bytesIn, of: broker, byteText), cell(Self.bytesOut, of: broker, byteText),
                cell(Self.requests, of: broker),
                diskUsage(of: broker).map(percentText) ?? "-")
        }
        printResult(
            output,
            json: .object([
                ("brokers", .array(load.brokers.map(json))),
                ("balancerStatus", .string(load.balancerStatus)),
            ]), text: table.lines + ["", load.balancerStatus])
    }

    private func json(_ broker: BrokerLoadDescription) -> JSONValue {
        func number(_ value: Double?) -> JSONValue { value.map { .number($0) } ?? .null }
        let skews: [(String, LoadMetric)] = [
            ("leaders", Self.leaders), ("replicas", Self.replicas), ("bytes", Self.bytes),
            ("bytesIn", Self.bytesIn), ("bytesOut", Self.bytesOut), ("requests", Self.requests),
        ]
        return .object([
            ("id", JSONValue(broker.id)), ("rack", JSONValue(broker.rack)),
            ("leaders", JSONValue(broker.leaders)), ("replicas", JSONValue(broker.replicas)),
            ("bytes", JSONValue(broker.metrics?.bytes)),
            ("bytesIn", JSONValue(broker.metrics?.bytesIn)),
            ("bytesOut", JSONValue(broker.metrics?.bytesOut)),
            ("requests", JSONValue(broker.metrics?.requests)),
            ("diskTotalBytes", JSONValue(broker.metrics?.diskTotalBytes)),
            ("diskFreeBytes", JSONValue(broker.metrics?.diskFreeBytes)),
            ("skew", .object(skews.map { ($0.0, number(skew($0.1, of: broker))) })),
        ])
    }
}
