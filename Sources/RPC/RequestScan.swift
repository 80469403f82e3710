package import Essentials
package import NIOCore
package import SwiftProtobuf

extension PayloadEncoding {
    /// A request of this size can reach no limit, and is not scanned.
    private static let maxUnscannedBytes = 256

    /// Reads a request from an untrusted client; see `scan`.
    package func decodeRequest<M: Message>(
        _ type: M.Type, from bytes: ByteBuffer, cost: RequestCost = RequestCost()
    ) throws(Failure) -> M {
        try scan(type, in: bytes, cost: cost)
        return try decode(type, from: bytes)
    }

    /// Checks a request's lists and strings, and charges its decoded size, without decoding it.
    ///
    /// X3: no request is decoded without limits. SwiftProtobuf has none of its own, and an empty two-byte element takes
    /// a hundred bytes once decoded, so this runs first.
    func scan<M: Message>(_ type: M.Type, in bytes: ByteBuffer, cost: RequestCost) throws(Failure) {
        guard bytes.readableBytes > Self.maxUnscannedBytes else { return }
        switch self {
        case .json:
            // JSON takes about four times as long to decode.
            var cost = cost.scaled(by: 0.25)
            try JSONReader.read(bytes) { reader throws(Failure) in try reader.scan(&cost) }
        case .protobuf:
            var scanner = ProtobufScanner(cost: cost)
            do {
                try scanner.scan(type, in: bytes)
            } catch let refusal as RequestCost.Refusal {
                throw Failure(refusal)
            } catch {
                throw Failure(
                    .invalidRequest, "the request is not a \(M.protoMessageName): \(error)")
            }
        }
    }
}

extension ServerCall {
    /// Counts this call's request against the limits for clients and the memory budget.
    ///
    /// Nodes send each other several elements for each partition of a broker, and must never be refused because clients
    /// have used the budget up.
    var requestCost: RequestCost {
        path.hasPrefix("/millrace.internal.")
            ? RequestCost().scaled(by: 8) : RequestCost { self.charge($0) }
    }
}

extension Failure {
    fileprivate init(_ refusal: RequestCost.Refusal) {
        self.init(
            refusal == .outOfMemory ? .throttlingQuotaExceeded : .invalidRequest, "\(refusal)")
    }
}

extension JSONReader {
    /// Counts the next value and everything in it.
    fileprivate mutating func scan(_ cost: inout RequestCost) throws(Failure) {
        switch try peek() {
        case .object:
            try readObject { reader, _ throws(Failure) in
                // A member may be an entry of a map, which takes two strings and a slot.
                try Self.counting { () throws(RequestCost.Refusal) in
                    try cost.add(fields: 1)
                    try cost.add(bytes: 64)
                }
                try reader.scan(&cost)
            }
        case .array:
            try readArray { reader throws(Failure) in
                try Self.counting { () throws(RequestCost.Refusal) in try cost.add(elements: 1) }
                try reader.scan(&cost)
            }
        case .string:
            let text = try readString()
            try Self.counting { () throws(RequestCost.Refusal) in try cost.add(utf8: text) }
        case .number, .boolean, .null:
            try skipValue()
        }
    }

    private static func counting(_ body: () throws(RequestCost.Refusal) -> Void) throws(Failure) {
        do {
            try body()
        } catch {
            throw Failure(error)
        }
    }
}

extension RequestCost {
    fileprivate mutating func add(utf8 text: ByteBuffer) throws(Refusal) {
        guard text.readableBytes <= Self.maxStringBytes else { throw .stringTooLong }
        try add(string: String(buffer: text))
    }
}

/// A decoder that counts the fields of a message without storing them.
///
/// A message's generated code calls the method for each field's type, which reveals what the wire format does not:
/// whether a length-delimited field is a string, a message or a packed list.
private struct ProtobufScanner: SwiftProtobuf.Decoder {
    /// SwiftProtobuf's own limit.
    private static let maxDepth = 100

    private var cost: RequestCost
    private var reader = ProtobufReader(ByteBuffer())
    /// The current field, if it is length-delimited.
    private var payload: ByteBuffer?
    private var depth = 0

    init(cost: RequestCost) { self.cost = cost }

    mutating func scan<M: Message>(_ type: M.Type, in bytes: ByteBuffer?) throws {
        guard let bytes, bytes.readableBytes > 0 else { return }
        guard depth < Self.maxDepth else { throw BinaryDecodingError.messageDepthLimit }
        let outer = reader
        (reader, depth) = (ProtobufReader(bytes), depth + 1)
        var message = M()
        try message.decodeMessage(decoder: &self)
        (reader, depth) = (outer, depth - 1)
    }

    mutating func nextFieldNumber() throws -> Int? {
        let field = reader.nextField()
        guard !reader.isMalformed, (1..<1 << 29).contains(field?.number ?? 1) else {
            throw BinaryDecodingError.malformedProtobuf
        }
        guard let field else { return nil }
        try cost.add(fields: 1)
        payload = if case .bytes(let bytes) = field.value { bytes } else { nil }
        return field.number
    }

    // MARK: Strings, bytes and messages

    mutating func decodeSingularStringField<T>(value: inout T) throws {
        if let payload { try cost.add(utf8: payload) }
    }

    mutating func decodeRepeatedStringField(value: inout [String]) throws {
        try cost.add(elements: 1)
        try decodeSingularStringField(value: &value)
    }

    mutating func decodeSingularBytesField<T>(value: inout T) throws {
        try cost.add(bytes: payload?.readableBytes ?? 0)
    }

    mutating func decodeRepeatedBytesField<T>(value: inout T) throws {
        try cost.add(elements: 1)
        try decodeSingularBytesField(value: &value)
    }

    mutating func decodeSingularMessageField<M: Message>(value: inout M?) throws {
        try scan(M.self, in: payload)
    }

    mutating func decodeRepeatedMessageField<M: Message>(value: inout [M]) throws {
        try cost.add(elements: 1)
        try scan(M.self, in: payload)
    }

    // MARK: Maps

    /// Counts an entry whose key is a string, as in all our maps, and returns its values.
    private mutating func mapEntry() throws -> [ByteBuffer] {
        try cost.add(elements: 1)
        let outer = reader
        defer { reader = outer }
        reader = ProtobufReader(payload ?? ByteBuffer())
        var values: [ByteBuffer] = []
        while let number = try nextFieldNumber() {
            guard let payload else { continue }
            if number == 1 { try cost.add(utf8: payload) } else { values.append(payload) }
        }
        return values
    }

    mutating func decodeMapField<Key, Value: MapValueType>(
        fieldType: _ProtobufMap<Key, Value>.Type, value: inout _ProtobufMap<Key, Value>.BaseType
    ) throws {
        for text in try mapEntry() { try cost.add(utf8: text) }
    }

    mutating func decodeMapField<Key, Value>(
        fieldType: _ProtobufEnumMap<Key, Value>.Type,
        value: inout _ProtobufEnumMap<Key, Value>.BaseType
    ) throws where Value.RawValue == Int {
        _ = try mapEntry()
    }

    mutating func decodeMapField<Key, Value>(
        fieldType: _ProtobufMessageMap<Key, Value>.Type,
        value: inout _ProtobufMessageMap<Key, Value>.BaseType
    ) throws {
        for bytes in try mapEntry() { try scan(Value.self, in: bytes) }
    }

    // MARK: Lists of numbers

    /// Counts packed varints by their last bytes; a number that is not packed is one.
    private mutating func varints() throws {
        let count = payload?.withUnsafeReadableBytes { $0.count { $0 < 0x80 } }
        try cost.add(integers: count ?? 1)
    }

    private mutating func fixed(_ size: Int) throws {
        try cost.add(integers: (payload?.readableBytes ?? size) / size)
    }

    mutating func decodeRepeatedInt32Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedInt64Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedUInt32Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedUInt64Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedSInt32Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedSInt64Field<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedBoolField<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedEnumField<T>(value: inout T) throws { try varints() }
    mutating func decodeRepeatedFloatField<T>(value: inout T) throws { try fixed(4) }
    mutating func decodeRepeatedFixed32Field<T>(value: inout T) throws { try fixed(4) }
    mutating func decodeRepeatedSFixed32Field<T>(value: inout T) throws { try fixed(4) }
    mutating func decodeRepeatedDoubleField<T>(value: inout T) throws { try fixed(8) }
    mutating func decodeRepeatedFixed64Field<T>(value: inout T) throws { try fixed(8) }
    mutating func decodeRepeatedSFixed64Field<T>(value: inout T) throws { try fixed(8) }

    // MARK: Fields without further cost, and proto2 features

    func decodeSingularInt32Field<T>(value: inout T) {}
    func decodeSingularInt64Field<T>(value: inout T) {}
    func decodeSingularUInt32Field<T>(value: inout T) {}
    func decodeSingularUInt64Field<T>(value: inout T) {}
    func decodeSingularSInt32Field<T>(value: inout T) {}
    func decodeSingularSInt64Field<T>(value: inout T) {}
    func decodeSingularBoolField<T>(value: inout T) {}
    func decodeSingularEnumField<T>(value: inout T) {}
    func decodeSingularFloatField<T>(value: inout T) {}
    func decodeSingularFixed32Field<T>(value: inout T) {}
    func decodeSingularSFixed32Field<T>(value: inout T) {}
    func decodeSingularDoubleField<T>(value: inout T) {}
    func decodeSingularFixed64Field<T>(value: inout T) {}
    func decodeSingularSFixed64Field<T>(value: inout T) {}
    func decodeSingularGroupField<T>(value: inout T) {}
    func decodeRepeatedGroupField<T>(value: inout T) {}
    func handleConflictingOneOf() {}
    func decodeExtensionField(
        values: inout ExtensionFieldValueSet, messageType: any Message.Type, fieldNumber: Int
    ) {}
}
