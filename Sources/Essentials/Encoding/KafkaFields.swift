/// Reads Kafka's primitive types from untrusted bytes: record keys and values, and embedded protocols.
///
/// Every method throws `CORRUPT_MESSAGE` if the bytes are invalid. Requests and responses are read by `KafkaReader`,
/// which also slices network buffers without copying and charges the memory budget.
package struct KafkaFieldReader {
    private var rest: ArraySlice<UInt8>
    /// Whether lengths are varints, as in flexible versions (KIP-482).
    private let isFlexible: Bool

    package init(_ bytes: [UInt8], isFlexible: Bool = false) {
        rest = bytes[...]
        self.isFlexible = isFlexible
    }

    package var isAtEnd: Bool { rest.isEmpty }

    package mutating func readInt16() throws(Failure) -> Int16 { try readInteger() }
    package mutating func readInt32() throws(Failure) -> Int32 { try readInteger() }
    package mutating func readInt64() throws(Failure) -> Int64 { try readInteger() }

    package mutating func readID() throws(Failure) -> UniqueID {
        UniqueID(high: try readInteger(), low: try readInteger())
    }

    package mutating func readOptionalString(maxBytes: Int = .max) throws(Failure) -> String? {
        let length = try readLength(Int16.self)
        guard length != -1 else { return nil }
        guard length <= maxBytes, let text = String(validating: try take(length), as: UTF8.self)
        else { throw Failure(.corruptMessage, "a string is too long or is not valid UTF-8") }
        return text
    }

    package mutating func readString(maxBytes: Int = .max) throws(Failure) -> String {
        guard let text = try readOptionalString(maxBytes: maxBytes) else {
            throw Failure(.corruptMessage, "a required string is null")
        }
        return text
    }

    /// Reads bytes that are preceded by their length; null is read as empty.
    package mutating func readBytes() throws(Failure) -> [UInt8] {
        let length = try readLength(Int32.self)
        return length == -1 ? [] : Array(try take(length))
    }

    /// Reads the length of an array whose elements take at least `minSize` bytes each.
    package mutating func readCount(minSize: Int, limit: Int = .max) throws(Failure) -> Int {
        let count = try readLength(Int32.self)
        guard count >= 0, count <= limit, count <= rest.count / minSize else {
            throw Failure(.corruptMessage, "an array has the invalid length \(count)")
        }
        return count
    }

    /// Skips the fields that a later version may have added at the end of a structure.
    package mutating func skipTaggedFields() throws(Failure) {
        // Each round consumes bytes or throws, so the input's length bounds the loop.
        for _ in 0..<(try readVarint()) {
            _ = try readVarint()
            _ = try take(try readVarint())
        }
    }

    private mutating func readInteger<Value: FixedWidthInteger>() throws(Failure) -> Value {
        try take(Value.bitWidth / 8).reduce(0) { $0 << 8 | Value(truncatingIfNeeded: $1) }
    }

    /// Reads a length, which is -1 for null.
    private mutating func readLength<Length: FixedWidthInteger>(
        _: Length.Type
    ) throws(Failure) -> Int {
        isFlexible ? try readVarint() - 1 : Int(try readInteger() as Length)
    }

    /// Reads an unsigned varint below 2^31.
    private mutating func readVarint() throws(Failure) -> Int {
        var value = 0
        for shift in stride(from: 0, through: 28, by: 7) {
            let byte: UInt8 = try readInteger()
            value |= Int(byte & 0x7f) << shift
            guard value <= Int32.max else { break }
            if byte < 0x80 { return value }
        }
        throw Failure(.corruptMessage, "a varint is out of range")
    }

    private mutating func take(_ count: Int) throws(Failure) -> ArraySlice<UInt8> {
        guard count >= 0, count <= rest.count else {
            throw Failure(.corruptMessage, "the data is truncated")
        }
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }
}

/// Writes what `KafkaFieldReader` reads.
@usableFromInline
package struct KafkaFieldWriter {
    @usableFromInline package var bytes: [UInt8] = []
    private let isFlexible: Bool

    package init(isFlexible: Bool = false) {
        self.isFlexible = isFlexible
    }

    @inlinable
    package mutating func write(_ value: some FixedWidthInteger) {
        withUnsafeBytes(of: value.bigEndian) { bytes.append(contentsOf: $0) }
    }

    package mutating func write(_ id: UniqueID) { bytes += id.bytes }

    /// Writes a string; the caller ensures that it has at most 32,767 bytes.
    package mutating func write(_ text: String) {
        if isFlexible {
            writeCount(text.utf8.count)
        } else {
            write(Int16(clamping: text.utf8.count))
        }
        bytes.append(contentsOf: text.utf8)
    }

    /// Writes the length of an array.
    package mutating func writeCount(_ count: Int) {
        guard isFlexible else { return write(Int32(clamping: count)) }
        var rest = count + 1
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }

    /// Ends a structure of a flexible version that has no tagged fields.
    package mutating func writeEmptyTaggedFields() { bytes.append(0) }
}
