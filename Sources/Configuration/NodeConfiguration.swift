package import Essentials

/// The static configuration of a broker or controller.
///
/// Each property of `Settings` is available as a typed value, such as `configuration.segmentBytes`. Values are stored
/// as text and parsed on every access, so cache those that are needed per request.
@dynamicMemberLookup
package struct NodeConfiguration: Hashable, Sendable {
    package static let defaults = NodeConfiguration()

    /// The explicitly set values, by key.
    private var texts: [String: String] = [:]
    /// The origin of each explicitly set value, by key.
    package private(set) var origins: [String: ConfigurationOrigin] = [:]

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
        get { texts[setting.id].flatMap(setting.read) ?? setting.defaultValue }
        set { texts[setting.id] = setting.write(newValue) }
    }

    /// Returns the printable value of a key.
    package func text(of key: ConfigurationKey) -> String { texts[key.name] ?? key.unsetText }
}

extension NodeConfiguration {
    /// Loads and validates a configuration from a file, the environment and `key=value` overrides.
    ///
    /// Later sources take precedence.
    /// - Parameter role: The role that the process was started with, which makes `process.roles` optional.
    package static func load(
        file: String?, environment: [String: String], overrides: [String], role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        var text: String?
        if let file { text = try readFile(file) }
        return try load(
            properties: text, path: file ?? "", environment: environment, overrides: overrides,
            role: role)
    }

    /// Loads a configuration from text, using `path` in error messages.
    package static func load(
        properties: String?, path: String, environment: [String: String], overrides: [String],
        role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        var configuration = NodeConfiguration()
        if let properties {
            var lines: [String: Int] = [:]
            for entry in try PropertiesFile.parse(properties, path: path) {
                let origin = ConfigurationOrigin.file(path: path, line: entry.line)
                let name = Settings.aliases[entry.key] ?? entry.key
                if let first = lines.updateValue(entry.line, forKey: name) {
                    throw .duplicateKey(entry.key, at: origin, firstLine: first)
                }
                try configuration.set(entry.key, to: entry.value, from: origin)
            }
        }
        try configuration.apply(environment: environment)
        for argument in overrides {
            let origin = ConfigurationOrigin.commandLine(argument: argument)
            guard let separator = argument.firstIndex(of: "=") else {
                throw .malformed(origin, text: argument)
            }
            try configuration.set(
                argument[..<separator].trimmingWhitespace,
                to: argument[argument.index(after: separator)...].trimmingWhitespace, from: origin)
        }
        if let role { try configuration.applyRole(role) }
        configuration.deriveDefaults()
        try configuration.validate()
        return configuration
    }

    /// All node configuration keys, in the order in which `millrace config` prints them.
    package static let keys = Settings.declarations.compactMap(\.key)

    /// Every key with its value and origin, in the order of `keys`.
    package var settings: [(key: ConfigurationKey, value: String, origin: ConfigurationOrigin)] {
        Self.keys.map { ($0, text(of: $0), origin(of: $0.name)) }
    }

    private mutating func applyRole(_ role: Role) throws(ConfigurationError) {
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
        guard let key = Self.key(name) else {
            throw .unknownKey(
                name, at: origin, nearest: nearest(to: name, among: Self.keys.map(\.name)))
        }
        guard let text = key.canonical(value) else {
            throw .invalidValue(value, key: name, at: origin, expected: key.form)
        }
        texts[key.name] = text
        origins[key.name] = origin
    }

    private mutating func apply(environment: [String: String]) throws(ConfigurationError) {
        // Sorted so that the reported error is deterministic.
        for (variable, value) in environment.sorted(by: { $0.key < $1.key }) {
            guard variable.hasPrefix("MILLRACE_"), !Self.isUnrelated(variable) else { continue }
            let origin = ConfigurationOrigin.environment(variable: variable)
            guard let key = Self.keysByVariable[variable] else {
                throw .unknownKey(
                    variable, at: origin,
                    nearest: nearest(to: variable, among: Self.keys.map(\.environmentVariable)))
            }
            try set(key.name, to: value, from: origin)
        }
    }

    /// Returns whether a `MILLRACE_` variable is something other than a node setting.
    ///
    /// Kubernetes sets `…_SERVICE_HOST`, `…_PORT_9092_TCP` and similar variables in every container if a service is
    /// named "millrace".
    private static func isUnrelated(_ variable: String) -> Bool {
        [
            "MILLRACE_BOOTSTRAP", "MILLRACE_DATA", "MILLRACE_PROFILE", "MILLRACE_PASSWORD",
            "MILLRACE_PORT",
        ].contains(variable)
            || ["MILLRACE_SERVICE_", "MILLRACE_PORT_", "MILLRACE_TEST_"].contains {
                variable.hasPrefix($0)
            }
    }

    /// Returns the key with the given name or alias, or `nil` if it is unknown.
    package static func key(_ name: String) -> ConfigurationKey? { keysByName[name] }

    private static let keysByName = Dictionary(
        uniqueKeysWithValues: keys.flatMap { key -> [(String, ConfigurationKey)] in
            let aliases = Settings.aliases.filter { $0.value == key.name }.map(\.key)
            return ([key.name] + aliases).map { ($0, key) }
        })
    private static let keysByVariable = Dictionary(
        uniqueKeysWithValues: keysByName.map {
            (ConfigurationKey.environmentVariable(for: $0.key), $0.value)
        })
}
