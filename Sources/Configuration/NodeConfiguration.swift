package import Essentials

/// The static configuration of a broker or controller.
///
/// Each property of `Settings` is available as a typed value, such as `configuration.segmentBytes`. Values are stored
/// as text and parsed on every access, so cache those that are needed per request.
@dynamicMemberLookup
package struct NodeConfiguration: Hashable, Sendable {
    package static let defaults = NodeConfiguration()

    /// The explicitly set values, by key.
    private var rawValues: [String: String] = [:]
    /// The origin of each explicitly set value, by key.
    package private(set) var origins: [String: ConfigurationOrigin] = [:]
    /// Messages about settings of Kafka that have no effect, for the node's log.
    package internal(set) var notices: [String] = []

    /// Creates an unvalidated default configuration for tests and tools.
    package init(nodeID: NodeID = NodeID(-1), role: Role = .broker) {
        self.nodeID = nodeID
        self.role = role
    }

    package subscript<Value>(dynamicMember path: KeyPath<Settings, Setting<Value>>) -> Value {
        get { self[Settings.all[keyPath: path]] }
        set { self[Settings.all[keyPath: path]] = newValue }
    }

    package subscript<Value>(setting: Setting<Value>) -> Value {
        get { rawValues[setting.id].flatMap(setting.read) ?? setting.defaultValue }
        set { rawValues[setting.id] = setting.write(newValue) }
    }

    /// Returns the printable value of a key.
    package func text(of key: ConfigurationKey) -> String { rawValues[key.name] ?? key.unsetText }
}

extension NodeConfiguration {
    /// Loads and validates a configuration from a file, the environment and `key=value` overrides.
    ///
    /// Later sources take precedence. Without a file, `KAFKA_*` variables take its place. The error lists all problems.
    /// - Parameter role: The role that the process was started with, which makes `process.roles` optional.
    package static func load(
        file: String?, environment: [String: String], overrides: [String], role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        var text: String?
        if let file { text = try PropertiesFile.read(file) }
        return try load(
            properties: text, path: file ?? "", environment: environment, overrides: overrides,
            role: role)
    }

    /// Loads a configuration from text, using `path` in error messages.
    package static func load(
        properties: String?, path: String, environment: [String: String], overrides: [String],
        role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        let loader = ConfigurationLoader(
            properties: properties, path: path, environment: environment, overrides: overrides,
            role: role)
        try ConfigurationError.throwIfAny(loader.problems)
        return loader.configuration
    }

    /// All node configuration keys, in the order in which `millrace config` prints them.
    package static let keys = Settings.declarations.compactMap(\.key)

    /// Every key with its value and origin, in the order of `keys`.
    package var settings: [(key: ConfigurationKey, value: String, origin: ConfigurationOrigin)] {
        Self.keys.map { ($0, text(of: $0), origin(of: $0.name)) }
    }

    /// The settings of single listeners, sorted by their full names.
    package var listenerSettings: [(name: String, value: String, origin: ConfigurationOrigin)] {
        rawValues.filter { ListenerKey($0.key) != nil }.sorted(by: <).map {
            ($0, $1, origin(of: $0))
        }
    }

    /// Returns the configuration with a listener's `listener.name.NAME.` settings in place of the general ones.
    package func forListener(_ listener: String) -> NodeConfiguration {
        var result = self
        for key in ListenerKey.supported {
            let name = ListenerKey(listener: listener, key: key).name
            guard let text = rawValues[name] else { continue }
            result.rawValues[key] = text
            result.origins[key] = origins[name]
        }
        return result
    }

    mutating func applyRole(_ role: Role) throws(ConfigurationError) {
        guard let origin = origins["process.roles"] else {
            return try set(
                "process.roles", to: role.rawValue,
                from: .commandLine(argument: "process.roles=\(role.rawValue)"))
        }
        guard role == self.role else {
            throw .conflict(
                at: origin,
                problem: "process.roles is \(self.role.rawValue), but this is a \(role.rawValue)",
                fix: "start it with `millrace \(self.role.rawValue)`")
        }
    }

    func origin(of key: String) -> ConfigurationOrigin { origins[key] ?? .builtIn }

    /// Parses `value` and assigns it to the key or alias `name`.
    package mutating func set(
        _ name: String, to value: String, from origin: ConfigurationOrigin
    ) throws(ConfigurationError) {
        guard let key = Self.definition(of: name) else {
            throw .unknownKey(
                name, at: origin, nearest: nearest(to: name, among: Self.keys.map(\.name)))
        }
        guard let text = key.canonical(value) else {
            throw .invalidValue(value, key: name, at: origin, expected: key.formatDescription)
        }
        let stored = ListenerKey(name)?.name ?? key.name
        rawValues[stored] = text
        origins[stored] = origin
    }

    /// Returns the key that `name` sets for the node or for one listener.
    static func definition(of name: String) -> ConfigurationKey? {
        guard let scoped = ListenerKey(name) else { return key(name) }
        return ListenerKey.supported.contains(scoped.key) ? key(scoped.key) : nil
    }

    /// Returns the key with the given name or alias, or `nil` if it is unknown.
    package static func key(_ name: String) -> ConfigurationKey? { keysByName[name] }

    private static let keysByName = Dictionary(
        uniqueKeysWithValues: keys.flatMap { key -> [(String, ConfigurationKey)] in
            let aliases = Settings.aliases.filter { $0.value == key.name }.map(\.key)
            return ([key.name] + aliases).map { ($0, key) }
        })
    static let keysByVariable = Dictionary(
        uniqueKeysWithValues: keysByName.map {
            (ConfigurationKey.environmentVariable(for: $0.key), $0.value)
        })
}
