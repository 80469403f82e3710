import Essentials

/// An unvalidated setting from a file, the environment or the command line.
package struct ConfigurationEntry: Sendable {
    package var key: String
    var value: String
    package var origin: ConfigurationOrigin
}

extension ConfigurationEntry {
    init(_ line: PropertiesFile.Entry, path: String) {
        self.init(key: line.key, value: line.value, origin: .file(path: path, line: line.line))
    }

    /// Parses the `key=value` of a `--set` option.
    init?(argument: String) {
        guard let separator = argument.firstIndex(of: "=") else { return nil }
        self.init(
            key: argument[..<separator].trimmingWhitespace,
            value: argument[separator...].dropFirst().trimmingWhitespace,
            origin: .commandLine(argument: argument))
    }

    /// Reads a `MILLRACE_*` variable, whose key may be unknown; `nil` if the variable is not meant as a node setting.
    init?(variable: String, value: String) {
        guard let name = variable.removingBytes(ofPrefix: "MILLRACE_"),
            !["BOOTSTRAP", "DATA", "PROFILE", "PASSWORD", "PORT", "ADVERTISE"].contains(name),
            !name.hasPrefix("SERVICE_"), !name.hasPrefix("TEST_"),
            !KafkaEnvironment.isServiceLink(variable, value: value)
        else { return nil }
        self.init(
            key: NodeConfiguration.keysByVariable[variable]?.name ?? KafkaEnvironment.key(of: name),
            value: value, origin: .environment(variable: variable))
    }

    /// Whether the entry is from a `MILLRACE_*` variable.
    var isMillraceVariable: Bool {
        if case .environment(let variable) = origin {
            variable.hasPrefix("MILLRACE_")
        } else {
            false
        }
    }

    /// Whether the value has the syntax of a variable to expand; in a mapping rule, that names a capture group.
    var hasPlaceholder: Bool { value.contains("${") && baseKey != "ssl.principal.mapping.rules" }

    /// The key without its listener prefix.
    var baseKey: String { ListenerKey(key)?.key ?? key }

    /// Returns `name` with the listener prefix of this entry, if it has one.
    func keyForSameListener(_ name: String) -> String {
        ListenerKey(key).map { ListenerKey(listener: $0.listener, key: name).name } ?? name
    }
}
