import ArgumentParser

/// What `millrace consume` writes of each record.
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
                    "it is value, key-value, json or a template with %s and the like")
            }
            self = .template(try RecordTemplate(text))
        }
    }
}

/// Text with places for parts of a record, written as kcat's users know it.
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
        %t topic, %p partition, %o offset, %T timestamp in milliseconds since 1970, %k key, %K its length, \
        %s value, %S its length, %h headers, %% a percent sign, \\n \\t \\r \\\\ \\xHH as in C
        """

    private(set) var parts: [Part] = []

    init(_ text: String) throws(ValidationError) {
        var literal: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                guard let plain = byte == UInt8(ascii: "\\") ? EscapedText.escape(&rest) : byte
                else {
                    throw ValidationError(
                        #"a backslash has to begin one of these: \n \t \r \0 \\ \xHH"#)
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
            throw ValidationError("what follows a percent sign has to be one of these: \(help)")
        }
    }

}
