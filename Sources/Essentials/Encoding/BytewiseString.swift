/// A string that is compared, ordered and hashed by its UTF-8 bytes.
///
/// `String` uses Unicode canonical equivalence, under which the Kelvin sign U+212A equals `K`. Names that identify a user
/// must not be compared that way (X9).
@propertyWrapper
package struct BytewiseString: Sendable, Hashable, Comparable {
    package var wrappedValue: String

    package init(wrappedValue: String) { self.wrappedValue = wrappedValue }

    package static func == (left: BytewiseString, right: BytewiseString) -> Bool {
        left.wrappedValue.hasSameBytes(as: right.wrappedValue)
    }

    package static func < (left: BytewiseString, right: BytewiseString) -> Bool {
        left.wrappedValue.utf8.lexicographicallyPrecedes(right.wrappedValue.utf8)
    }

    package func hash(into hasher: inout Hasher) {
        var text = wrappedValue
        text.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
        // No UTF-8 has this byte, so it separates the fields of a struct.
        hasher.combine(0xff as UInt8)
    }
}

extension String {
    /// Whether both strings have the same UTF-8 bytes, which `==` does not require.
    package func hasSameBytes(as other: String) -> Bool {
        var (left, right) = (self, other)
        return left.withUTF8 { left in
            right.withUTF8 { left.count == $0.count && left.elementsEqual($0) }
        }
    }

    /// The rest of the string after the bytes of `prefix`, or `nil` if it does not begin with them.
    package func removingBytes(ofPrefix prefix: String) -> String? {
        utf8.starts(with: prefix.utf8)
            ? String(decoding: utf8.dropFirst(prefix.utf8.count), as: UTF8.self) : nil
    }

    /// Splits at an ASCII character, also where a combining mark follows it, and keeps empty fields.
    package func fields(separatedBy separator: Unicode.Scalar) -> [String] {
        utf8.split(separator: UInt8(ascii: separator), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
    }
}
