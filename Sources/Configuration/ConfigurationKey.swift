/// The definition of a key in a node's static configuration.
package struct ConfigurationKey: Sendable {
    package let name: String
    /// A description of valid values, including unit and bounds.
    package let formatDescription: String
    package let values: ValueFormat
    package let documentation: String
    /// The default value, or a description of how it is derived.
    package let defaultText: String
    /// Whether the default is a literal value rather than a description.
    package let hasDefault: Bool
    /// The text printed if the key is unset.
    let unsetText: String
    /// Returns the canonical form of a value, or `nil` if the value is invalid.
    let canonical: @Sendable (_ text: String) -> String?

    init<Value>(
        _ node: StaticKey, _ type: SettingType<Value>, _ defaultValue: Value, _ defaultText: String,
        _ documentation: String
    ) {
        var values = type.format
        if let bounds = node.bounds, case .integer(_, let unit) = values {
            values = .integer(bounds, unit: unit)
        }
        name = node.name
        formatDescription = values.staticConfigDescription
        self.values = values
        self.documentation = documentation
        self.defaultText = node.defaultText ?? defaultText
        let written = type.write(defaultValue)
        hasDefault = written != nil
        unsetText = written ?? self.defaultText
        canonical = { [values] text in
            let text = values.normalized(text)
            guard values.allows(text), let value = type.read(text) else { return nil }
            return type.write(value) ?? ""
        }
    }

    /// The environment variable that sets this key.
    package var environmentVariable: String { Self.environmentVariable(for: name) }

    static func environmentVariable(for name: String) -> String {
        "MILLRACE_" + String(name.map { $0 == "." ? "_" : $0 }).uppercased()
    }
}
