package import Configuration
package import Logging
import Synchronization

/// The current log levels, which all loggers read for every message so that they can change at run time.
package final class LogThresholds: Sendable {
    private static let bits = 3
    private static let levels: [Logger.Level] = [
        .trace, .debug, .info, .notice, .warning, .error, .critical,
    ]

    /// The default level and each component's level, packed so that a lookup is a single load.
    private let packed: Atomic<UInt64>

    package init(_ levels: LogLevels) {
        packed = Atomic(Self.pack(levels))
    }

    package func update(_ levels: LogLevels) {
        packed.store(Self.pack(levels), ordering: .relaxed)
    }

    /// Returns a component's level, or the default level for `nil`.
    package func level(of part: LogLevels.Part?) -> Logger.Level {
        let index = (packed.load(ordering: .relaxed) >> (Self.place(of: part) * Self.bits)) & 7
        return Self.levels[Int(index)]
    }

    private static func pack(_ levels: LogLevels) -> UInt64 {
        ([nil] + LogLevels.Part.allCases).reduce(0) { packed, part in
            let level = LogLevels.Level.allCases.firstIndex(of: levels[part]) ?? 0
            return packed | UInt64(level) << (place(of: part) * bits)
        }
    }

    private static func place(of part: LogLevels.Part?) -> Int {
        switch part {
        case nil: 0
        case .connections?: 1
        case .calls?: 2
        case .replicas?: 3
        case .groups?: 4
        case .quorum?: 5
        case .controller?: 6
        case .audit?: 7
        }
    }
}

extension Logger {
    /// The metadata key for the component that logged a message.
    package static let partKey = "part"

    /// Returns this logger for a component, which may have its own level.
    package func of(_ part: LogLevels.Part) -> Logger {
        var logger = self
        logger[metadataKey: Self.partKey] = "\(part.rawValue)"
        return logger
    }
}
