package import Essentials

/// The samples of one scrape, in version 0.0.4 of the Prometheus text format.
///
/// See https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format.
package struct MetricSamples: Sendable {
    package typealias Labels = [(name: String, value: String)]

    package static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    private struct Family {
        var metric: Metric
        var lines = ""
    }

    private var families: [Family] = []
    private var familyIndexes: [String: Int] = [:]

    package init() {}

    /// - Parameter labels: The labels, which must be unique among the samples of `metric`.
    package mutating func add(_ metric: Metric, _ value: some BinaryInteger, _ labels: Labels = [])
    {
        addLine(metric, "", labels, "\(value)")
    }

    package mutating func add(_ metric: Metric, _ value: Double, _ labels: Labels = []) {
        addLine(metric, "", labels, Self.text(of: value))
    }

    package mutating func add(_ metric: Metric, _ value: Duration, _ labels: Labels = []) {
        add(metric, Double(value.nanoseconds) / 1e9, labels)
    }

    /// Adds a histogram that has the buckets of `DurationHistogram.prometheus`.
    package mutating func add(
        _ metric: Metric, _ histogram: DurationHistogram, _ labels: Labels = []
    ) {
        var count = 0
        for (bound, bucket) in zip(DurationHistogram.prometheusLabels, histogram.counts) {
            count += bucket
            addLine(metric, "_bucket", labels + [("le", bound)], "\(count)")
        }
        addLine(metric, "_sum", labels, Self.text(of: Double(histogram.sum.nanoseconds) / 1e9))
        addLine(metric, "_count", labels, "\(count)")
    }

    private mutating func addLine(
        _ metric: Metric, _ suffix: String, _ labels: Labels, _ value: String
    ) {
        let index = familyIndexes[metric.name] ?? families.count
        if index == families.count {
            familyIndexes[metric.name] = index
            families.append(Family(metric: metric))
        }
        families[index].lines += "\(metric.name)\(suffix)\(Self.text(of: labels)) \(value)\n"
    }

    private static func text(of labels: Labels) -> String {
        if labels.isEmpty { return "" }
        let pairs = labels.map { "\($0.name)=\"\(escaped($0.value, quotes: true))\"" }
        return "{\(pairs.joined(separator: ","))}"
    }

    private static func text(of value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value > 0 ? "+Inf" : "-Inf" }
        return "\(value)"
    }

    private static func escaped(_ text: String, quotes: Bool) -> String {
        var escaped = ""
        for character in text.unicodeScalars {
            switch character {
            case "\\": escaped += "\\\\"
            case "\n": escaped += "\\n"
            case "\"" where quotes: escaped += "\\\""
            default: escaped.unicodeScalars.append(character)
            }
        }
        return escaped
    }
}

extension MetricSamples: CustomStringConvertible {
    /// The body of the `/metrics` response.
    package var description: String {
        families.reduce(into: "") { text, family in
            let name = family.metric.name
            text += "# HELP \(name) \(Self.escaped(family.metric.help, quotes: false))\n"
            text += "# TYPE \(name) \(family.metric.kind.rawValue)\n"
            text += family.lines
        }
    }
}
