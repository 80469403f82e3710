import CommandSupport
import Configuration
import CoreMetrics
import Essentials
import Logging
import NodeCore
import Telemetry

/// Writes each log message of a node as one line to standard error.
///
/// The text format is time, level, node, message and metadata. The JSON format is an object with the same fields.
struct NodeLogHandler: LogHandler {
    var metadata: Logger.Metadata = [:] {
        didSet {
            component = metadata[Logger.componentKey].flatMap {
                LogLevels.Component(rawValue: "\($0)")
            }
        }
    }
    /// The node's name, such as `broker-1`.
    private let label: String
    private let format: NodeConfiguration.LogFormat
    private let logLevels: LogThresholds
    private let counts: LogCounts
    private var component: LogLevels.Component?
    /// The level override of this logger, if any.
    private var levelOverride: Logger.Level?

    init(
        label: String, format: NodeConfiguration.LogFormat, logLevels: LogThresholds,
        counts: LogCounts
    ) {
        self.label = label
        self.format = format
        self.logLevels = logLevels
        self.counts = counts
    }

    var logLevel: Logger.Level {
        get { levelOverride ?? logLevels.level(of: component) }
        set { levelOverride = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        counts.count(event.level)
        let time = TimeFormat.timestamp(SystemClock.unixMilliseconds)
        let all = metadata.merging(event.metadata ?? [:]) { $1 }.sorted { $0.key < $1.key }
            .map { (key: $0.key, value: "\($0.value)") }
        switch format {
        case .text: printError(text(event, time, all))
        case .json: printError(json(event, time, all))
        }
    }

    private func text(
        _ event: LogEvent, _ time: String, _ metadata: [(key: String, value: String)]
    ) -> String {
        var line = "\(time) \(event.level.rawValue.uppercased()) \(label) \(event.message)"
        for (key, value) in metadata {
            let needsQuotes =
                value.isEmpty
                || value.unicodeScalars.contains {
                    $0.properties.isWhitespace || $0.properties.generalCategory == .control
                        || $0 == "\""
                }
            line += needsQuotes ? " \(key)=\(value.debugDescription)" : " \(key)=\(value)"
        }
        // A line break would make one message look like two.
        return line.contains { $0.isNewline }
            ? line.split { $0.isNewline }.joined(separator: " ") : line
    }

    private func json(
        _ event: LogEvent, _ time: String, _ metadata: [(key: String, value: String)]
    ) -> String {
        let standardFields = [
            ("time", time), ("level", event.level.rawValue), ("node", label),
            ("message", "\(event.message)"),
        ]
        // JSON parsers drop or reject duplicate keys, so a colliding key gets an underscore suffix.
        let names = Set(standardFields.map(\.0))
        let others = metadata.map { (names.contains($0.key) ? $0.key + "_" : $0.key, $0.value) }
        let members = (standardFields + others).map { "\(jsonString($0)):\(jsonString($1))" }
        return "{\(members.joined(separator: ","))}"
    }
}

/// Counts log messages at warning level and above, for alerting.
struct LogCounts: Sendable {
    private let warnings: Counter
    private let errors: Counter
    private let criticals: Counter

    init(_ metrics: MetricsRegistry) {
        warnings = metrics.counter(NodeMetrics.logMessages, [("level", "warning")])
        errors = metrics.counter(NodeMetrics.logMessages, [("level", "error")])
        criticals = metrics.counter(NodeMetrics.logMessages, [("level", "critical")])
    }

    func count(_ level: Logger.Level) {
        switch level {
        case .trace, .debug, .info, .notice: break
        case .warning: warnings.increment()
        case .error: errors.increment()
        case .critical: criticals.increment()
        }
    }
}
