package import Configuration
package import Logging
import Synchronization

/// How much is logged now: the loggers of a process look here for every message, so that it can be changed while they
/// are in use.
package final class LogThresholds: Sendable {
    private static let bits = 3
    private static let levels: [Logger.Level] = [
        .trace, .debug, .info, .notice, .warning, .error, .critical,
    ]

    /// The level of each part by its place, and above them the general one: a look costs a single load.
    private let packed: Atomic<UInt64>

    package init(_ levels: LogLevels) {
        packed = Atomic(Self.pack(levels))
    }

    package func update(_ levels: LogLevels) {
        packed.store(Self.pack(levels), ordering: .relaxed)
    }

    /// - Parameter part: `nil` for what belongs to none.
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
    /// The metadata key that tells which part of a node a message comes from.
    package static let partKey = "part"

    /// The same logger for one part of a node, which may have a level of its own.
    package func of(_ part: LogLevels.Part) -> Logger {
        var logger = self
        logger[metadataKey: Self.partKey] = "\(part.rawValue)"
        return logger
    }
}
