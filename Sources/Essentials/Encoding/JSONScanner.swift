/// Splits JSON text (RFC 8259) into tokens in place, in time linear in its length.
///
/// The scanner accepts any bytes and does not check the grammar; `JSONReader` does that for requests.
/// It is valid only as long as `bytes` is.
@usableFromInline
package struct JSONScanner {
    @usableFromInline package let bytes: UnsafeRawBufferPointer
    /// The index of the next byte, at most `bytes.count`.
    @usableFromInline package var position = 0

    package init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
    }

    /// Skips white space and control characters, and returns the next byte without consuming it.
    @inlinable
    package mutating func peek() -> UInt8? {
        while position < bytes.count, bytes[position] <= 0x20 { position += 1 }
        return position < bytes.count ? bytes[position] : nil
    }

    /// Consumes the next token if it is `byte`.
    @inlinable
    package mutating func take(_ byte: UInt8) -> Bool {
        guard peek() == byte else { return false }
        position += 1
        return true
    }

    /// Consumes the string that begins here, and returns what is between its quotes.
    ///
    /// - Returns: `nil` if the string is not terminated.
    @inlinable
    package mutating func string() -> UnsafeRawBufferPointer? {
        let start = position + 1
        var end = start
        while end < bytes.count, bytes[end] != .quote { end += bytes[end] == .backslash ? 2 : 1 }
        guard end < bytes.count else { return nil }
        position = end + 1
        return UnsafeRawBufferPointer(rebasing: bytes[start..<end])
    }

    /// Consumes the number, `true`, `false` or `null` that begins here.
    package mutating func literal() -> UnsafeRawBufferPointer? {
        let start = position
        while position < bytes.count, bytes[position].isLiteralCharacter { position += 1 }
        return position > start ? UnsafeRawBufferPointer(rebasing: bytes[start..<position]) : nil
    }

    /// Consumes the next token: a string with its quotes, a literal, or any other single byte.
    package mutating func token() -> UnsafeRawBufferPointer? {
        guard let first = peek() else { return nil }
        let start = position
        if first == .quote {
            if string() == nil { position = bytes.count }
        } else if literal() == nil {
            position += 1
        }
        return UnsafeRawBufferPointer(rebasing: bytes[start..<position])
    }

    /// Skips a value of any depth without recursion.
    ///
    /// - Returns: `false` if the value does not end.
    package mutating func skipValue() -> Bool {
        var depth = 0
        repeat {
            switch peek() {
            case nil: return false
            case UInt8.quote?: guard string() != nil else { return false }
            case UInt8.openBrace?, UInt8.openBracket?:
                depth += 1
                position += 1
            case UInt8.closeBrace?, UInt8.closeBracket?:
                depth -= 1
                position += 1
            case UInt8.comma?, UInt8.colon?: position += 1
            case _?: guard literal() != nil else { return false }
            }
        } while depth > 0
        return depth == 0
    }

    /// Decodes the escapes in the contents of a string; an unpaired surrogate becomes U+FFFD.
    ///
    /// - Parameter output: at least as long as `text`, which suffices since no escape is shorter than its character.
    /// - Returns: the number of bytes written, and the index in `text` at which the first unpaired surrogate was
    ///   detected; `nil` if a `\u` is not followed by a number.
    package static func unescape(
        _ text: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
    ) -> (count: Int, unpairedSurrogate: Int?)? {
        invariant(output.count >= text.count, "\(output.count) bytes can't hold \(text.count)")
        var rest = text[...]
        var count = 0
        var unpairedSurrogate: Int?
        func write(byte: UInt8) {
            output[count] = byte
            count += 1
        }
        func write(codePoint: UInt32) {
            let scalar = Unicode.Scalar(codePoint)
            if scalar == nil, unpairedSurrogate == nil { unpairedSurrogate = rest.startIndex }
            for byte in (scalar ?? "\u{fffd}").utf8 { write(byte: byte) }
        }
        func readCodeUnit() -> UInt32? {
            defer { rest = rest.dropFirst(4) }
            return UInt32(String(decoding: rest.prefix(4), as: UTF8.self), radix: 16)
        }
        while let byte = rest.popFirst() {
            guard byte == .backslash, let escaped = rest.popFirst() else {
                write(byte: byte)
                continue
            }
            switch escaped {
            case UInt8(ascii: "b"): write(byte: 0x08)
            case UInt8(ascii: "f"): write(byte: 0x0c)
            case UInt8(ascii: "n"): write(byte: 0x0a)
            case UInt8(ascii: "r"): write(byte: 0x0d)
            case UInt8(ascii: "t"): write(byte: 0x09)
            case UInt8(ascii: "u"):
                guard var codePoint = readCodeUnit() else { return nil }
                if (0xd800..<0xdc00).contains(codePoint), rest.starts(with: #"\u"#.utf8) {
                    rest = rest.dropFirst(2)
                    guard let second = readCodeUnit() else { return nil }
                    if (0xdc00..<0xe000).contains(second) {
                        codePoint = 0x1_0000 + (codePoint - 0xd800) << 10 + (second - 0xdc00)
                    } else {
                        write(codePoint: codePoint)
                        codePoint = second
                    }
                }
                write(codePoint: codePoint)
            default: write(byte: escaped)
            }
        }
        return (count, unpairedSurrogate)
    }
}

/// JSON's punctuation.
extension UInt8 {
    @inlinable package static var quote: UInt8 { UInt8(ascii: "\"") }
    @inlinable package static var backslash: UInt8 { UInt8(ascii: "\\") }
    @inlinable package static var comma: UInt8 { UInt8(ascii: ",") }
    @inlinable package static var colon: UInt8 { UInt8(ascii: ":") }
    @inlinable package static var openBrace: UInt8 { UInt8(ascii: "{") }
    @inlinable package static var closeBrace: UInt8 { UInt8(ascii: "}") }
    @inlinable package static var openBracket: UInt8 { UInt8(ascii: "[") }
    @inlinable package static var closeBracket: UInt8 { UInt8(ascii: "]") }

    /// Whether the byte may be part of a number, or of `true`, `false` or `null`.
    fileprivate var isLiteralCharacter: Bool {
        self &- UInt8(ascii: "0") < 10 || (self | 0x20) &- UInt8(ascii: "a") < 26
            || self == UInt8(ascii: ".") || self == UInt8(ascii: "-") || self == UInt8(ascii: "+")
    }
}
