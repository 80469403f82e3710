package import Essentials

/// The log levels as Kafka's broker loggers (KIP-412): the default level is the root logger, and each component is one.
extension LogLevels {
    private static let root = "root"

    package static let loggers = [root] + Component.allCases.map(\.rawValue)

    /// Returns Kafka's name for the effective level of one of `loggers`.
    package func level(ofLogger name: String) -> String {
        self[Component(rawValue: name)].kafkaName
    }

    /// Sets a logger's level by its name in Kafka; `nil` makes the logger follow the root logger.
    ///
    /// - Throws: `INVALID_CONFIG` for an unknown logger or level, and `INVALID_REQUEST` if the root would have no level.
    package mutating func setLevel(_ text: String?, ofLogger name: String) throws(Failure) {
        guard Self.loggers.contains(name) else {
            throw Failure(
                .invalidConfig,
                "there is no such logger; use one of \(Self.loggers.joined(separator: ", "))")
        }
        let level = Level.allCases.first { $0.kafkaName == text }
        guard level != nil || text == nil else {
            throw Failure(
                .invalidConfig, "logger \(name) takes TRACE, DEBUG, INFO, WARN, ERROR or FATAL")
        }
        if let component = Component(rawValue: name) {
            components[component] = level
        } else if let level {
            defaultLevel = level
        } else {
            throw Failure(.invalidRequest, "the root logger needs a level; set it to INFO instead")
        }
    }
}

extension LogLevels.Level {
    fileprivate var kafkaName: String {
        switch self {
        case .trace: "TRACE"
        case .debug: "DEBUG"
        case .info, .notice: "INFO"
        case .warning: "WARN"
        case .error: "ERROR"
        case .critical: "FATAL"
        }
    }
}
