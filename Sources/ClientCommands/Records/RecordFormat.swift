import ArgumentParser

/// The output format of consumed records.
enum RecordFormat {
    case value
    case keyValue
    case json
    case template(RecordTemplate)

    init(_ text: String) throws(ValidationError) {
        switch text {
        case "value": self = .value
        case "key-value": self = .keyValue
        case "json": self = .json
        default:
            guard text.contains(where: { "%\\".contains($0) }) else {
                throw ValidationError(
                    "expected value, key-value, json or a template with placeholders such as %s")
            }
            self = .template(try RecordTemplate(text))
        }
    }
}

/// A kcat-style format string with placeholders for the fields of a record.
struct RecordTemplate {
    enum Part {
        case text([UInt8])
        case topic
        case partition
        case offset
        case timestamp
        case key
        case keyLength
        case value
        case valueLength
        case headers
    }

    static let help = """
        %t topic, %p partition, %o offset, %T timestamp (Unix milliseconds), %k key, %K key length, \
        %s value, %S value length, %h headers, %% percent sign, and the escapes \\n \\t \\r \\\\ \\xHH
        """

    private(set) var parts: [Part] = []

    init(_ text: String) throws(ValidationError) {
        var literal: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                guard let plain = byte == UInt8(ascii: "\\") ? EscapedText.parseEscape(&rest) : byte
                else {
                    throw ValidationError(
                        #"invalid escape sequence; expected one of \n \t \r \0 \\ \xHH"#)
                }
                literal.append(plain)
                continue
            }
            let name = rest.popFirst()
            if name == UInt8(ascii: "%") {
                literal.append(byte)
                continue
            }
            let part = try Self.part(name)
            if !literal.isEmpty { parts.append(.text(literal)) }
            literal = []
            parts.append(part)
        }
        if !literal.isEmpty { parts.append(.text(literal)) }
    }

    private static func part(_ name: UInt8?) throws(ValidationError) -> Part {
        switch name {
        case UInt8(ascii: "t"): return .topic
        case UInt8(ascii: "p"): return .partition
        case UInt8(ascii: "o"): return .offset
        case UInt8(ascii: "T"): return .timestamp
        case UInt8(ascii: "k"): return .key
        case UInt8(ascii: "K"): return .keyLength
        case UInt8(ascii: "s"): return .value
        case UInt8(ascii: "S"): return .valueLength
        case UInt8(ascii: "h"): return .headers
        default:
            throw ValidationError("invalid placeholder; a template may contain \(help)")
        }
    }

}
