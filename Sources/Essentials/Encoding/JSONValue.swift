/// A JSON value whose object fields keep their order.
package enum JSONValue: Sendable {
    case null
    case bool(Bool)
    case integer(Int64)
    case number(Double)
    case string(String)
    case array([JSONValue])
    case object([(name: String, value: JSONValue)])
    /// JSON text that is written out as it is.
    case raw(String)

    package init(_ value: some BinaryInteger) {
        self = .integer(Int64(clamping: value))
    }

    package init(_ value: (some BinaryInteger)?) {
        self = value.map { .integer(Int64(clamping: $0)) } ?? .null
    }

    package init(_ value: String?) {
        self = value.map { .string($0) } ?? .null
    }

    package init(_ value: Bool?) {
        self = value.map { .bool($0) } ?? .null
    }

    package init(_ values: [Int32]) {
        self = .array(values.map { JSONValue($0) })
    }

    /// The value as text: on one line, or indented with one field per line.
    package func text(isIndented: Bool = false) -> String {
        var text = ""
        write(to: &text)
        return isIndented ? text.withUTF8 { Self.indent(UnsafeRawBufferPointer($0)) } : text
    }

    private func write(to text: inout String) {
        switch self {
        case .null: text += "null"
        case .bool(let value): text += value ? "true" : "false"
        case .integer(let value): text += String(value)
        case .number(let value): text += value.isFinite ? "\(value)" : "null"
        case .string(let value): text += jsonString(value)
        case .raw(let value): text += value
        case .array(let values):
            text += "["
            for (index, value) in values.enumerated() {
                if index > 0 { text += ", " }
                value.write(to: &text)
            }
            text += "]"
        case .object(let fields):
            text += "{"
            for (index, field) in fields.enumerated() {
                text += (index > 0 ? ", " : "") + jsonString(field.name) + ": "
                field.value.write(to: &text)
            }
            text += "}"
        }
    }

    /// Puts each field and element on its own line, except in lists of plain values such as replicas.
    private static func indent(_ text: UnsafeRawBufferPointer) -> String {
        var scanner = JSONScanner(text)
        var output: [UInt8] = []
        var depth = 0
        // Whether the innermost container stays on one line; such a container holds no others.
        var isInline = false
        func newLine() { output += ("\n" + String(repeating: "  ", count: max(0, depth))).utf8 }
        while let token = scanner.token() {
            let first = token[0]
            if first == .closeBrace || first == .closeBracket {
                depth -= 1
                if !isInline { newLine() }
                isInline = false
            }
            output += token
            if first == .openBrace || first == .openBracket {
                depth += 1
                isInline = first == .openBrace ? scanner.peek() == .closeBrace : isFlat(scanner)
                if !isInline { newLine() }
            } else if first == .comma, !isInline {
                newLine()
            } else if first == .comma || first == .colon {
                output.append(UInt8(ascii: " "))
            }
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// Whether the array that `scanner` has just entered holds no object or array.
    private static func isFlat(_ scanner: JSONScanner) -> Bool {
        var scanner = scanner
        while let first = scanner.token()?.first, first != .closeBracket {
            if first == .openBrace || first == .openBracket { return false }
        }
        return true
    }
}
