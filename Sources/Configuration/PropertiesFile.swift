/// Reads Java's `.properties` syntax, as far as Kafka's own files use it.
///
/// Comments start with `#` or `!`; `=`, `:` or a space separates key and value; an odd number of trailing
/// backslashes continues the line; `\t`, `\n`, `\r`, `\f` and `\uXXXX` are escapes, and a backslash
/// before any other character stands for that character.
package enum PropertiesFile {
    package struct Entry: Hashable, Sendable {
        package var key: String
        package var value: String
        /// The 1-based line on which the entry starts.
        package var line: Int
    }

    /// Returns the text of a file of at most 1 MiB.
    package static func read(_ path: String) throws(ConfigurationError) -> String {
        decode(try readBytes(ofFile: path))
    }

    /// Decodes each line as UTF-8, or else as ISO 8859-1, which is Java's encoding.
    ///
    /// Lines are decoded separately, so that a comment cannot change the meaning of a value.
    package static func decode(_ bytes: [UInt8]) -> String {
        let byteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
        let lines = bytes.dropFirst(bytes.starts(with: byteOrderMark) ? byteOrderMark.count : 0)
            .split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        return lines.map { line -> String in
            String(validating: line, as: UTF8.self)
                ?? String(decoding: line.map { UInt16($0) }, as: UTF16.self)
        }.joined(separator: "\n")
    }

    /// - Throws: `ConfigurationError.malformed` for each line without a separator or a key.
    package static func parse(
        _ text: String, path: String
    ) throws(ConfigurationError) -> [Entry] {
        var problems: [ConfigurationError] = []
        let entries = parse(text, path: path, problems: &problems)
        try ConfigurationError.throwIfAny(problems)
        return entries
    }

    /// Returns the line that `parse` reads as this key and value.
    static func line(_ key: String, _ value: String) -> String {
        key + "="
            + value.replacing("\\", with: "\\\\").split(whereSeparator: \.isLineEnd).joined(
                separator: "\\n")
    }

    /// Returns the well-formed entries, and adds the other lines to `problems`.
    static func parse(_ text: String, path: String, problems: inout [ConfigurationError]) -> [Entry]
    {
        var entries: [Entry] = []
        var pending: (text: Substring, line: Int)?
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isLineEnd)
        for (index, line) in lines.enumerated() {
            let content = line.drop(while: \.isBlank)
            if pending == nil, content.isEmpty || content.first == "#" || content.first == "!" {
                continue
            }
            var logical = (text: (pending?.text ?? "") + content, line: pending?.line ?? index + 1)
            let backslashes = logical.text.reversed().prefix { $0 == "\\" }.count
            if backslashes % 2 == 1 {
                logical.text.removeLast()
                pending = logical
                // A continued line at the end of the file is still an entry.
                if index < lines.count - 1 { continue }
            }
            pending = nil
            guard let entry = entry(of: logical.text, line: logical.line) else {
                problems.append(
                    .malformed(.file(path: path, line: logical.line), text: String(logical.text)))
                continue
            }
            entries.append(entry)
        }
        return entries
    }

    private static func entry(of text: Substring, line: Int) -> Entry? {
        var key = ""
        var rest = text
        while let character = rest.popFirst() {
            let isSpaceBeforeValue =
                character.isBlank
                && rest.first.map { !$0.isBlank && $0 != "=" && $0 != ":" } == true
            if character == "=" || character == ":" || isSpaceBeforeValue {
                let value = rest.drop(while: \.isBlank)
                let trimmed = unescape(key[...]).trimmingWhitespace
                guard !trimmed.isEmpty else { return nil }
                return Entry(key: trimmed, value: unescape(value).trimmingWhitespace, line: line)
            }
            key.append(character)
            if character == "\\", let escaped = rest.popFirst() { key.append(escaped) }
        }
        return nil
    }

    private static func unescape(_ text: Substring) -> String {
        // An escape is a UTF-16 code unit, so a character may take two.
        var units: [UInt16] = []
        var rest = text
        while let character = rest.popFirst() {
            guard character == "\\", let escaped = rest.popFirst() else {
                units += character.utf16
                continue
            }
            switch escaped {
            case "t": units += "\t".utf16
            case "n": units += "\n".utf16
            case "r": units += "\r".utf16
            case "f": units += "\u{c}".utf16
            case "u":
                let digits = rest.prefix(4)
                guard digits.utf8.count == 4, let unit = UInt16(digits, radix: 16) else {
                    fallthrough
                }
                units.append(unit)
                rest.removeFirst(4)
            default: units += escaped.utf16
            }
        }
        return String(decoding: units, as: UTF16.self)
    }
}

extension Character {
    /// Unlike `isNewline`, this excludes U+0085, whose byte is an ellipsis in files from Windows.
    fileprivate var isLineEnd: Bool { self == "\n" || self == "\r" || self == "\r\n" }
    fileprivate var isBlank: Bool { self == " " || self == "\t" || self == "\u{c}" }
}

extension StringProtocol {
    /// The text without leading and trailing spaces and tabs.
    package var trimmingWhitespace: String {
        let start = drop { $0 == " " || $0 == "\t" }
        let trailing = start.reversed().prefix { $0 == " " || $0 == "\t" }.count
        return String(start.dropLast(trailing))
    }
}
