package import Essentials
package import NIOCore

/// Reads one message of the Kafka protocol, field by field.
///
/// The input is untrusted: lengths are checked against the remaining bytes, and memory is allocated for what was read,
/// not for what is announced. Trailing bytes are ignored, as in Kafka: librdkafka sends three when it requests all
/// topics.
package struct KafkaReader {
    package let version: Int16
    private let isFlexible: Bool
    private var buffer: ByteBuffer
    /// What a request has cost so far; `nil` for a response, which has no limits.
    private(set) var cost: RequestCost?
    /// The names that `topicName` has replaced; `nil` to keep all names as they are.
    var placeholders: TopicPlaceholders?

    package init(_ buffer: ByteBuffer, version: Int16, isFlexible: Bool, cost: RequestCost? = nil) {
        self.cost = cost
        self.buffer = buffer
        self.version = version
        self.isFlexible = isFlexible
    }

    // MARK: Single values

    package mutating func integer<Value: FixedWidthInteger>() throws(KafkaWireError) -> Value {
        guard let value = buffer.readInteger(as: Value.self) else { throw .truncated }
        return value
    }

    package mutating func bool() throws(KafkaWireError) -> Bool { try integer() as Int8 != 0 }

    package mutating func double() throws(KafkaWireError) -> Double {
        Double(bitPattern: try integer())
    }

    package mutating func id() throws(KafkaWireError) -> UniqueID {
        UniqueID(high: try integer(), low: try integer())
    }

    /// - Returns: `nil` for "no error". A code that this release does not know counts as an unknown error.
    package mutating func error() throws(KafkaWireError) -> ErrorCode? {
        let code: Int16 = try integer()
        return code == 0 ? nil : ErrorCode(rawValue: code) ?? .unknownServerError
    }

    package mutating func string() throws(KafkaWireError) -> String {
        guard let value = try nullableString() else { throw .unexpectedNull }
        return value
    }

    package mutating func nullableString() throws(KafkaWireError) -> String? {
        guard let length = try length(Int16.self) else { return nil }
        guard cost == nil || length <= RequestCost.maxStringBytes else {
            throw .refused(.stringTooLong)
        }
        guard let value = buffer.readString(length: length) else { throw .truncated }
        try charge { cost throws(RequestCost.Refusal) in try cost.add(string: value) }
        return value
    }

    /// The name of a topic that has a list of partitions.
    package mutating func topicName() throws(KafkaWireError) -> String {
        let name = try string()
        return placeholders?.substitute(name) ?? name
    }

    /// Returns a slice of the receive buffer, without copying.
    package mutating func bytes() throws(KafkaWireError) -> ByteBuffer {
        guard let value = try nullableRecords() else { throw .unexpectedNull }
        // Charged, because handlers copy these bytes, unlike records.
        try charge { cost throws(RequestCost.Refusal) in try cost.add(bytes: value.readableBytes) }
        return value
    }

    /// Returns record batches as a slice of the receive buffer, without copying.
    package mutating func nullableRecords() throws(KafkaWireError) -> ByteBuffer? {
        guard let length = try length(Int32.self) else { return nil }
        guard let value = buffer.readSlice(length: length) else { throw .truncated }
        return value
    }

    package mutating func structure<Value: KafkaStruct>() throws(KafkaWireError) -> Value {
        try Value(from: &self)
    }

    package mutating func nullableStructure<Value: KafkaStruct>() throws(KafkaWireError) -> Value? {
        let mark: Int8 = try integer()
        return mark < 0 ? nil : try Value(from: &self)
    }

    // MARK: Lists

    package mutating func structures<Element: KafkaStruct>() throws(KafkaWireError) -> [Element] {
        guard let values: [Element] = try nullableStructures() else { throw .unexpectedNull }
        return values
    }

    package mutating func nullableStructures<Element: KafkaStruct>() throws(KafkaWireError)
        -> [Element]?
    {
        guard let count = try elementCount() else { return nil }
        var values: [Element] = []
        for _ in 0..<count { values.append(try Element(from: &self)) }
        return values
    }

    package mutating func strings() throws(KafkaWireError) -> [String] {
        guard let values = try nullableStrings() else { throw .unexpectedNull }
        return values
    }

    package mutating func nullableStrings() throws(KafkaWireError) -> [String]? {
        guard let count = try elementCount() else { return nil }
        var values: [String] = []
        for _ in 0..<count { values.append(try string()) }
        return values
    }

    package mutating func integers<Element: FixedWidthInteger>() throws(KafkaWireError) -> [Element]
    {
        guard let values: [Element] = try nullableIntegers() else { throw .unexpectedNull }
        return values
    }

    package mutating func nullableIntegers<Element: FixedWidthInteger>() throws(KafkaWireError)
        -> [Element]?
    {
        guard let count = try length(Int32.self) else { return nil }
        guard count <= buffer.readableBytes / MemoryLayout<Element>.size else { throw .truncated }
        try charge { cost throws(RequestCost.Refusal) in
            guard Element.bitWidth == 8 else { return try cost.add(integers: count) }
            // Single-byte elements are type codes, which get no result of their own.
            try cost.add(fields: count)
            try cost.add(bytes: count)
        }
        var values: [Element] = []
        values.reserveCapacity(count)
        for _ in 0..<count { values.append(try integer()) }
        return values
    }

    private mutating func elementCount() throws(KafkaWireError) -> Int? {
        guard let count = try length(Int32.self) else { return nil }
        // X3: no request is decoded without limits. The list is counted and charged before it is allocated.
        try charge { cost throws(RequestCost.Refusal) in try cost.add(elements: count) }
        return count
    }

    private mutating func charge(
        _ add: (inout RequestCost) throws(RequestCost.Refusal) -> Void
    ) throws(KafkaWireError) {
        guard var counted = cost.take() else { return }
        defer { cost = counted }
        do {
            try add(&counted)
        } catch {
            throw .refused(error)
        }
    }

    // MARK: Tagged fields

    /// The tagged fields at the end of a struct, while they are read.
    package struct TaggedFields {
        fileprivate var left: Int
        /// Where the value of the last one ends.
        fileprivate var end: Int
    }

    package mutating func taggedFields() throws(KafkaWireError) -> TaggedFields {
        let count = isFlexible ? try unsignedVarint() : 0
        return TaggedFields(left: count, end: buffer.readerIndex)
    }

    /// Advances to the value of the next tagged field, skipping the unread part of the previous one.
    ///
    /// - Returns: its tag, or `nil` after the last one.
    package mutating func next(_ fields: inout TaggedFields) throws(KafkaWireError) -> Int? {
        guard buffer.readerIndex <= fields.end else { throw .truncated }
        buffer.moveReaderIndex(to: fields.end)
        guard fields.left > 0 else { return nil }
        fields.left -= 1
        try charge { cost throws(RequestCost.Refusal) in try cost.add(fields: 1) }
        let tag = try unsignedVarint()
        let length = try unsignedVarint()
        guard length <= buffer.readableBytes else { throw .truncated }
        fields.end = buffer.readerIndex + length
        return tag
    }

    package mutating func skipTaggedFields() throws(KafkaWireError) {
        guard isFlexible else { return }
        var fields = try taggedFields()
        while try next(&fields) != nil {}
    }

    // MARK: Lengths

    /// Reads the length of a string, bytes or a list, and checks it against the remaining input.
    ///
    /// - Parameter type: the encoding in non-flexible versions.
    /// - Returns: `nil` for null.
    private mutating func length<Length: FixedWidthInteger>(
        _ type: Length.Type
    ) throws(KafkaWireError) -> Int? {
        let length = isFlexible ? try unsignedVarint() - 1 : Int(try integer() as Length)
        if length == -1 { return nil }
        guard length >= 0 else { throw .malformedNumber }
        guard length <= buffer.readableBytes else { throw .truncated }
        return length
    }

    /// Seven bits a byte, the lowest first; below 2^32.
    private mutating func unsignedVarint() throws(KafkaWireError) -> Int {
        var value = 0
        for shift in stride(from: 0, to: 35, by: 7) {
            let byte: UInt8 = try integer()
            value |= Int(byte & 0x7f) << shift
            if byte < 0x80 {
                guard value <= UInt32.max else { throw .malformedNumber }
                return value
            }
        }
        throw .malformedNumber
    }
}
