import Configuration
import CoreMetrics
import Essentials
import Logging
import Node
import Telemetry

/// Writes each message of a node as one line on standard error.
///
/// As text that is time, level, node, message, then metadata; as JSON an object of the same.
struct NodeLogHandler: LogHandler {
    var metadata: Logger.Metadata = [:] {
        didSet { part = metadata[Logger.partKey].flatMap { LogLevels.Part(rawValue: "\($0)") } }
    }
    /// The node's name, such as `broker-1`.
    private let label: String
    private let format: NodeConfiguration.LogFormat
    private let thresholds: LogThresholds
    private let counts: LogCounts
    private var part: LogLevels.Part?
    /// What somebody has set for this logger alone.
    private var ownLevel: Logger.Level?

    init(
        label: String, format: NodeConfiguration.LogFormat, thresholds: LogThresholds,
        counts: LogCounts
    ) {
        self.label = label
        self.format = format
        self.thresholds = thresholds
        self.counts = counts
    }

    var logLevel: Logger.Level {
        get { ownLevel ?? thresholds.level(of: part) }
        set { ownLevel = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        counts.count(event.level)
        let time = ClockText.timestamp(SystemClock.unixMilliseconds)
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
        // A line break inside a message would look like a message of its own.
        return line.contains { $0.isNewline }
            ? line.split { $0.isNewline }.joined(separator: " ") : line
    }

    private func json(
        _ event: LogEvent, _ time: String, _ metadata: [(key: String, value: String)]
    ) -> String {
        let own = [
            ("time", time), ("level", event.level.rawValue), ("node", label),
            ("message", "\(event.message)"),
        ]
        // Parsers lose or refuse a repeated name, so a key that collides gets an underscore.
        let names = Set(own.map(\.0))
        let others = metadata.map { (names.contains($0.key) ? $0.key + "_" : $0.key, $0.value) }
        let members = (own + others).map { "\(jsonString($0)):\(jsonString($1))" }
        return "{\(members.joined(separator: ","))}"
    }
}

/// Counts the messages that somebody should look at, so that an alert can tell of them.
struct LogCounts: Sendable {
    private static let messages = Metric.counter(
        "millrace_log_messages_total", "Messages that were logged, by level, from warning on.")

    private let warnings: Counter
    private let errors: Counter
    private let criticals: Counter

    init(_ metrics: MetricsRegistry) {
        warnings = metrics.counter(Self.messages, [("level", "warning")])
        errors = metrics.counter(Self.messages, [("level", "error")])
        criticals = metrics.counter(Self.messages, [("level", "critical")])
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
