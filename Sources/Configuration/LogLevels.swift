/// A node's default log level and its overrides per component.
///
/// The text form is `info` or `info,replicas=debug,kafka=trace`.
package struct LogLevels: Hashable, Sendable {
    /// A minimum severity, named as in swift-log.
    package enum Level: String, Hashable, Sendable, CaseIterable {
        case trace, debug, info, notice, warning, error, critical
    }

    /// A component with its own log level.
    package enum Component: String, Hashable, Sendable, CaseIterable {
        /// The lifecycle of connections, for all protocols.
        case connections
        /// Slow requests, and requests that failed with a server error.
        case calls
        /// Partitions, logs and replication.
        case replicas
        /// Consumer groups.
        case groups
        /// The voters and observers of the metadata quorum.
        case quorum
        /// The decisions of the active controller.
        case controller
        /// Denied requests, and changes to users, ACLs and quotas.
        case audit
    }

    package var defaultLevel = Level.info
    package var components: [Component: Level] = [:]

    package init(_ defaultLevel: Level = .info, _ components: [Component: Level] = [:]) {
        self.defaultLevel = defaultLevel
        self.components = components
    }

    package subscript(component: Component?) -> Level {
        component.flatMap { components[$0] } ?? defaultLevel
    }
}

extension LogLevels: CustomStringConvertible {
    static let formatDescription =
        "a level (\(Level.allCases.map(\.rawValue).joined(separator: ", "))), with optional overrides for "
        + Component.allCases.map(\.rawValue).joined(separator: ", ") + ", as in info,replicas=debug"

    /// Parses the text form, failing on an unknown or repeated level or component.
    package init?(_ text: String) {
        self.init()
        var hasDefaultLevel = false
        for item in ValueFormat.items(of: text.lowercased()) {
            let words = item.split(separator: "=", omittingEmptySubsequences: false)
                .map { $0.trimmingWhitespace }
            guard let last = words.last, let level = Level(rawValue: last) else { return nil }
            if words.count == 1, !hasDefaultLevel {
                defaultLevel = level
                hasDefaultLevel = true
            } else if words.count == 2, let component = Component(rawValue: words[0]),
                components[component] == nil
            {
                components[component] = level
            } else {
                return nil
            }
        }
    }

    package var description: String {
        let others = components.map { "\($0.rawValue)=\($1.rawValue)" }.sorted()
        return ([defaultLevel.rawValue] + others).joined(separator: ",")
    }
}
