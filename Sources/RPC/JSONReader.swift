package import Essentials
package import NIOCore

/// Validates and reads the JSON text (RFC 8259) of a request in place, one value after the other.
///
/// Its cost is bounded by the length of the text. Memory is taken only for strings that have escapes.
package struct JSONReader {
    package enum Kind: String, Sendable {
        case object = "an object"
        case array = "an array"
        case string = "a string"
        case number = "a number"
        case boolean = "a boolean"
        case null
    }

    /// The maximum nesting depth of objects and arrays.
    package static let maxDepth = 100
    /// The longest name of a member that `readObject` accepts.
    private static let maxNameBytes = 1_024

    private let text: ByteBuffer
    /// The bytes of `text`; valid only during `read`.
    private let bytes: UnsafeRawBufferPointer
    private var position = 0
    private var depth = 0
    /// The number of whitespace bytes skipped outside strings.
    private var spaceCount = 0

    /// Calls `body` to read the single value in `text`.
    package static func read<Value>(
        _ text: ByteBuffer, _ body: (inout JSONReader) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        try text.withUnsafeReadableBytes { bytes throws(Failure) in
            guard bytes.isUTF8 else {
                throw Failure(.invalidRequest, "the request is not UTF-8, which JSON requires")
            }
            var reader = JSONReader(text: text, bytes: bytes)
            let value = try body(&reader)
            reader.skipSpace()
            guard reader.position == bytes.count else {
                throw reader.syntaxError("unexpected text after the value")
            }
            return value
        }
    }

    private init(text: ByteBuffer, bytes: UnsafeRawBufferPointer) {
        self.text = text
        self.bytes = bytes
    }

    // MARK: Values

    /// Returns the kind of the next value.
    package mutating func peek() throws(Failure) -> Kind {
        skipSpace()
        switch byte {
        case .openBrace: return .object
        case .openBracket: return .array
        case .quote: return .string
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return .number
        case UInt8(ascii: "t"), UInt8(ascii: "f"): return .boolean
        case UInt8(ascii: "n"): return .null
        default: throw syntaxError("a value is missing")
        }
    }

    /// Calls `member` with each member's name; it must read or skip the value.
    package mutating func readObject(
        _ member: (inout JSONReader, String) throws(Failure) -> Void
    ) throws(Failure) {
        guard try peek() == .object else { throw syntaxError("an object is missing") }
        try readItems(until: .closeBrace) { reader throws(Failure) in
            let name = try reader.readName()
            // Callers compare and quote names.
            guard name.readableBytes <= Self.maxNameBytes else {
                throw reader.syntaxError("a name is longer than \(Self.maxNameBytes) bytes")
            }
            try member(&reader, String(buffer: name))
        }
    }

    /// Calls `element` for each element, which it must read or skip.
    package mutating func readArray(
        _ element: (inout JSONReader) throws(Failure) -> Void
    ) throws(Failure) {
        guard try peek() == .array else { throw syntaxError("an array is missing") }
        try readItems(until: .closeBracket, element)
    }

    /// The characters of a string, in UTF-8.
    package mutating func readString() throws(Failure) -> ByteBuffer {
        guard try peek() == .string else { throw syntaxError("a string is missing") }
        let (range, hasEscapes) = try scanString()
        return hasEscapes ? try unescape(range) : slice(range)
    }

    /// Returns the source text of the next value, without whitespace outside strings.
    package mutating func readText() throws(Failure) -> ByteBuffer {
        skipSpace()
        let start = position
        let spacesBefore = spaceCount
        try skipValue()
        let range = start..<position
        return spaceCount == spacesBefore ? slice(range) : withoutSpace(range)
    }

    package mutating func skipValue() throws(Failure) {
        switch try peek() {
        case .object:
            try readItems(until: .closeBrace) { reader throws(Failure) in
                _ = try reader.readName()
                try reader.skipValue()
            }
        case .array:
            try readItems(until: .closeBracket) { reader throws(Failure) in
                try reader.skipValue()
            }
        case .string: _ = try scanString()
        case .number: try skipNumber()
        case .boolean: try skipWord(byte == UInt8(ascii: "t") ? "true" : "false")
        case .null: try skipWord("null")
        }
    }

    // MARK: Tokens

    /// The next byte; 0, which is in no valid text, at the end.
    private var byte: UInt8 { position < bytes.count ? bytes[position] : 0 }

    private mutating func take(_ expected: UInt8) -> Bool {
        guard byte == expected, position < bytes.count else { return false }
        position += 1
        return true
    }

    private mutating func skipSpace() {
        while byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 {
            position += 1
            spaceCount += 1
        }
    }

    private mutating func readItems(
        until end: UInt8, _ item: (inout JSONReader) throws(Failure) -> Void
    ) throws(Failure) {
        depth += 1
        guard depth <= Self.maxDepth else {
            throw syntaxError("objects and arrays are nested more than \(Self.maxDepth) deep")
        }
        position += 1
        skipSpace()
        if !take(end) {
            repeat {
                try item(&self)
                skipSpace()
            } while take(.comma)
            guard take(end) else {
                throw syntaxError("',' or '\(Character(UnicodeScalar(end)))' is missing")
            }
        }
        depth -= 1
    }

    /// A member's name and the colon after it.
    private mutating func readName() throws(Failure) -> ByteBuffer {
        skipSpace()
        guard byte == .quote else {
            throw syntaxError("a name in double quotes is missing")
        }
        let name = try readString()
        skipSpace()
        guard take(.colon) else { throw syntaxError("':' is missing") }
        return name
    }

    private mutating func skipWord(_ word: StaticString) throws(Failure) {
        let isMatch = word.withUTF8Buffer { bytes[position...].starts(with: $0) }
        guard isMatch else { throw syntaxError("a value is missing; strings need double quotes") }
        position += word.utf8CodeUnitCount
    }

    private mutating func skipNumber() throws(Failure) {
        _ = take(UInt8(ascii: "-"))
        if !take(UInt8(ascii: "0")) { try skipDigits() }
        if take(UInt8(ascii: ".")) { try skipDigits() }
        if take(UInt8(ascii: "e")) || take(UInt8(ascii: "E")) {
            if !take(UInt8(ascii: "+")) { _ = take(UInt8(ascii: "-")) }
            try skipDigits()
        }
    }

    private mutating func skipDigits() throws(Failure) {
        let start = position
        while (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) { position += 1 }
        guard position > start else { throw syntaxError("a digit is missing") }
    }

    /// Skips a string, and returns the range of its contents.
    private mutating func scanString() throws(Failure) -> (range: Range<Int>, hasEscapes: Bool) {
        position += 1
        let start = position
        var hasEscapes = false
        while position < bytes.count {
            switch bytes[position] {
            case .quote:
                position += 1
                return (start..<(position - 1), hasEscapes)
            case .backslash:
                hasEscapes = true
                position += 1
                try skipEscape()
            case 0..<0x20:
                throw syntaxError("a string has an unescaped control character, such as a newline")
            default:
                position += 1
            }
        }
        throw syntaxError("a string is not terminated")
    }

    private mutating func skipEscape() throws(Failure) {
        switch byte {
        case UInt8(ascii: "u"):
            position += 1
            for _ in 0..<4 {
                guard byte < 0x80, Character(UnicodeScalar(byte)).isHexDigit else {
                    throw syntaxError("\\u needs four hexadecimal digits")
                }
                position += 1
            }
        case .quote, .backslash, UInt8(ascii: "/"), UInt8(ascii: "b"),
            UInt8(ascii: "f"), UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"):
            position += 1
        default:
            throw syntaxError("a string has an invalid escape sequence")
        }
    }

    private func slice(_ range: Range<Int>) -> ByteBuffer {
        text.getSlice(at: text.readerIndex + range.lowerBound, length: range.count) ?? ByteBuffer()
    }

    /// Unescapes the string at `range`, whose escapes are known to be well formed.
    private mutating func unescape(_ range: Range<Int>) throws(Failure) -> ByteBuffer {
        let escaped = UnsafeRawBufferPointer(rebasing: bytes[range])
        var output = ByteBuffer()
        var unpairedSurrogate: Int?
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: range.count) { plain in
            let result = JSONScanner.unescape(escaped, into: plain)
            unpairedSurrogate = result?.unpairedSurrogate
            return result?.count ?? 0
        }
        guard let unpairedSurrogate else { return output }
        position = range.lowerBound + unpairedSurrogate
        throw syntaxError("a string has half of a surrogate pair")
    }

    private func withoutSpace(_ range: Range<Int>) -> ByteBuffer {
        var output = ByteBuffer()
        output.reserveCapacity(range.count)
        var scanner = JSONScanner(UnsafeRawBufferPointer(rebasing: bytes[range]))
        while let token = scanner.token() { output.writeBytes(token) }
        return output
    }

    /// Returns a syntax error with the current line and column.
    private func syntaxError(_ reason: String) -> Failure {
        let before = bytes[..<position]
        let line = before.count { $0 == 0x0a } + 1
        let column = position - (before.lastIndex(of: 0x0a) ?? -1)
        return Failure(
            .invalidRequest,
            "the request is not valid JSON: \(reason) (line \(line), column \(column))")
    }
}

extension UnsafeRawBufferPointer {
    fileprivate var isUTF8: Bool {
        let characters = UnsafeBufferPointer(
            start: baseAddress?.assumingMemoryBound(to: UInt8.self), count: count)
        return (try? UTF8Span(validating: characters.span)) != nil
    }
}

extension ByteBuffer {
    /// Whether the readable bytes are valid UTF-8.
    package var isUTF8: Bool { withUnsafeReadableBytes { $0.isUTF8 } }
}
