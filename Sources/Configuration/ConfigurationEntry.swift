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

    /// The key without its listener prefix.
    var baseKey: String { ListenerKey(key)?.key ?? key }

    /// Returns `name` with the listener prefix of this entry, if it has one.
    func sibling(_ name: String) -> String {
        ListenerKey(key).map { ListenerKey(listener: $0.listener, key: name).name } ?? name
    }
}
