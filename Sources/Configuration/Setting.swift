/// The declaration of a setting: its names, type, default, bounds, scope and documentation.
///
/// Parsing, validation and help output all derive from it. It is a class so that lookups copy nothing.
package final class Setting<Value: Sendable>: Sendable {
    /// The key in a node's static configuration, or `nil` if the setting has none.
    package let key: ConfigurationKey?
    /// The dynamic topic, broker or cluster config, or `nil` if the setting is static.
    package let config: ConfigDefinition?
    package let defaultValue: Value
    private let type: SettingType<Value>

    private init(
        _ node: StaticKey?, _ config: (name: String, scope: ConfigDefinition.Scope)?,
        _ type: SettingType<Value>, _ defaultValue: Value, _ defaultText: String?,
        _ documentation: String, brokerName: String? = nil
    ) {
        let defaultText = defaultText ?? type.write(defaultValue) ?? ""
        self.defaultValue = defaultValue
        self.type = type
        key = node.map { ConfigurationKey($0, type, defaultValue, defaultText, documentation) }
        self.config = config.map { name, scope in
            ConfigDefinition(
                name: name, scope: scope, values: type.format, defaultValue: defaultText,
                documentation: documentation, nodeKey: node?.name,
                usesNodeValue: node?.appliesToExistingTopics ?? false,
                brokerName: brokerName ?? node?.name,
                canonical: { text in type.read(text).map { type.write($0) ?? "" } })
        }
    }

    /// Declares a static node setting.
    ///
    /// - Parameter defaultText: A description of the default if it is derived.
    convenience init(
        _ name: String, _ type: SettingType<Value>, default defaultValue: Value,
        _ defaultText: String? = nil, documentation: String
    ) {
        self.init(StaticKey(name), nil, type, defaultValue, defaultText, documentation)
    }

    /// Declares a topic config, which can also be set cluster-wide.
    ///
    /// - Parameters:
    ///   - node: The static key that provides the default.
    ///   - brokerName: Kafka's name for the dynamic default, if it is not that of `node`.
    convenience init(
        topic name: String, node: StaticKey? = nil, brokerName: String? = nil,
        _ type: SettingType<Value>,
        default defaultValue: Value, _ defaultText: String? = nil, documentation: String
    ) {
        self.init(
            node, (name, .topics), type, defaultValue, defaultText, documentation,
            brokerName: brokerName)
    }

    /// Declares a group config.
    convenience init(
        group name: String, _ type: SettingType<Value>, default defaultValue: Value,
        documentation: String
    ) {
        self.init(nil, (name, .groups), type, defaultValue, nil, documentation)
    }

    /// Declares a dynamic broker config that has no static key.
    convenience init(
        dynamicBroker name: String, _ type: SettingType<Value>, default defaultValue: Value,
        documentation: String
    ) {
        self.init(nil, (name, .brokers), type, defaultValue, nil, documentation, brokerName: name)
    }

    /// Declares a dynamic broker config, which can also be set cluster-wide or statically under the same name.
    convenience init(
        broker name: String, _ type: SettingType<Value>, default defaultValue: Value,
        _ defaultText: String? = nil, documentation: String
    ) {
        self.init(StaticKey(name), (name, .brokers), type, defaultValue, defaultText, documentation)
    }

    /// Declares a cluster config, which defaults to the active controller's static configuration.
    convenience init(
        cluster name: String, node: StaticKey, _ type: SettingType<Value>,
        default defaultValue: Value, _ defaultText: String? = nil, documentation: String
    ) {
        self.init(node, (name, .cluster), type, defaultValue, defaultText, documentation)
    }

    /// The name under which `NodeConfiguration` stores the value.
    var id: String { key?.name ?? config?.name ?? "" }

    /// The name of the dynamic config, or else of the static key.
    package var name: String { config?.name ?? key?.name ?? "" }

    /// Parses a value, returning `nil` if `text` is invalid.
    package func read(_ text: String) -> Value? { type.read(text) }

    /// Formats a value, returning `nil` if it means "not set".
    package func write(_ value: Value) -> String? { type.write(value) }
}

/// The static key that provides the default of a dynamic config, and how the two differ.
struct StaticKey: ExpressibleByStringLiteral {
    let name: String
    /// The bounds, if they differ from the config's.
    var bounds: ClosedRange<Int64>?
    /// A description of the default, if it differs from the config's.
    var defaultText: String?
    /// Whether the value applies to existing topics, instead of being copied into each new topic.
    var appliesToExistingTopics = true

    init(
        _ name: String, _ bounds: ClosedRange<Int64>? = nil, default defaultText: String? = nil,
        appliesToExistingTopics: Bool = true
    ) {
        self.name = name
        self.bounds = bounds
        self.defaultText = defaultText
        self.appliesToExistingTopics = appliesToExistingTopics
    }

    init(stringLiteral name: String) { self.init(name) }
}

/// A type-erased `Setting`, which `Settings` finds by reflection.
protocol DeclaredSetting: Sendable {
    var key: ConfigurationKey? { get }
    var config: ConfigDefinition? { get }
}

extension Setting: DeclaredSetting {}
