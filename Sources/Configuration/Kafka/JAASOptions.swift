/// Reads the options of a `sasl.jaas.config` value: `SomeLoginModule required username="alice" password="x";`.
package enum JAASOptions {
    /// Returns the options by name; values may be bare, or quoted with backslash escapes.
    package static func parse(_ text: String) -> [String: String] {
        var options: [String: String] = [:]
        var rest = text[...]
        while let equals = rest.firstIndex(of: "=") {
            let name = rest[..<equals].split(whereSeparator: \.isWhitespace).last ?? ""
            rest = rest[equals...].dropFirst().drop(while: \.isWhitespace)
            let quote = rest.first == "\"" || rest.first == "'" ? rest.popFirst() : nil
            var value = ""
            while let character = rest.popFirst(), character != quote {
                if quote == nil, character.isWhitespace || character == ";" { break }
                value.append(character == "\\" ? rest.popFirst() ?? character : character)
            }
            options[String(name)] = value
        }
        return options
    }
}
