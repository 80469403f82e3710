package import Essentials

/// The settings of one broker or controller process, each under its name in `Settings` and with its type:
/// `configuration.segmentBytes`.
///
/// What is set is kept as text and read at each use, so whoever needs a value for every request keeps it.
@dynamicMemberLookup
package struct NodeConfiguration: Hashable, Sendable {
    package static let defaults = NodeConfiguration()

    /// The values that are not left to the defaults, by the names of their settings.
    private var texts: [String: String] = [:]
    /// Where each setting that is not a default came from, by key.
    package private(set) var origins: [String: ConfigurationOrigin] = [:]

    /// The defaults, with what has none: for tests and for tools; not validated.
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

    /// The value of a key as it is printed.
    package func text(of key: ConfigurationKey) -> String { texts[key.name] ?? key.unsetText }
}

extension NodeConfiguration {
    /// Reads the settings of one node: a file's, then the environment's, then `key=value` overrides,
    /// where a later one wins; then checks them together.
    ///
    /// - Parameter role: what the process was started as; `process.roles` may be left out then.
    package static func load(
        file: String?, environment: [String: String], overrides: [String], role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        var text: String?
        if let file { text = try readFile(file) }
        return try load(
            properties: text, path: file ?? "", environment: environment, overrides: overrides,
            role: role)
    }

    /// `load` for settings already in memory; `path` is the name errors give them.
    package static func load(
        properties: String?, path: String, environment: [String: String], overrides: [String],
        role: Role? = nil
    ) throws(ConfigurationError) -> NodeConfiguration {
        var configuration = NodeConfiguration()
        if let properties {
            var lines: [String: Int] = [:]
            for entry in try PropertiesFile.parse(properties, path: path) {
                let origin = ConfigurationOrigin.file(path: path, line: entry.line)
                if let first = lines.updateValue(entry.line, forKey: entry.key) {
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
                argument[..<separator].trimmingBlanks,
                to: argument[argument.index(after: separator)...].trimmingBlanks, from: origin)
        }
        if let role { try configuration.assume(role) }
        configuration.deriveDefaults()
        try configuration.validate()
        return configuration
    }

    /// Every key that a node knows, in the order in which `millrace config` prints them.
    package static let keys = Settings.declarations.compactMap(\.key)

    /// Every key with its value as text and where it came from, in the order of `keys`.
    package var settings: [(key: ConfigurationKey, value: String, origin: ConfigurationOrigin)] {
        Self.keys.map { ($0, text(of: $0), origin(of: $0.name)) }
    }

    private mutating func assume(_ role: Role) throws(ConfigurationError) {
        guard let origin = origins["process.roles"] else {
            return try set(
                "process.roles", to: role.rawValue,
                from: .commandLine(argument: "process.roles=\(role.rawValue)"))
        }
        guard role == self.role else {
            throw .contradiction(
                at: origin,
                problem: "process.roles is \(self.role.rawValue), but this is a \(role.rawValue)",
                fix: "start it with `millrace \(self.role.rawValue)`")
        }
    }

    func origin(of key: String) -> ConfigurationOrigin { origins[key] ?? .builtIn }

    /// Sets a key to the value that `value` stands for.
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
        texts[name] = text
        origins[name] = origin
    }

    private mutating func apply(environment: [String: String]) throws(ConfigurationError) {
        // Sorted, so that of two mistakes it is always the same one that is reported.
        for (variable, value) in environment.sorted(by: { $0.key < $1.key }) {
            guard variable.hasPrefix("MILLRACE_"), !Self.isForeign(variable) else { continue }
            let origin = ConfigurationOrigin.environment(variable: variable)
            guard let key = Self.keysByVariable[variable] else {
                throw .unknownKey(
                    variable, at: origin,
                    nearest: nearest(to: variable, among: Self.keys.map(\.environmentVariable)))
            }
            try set(key.name, to: value, from: origin)
        }
    }

    /// Variables with our prefix that are no settings of a node.
    ///
    /// Kubernetes sets `…_SERVICE_HOST`, `…_PORT_9092_TCP` and the like in every container when a
    /// service is called "millrace".
    private static func isForeign(_ variable: String) -> Bool {
        [
            "MILLRACE_BOOTSTRAP", "MILLRACE_DATA", "MILLRACE_PROFILE", "MILLRACE_PASSWORD",
            "MILLRACE_PORT",
        ].contains(variable)
            || ["MILLRACE_SERVICE_", "MILLRACE_PORT_", "MILLRACE_TEST_"].contains {
                variable.hasPrefix($0)
            }
    }

    /// The key of that name; `nil` if nodes know none.
    package static func key(_ name: String) -> ConfigurationKey? { keysByName[name] }

    private static let keysByName = Dictionary(
        uniqueKeysWithValues: keys.map { ($0.name, $0) })
    private static let keysByVariable = Dictionary(
        uniqueKeysWithValues: keys.map { ($0.environmentVariable, $0) })
}
