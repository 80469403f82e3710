package import Essentials

/// The definition of a dynamic topic, broker, cluster or group config.
package struct ConfigDefinition: Sendable {
    package enum Scope: Equatable, Sendable {
        /// Set per topic, or as the default for all topics of the cluster or of a broker.
        case topics
        /// Set per broker, or cluster-wide as the default for all brokers.
        case brokers
        /// Set only cluster-wide.
        case cluster
        /// Set per group (KIP-848).
        case groups
    }

    package let name: String
    package let scope: Scope
    package let values: ValueFormat
    package let defaultValue: String
    package let documentation: String
    /// The static node configuration key that provides the default, if any.
    package let nodeKey: String?
    /// Whether that default also applies to existing topics, not only to new ones.
    package let usesNodeValue: Bool
    /// Kafka's name for it as a broker config, such as `log.retention.ms`; `nil` if it has none.
    package let brokerName: String?
    /// Returns the standard spelling of the value that takes effect, or `nil` if the text is malformed.
    package let canonical: @Sendable (String) -> String?

    /// Returns a user-facing message if `value` is invalid, or `nil` if it is valid.
    package func validationError(for value: String) -> String? {
        guard value.utf8.count <= values.maxBytes else {
            return "\(name) takes at most \(values.maxBytes) characters"
        }
        let value = value.trimmingWhitespace
        if values.allows(value), canonical(value) != nil { return nil }
        if case .integer = values, values.allows(value) {
            return "\(name) takes \(values.dynamicConfigDescription), except \(value)"
        }
        return "\(name) takes \(values.dynamicConfigDescription), not '\(value)'"
    }

    /// All dynamic configs, sorted by name.
    package static let all: [ConfigDefinition] =
        Settings.declarations.compactMap(\.config).sorted { $0.name < $1.name }

    private static let byName = Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0) })

    package static func named(_ name: String) -> ConfigDefinition? { byName[name] }

    private static let byBrokerName = Dictionary(
        uniqueKeysWithValues: all.compactMap { config in config.brokerName.map { ($0, config) } })

    /// Returns the config that has this name in Millrace, or among Kafka's broker configs.
    package static func named(forBroker name: String) -> ConfigDefinition? {
        byName[name] ?? byBrokerName[name]
    }

    /// Whether the config is only stored and described, which its documentation says first.
    package var hasNoEffect: Bool { documentation.hasPrefix("Has no effect") }

    /// Whether a broker can have its own value.
    ///
    /// Three topic configs affect the controller's leader elections, so they must be the same on all replicas.
    package var isPerBroker: Bool {
        let all = Settings.all
        return switch scope {
        case .brokers: true
        case .topics:
            brokerName != nil
                && ![
                    all.minInSyncReplicas.name, all.allowsUncleanElection.name,
                    all.flushPolicy.name,
                ]
                .contains(name)
        case .cluster, .groups: false
        }
    }

    /// Validates user-supplied topic configs.
    ///
    /// - Throws: INVALID_CONFIG for the first invalid config in name order.
    package static func validate(topicConfigs configs: [String: String]) throws(Failure) {
        for (name, value) in configs.sorted(by: { $0.key < $1.key }) {
            guard let definition = named(name), definition.scope == .topics else {
                throw .unknownConfig(
                    "there is no topic config '\(name)'", name,
                    all.filter { $0.scope == .topics }.map(\.name))
            }
            if let problem = definition.validationError(for: value) {
                throw Failure(.invalidConfig, problem)
            }
        }
    }
}

extension Failure {
    /// Returns the error for an unknown config, which suggests the most similar known name.
    package static func unknownConfig(
        _ problem: String, _ name: String, _ known: [String]
    ) -> Failure {
        let advice =
            nearest(to: name, among: known).map { "did you mean '\($0)'?" }
            ?? "`millrace config describe --cluster` lists all configs"
        return Failure(.invalidConfig, "\(problem); \(advice)")
    }
}
