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
    package func level(of component: LogLevels.Component?) -> Logger.Level {
        let index = (packed.load(ordering: .relaxed) >> (Self.slot(of: component) * Self.bits)) & 7
        return Self.levels[Int(index)]
    }

    private static func pack(_ levels: LogLevels) -> UInt64 {
        ([nil] + LogLevels.Component.allCases).reduce(0) { packed, component in
            let level = LogLevels.Level.allCases.firstIndex(of: levels[component]) ?? 0
            return packed | UInt64(level) << (slot(of: component) * bits)
        }
    }

    private static func slot(of component: LogLevels.Component?) -> Int {
        switch component {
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
    package static let componentKey = "part"

    /// Returns this logger for a component, which may have its own level.
    package func of(_ component: LogLevels.Component) -> Logger {
        var logger = self
        logger[metadataKey: Self.componentKey] = "\(component.rawValue)"
        return logger
    }
}
