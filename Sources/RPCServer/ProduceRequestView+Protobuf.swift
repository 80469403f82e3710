import Essentials
import NIOCore
import RPC
import Records

extension ProduceRequestView {
    /// Decodes either form from protobuf.
    init(protobuf request: ByteBuffer) throws(Failure) {
        var reader = ProtobufReader(request)
        var count = 0
        while let field = reader.nextField() {
            if field.number == 5 {
                guard case .bytes(let record) = field.value else { throw Self.malformed }
                try Self.countRecordOrHeader(&count)
                records.append(try Self.record(record, &count))
            } else {
                guard decodeField(field.number, field.value) else { throw Self.malformed }
            }
        }
        if reader.isMalformed { throw Self.malformed }
    }

    private static var malformed: Failure {
        Failure(.invalidRequest, "the request is not a millrace.v1.ProduceRequest in protobuf")
    }

    private static func record(
        _ bytes: ByteBuffer, _ count: inout Int
    ) throws(Failure) -> Record {
        var reader = ProtobufReader(bytes)
        var record = Record()
        while let field = reader.nextField() {
            switch (field.number, field.value) {
            case (1, .bytes(let bytes)): record.key = try payload(bytes)
            case (2, .bytes(let bytes)): record.value = try payload(bytes)
            case (3, .bytes(let bytes)):
                try Self.countRecordOrHeader(&count)
                record.headers.append(try header(bytes))
            case (4, .varint(let value)): record.timestamp = Int64(bitPattern: value)
            default: break
            }
        }
        if reader.isMalformed { throw malformed }
        return record
    }

    private static func header(_ bytes: ByteBuffer) throws(Failure) -> RecordHeader {
        var reader = ProtobufReader(bytes)
        var header = RecordHeader(name: "", value: nil)
        while let field = reader.nextField() {
            switch (field.number, field.value) {
            case (1, .bytes(let name)): header.name = String(buffer: name)
            case (2, .bytes(let bytes)): header.value = try payload(bytes)
            default: break
            }
        }
        if reader.isMalformed { throw malformed }
        return header
    }

    private static func payload(_ bytes: ByteBuffer) throws(Failure) -> ByteBuffer {
        var reader = ProtobufReader(bytes)
        var stored: ByteBuffer?
        while let field = reader.nextField() {
            switch (field.number, field.value) {
            case (1, .bytes(let text)):
                guard text.isUTF8 else { throw malformed }
                stored = text
            case (2, .bytes(let bytes)):
                stored = bytes
            case (3, .bytes(let value)):
                var text = ByteBuffer()
                try writeJSON(value, to: &text, depth: 1)
                stored = text
            default:
                break
            }
        }
        guard let stored, !reader.isMalformed else {
            throw Failure(
                .invalidRequest, "a key, value or header value needs `text`, `bytes` or `json`")
        }
        return stored
    }

    // MARK: google.protobuf.Value

    /// Writes a value as JSON text, preserving the order of struct fields.
    private static func writeJSON(
        _ value: ByteBuffer, to text: inout ByteBuffer, depth: Int
    ) throws(Failure) {
        guard depth <= JSONReader.maxDepth else {
            throw Failure(
                .invalidRequest,
                "a `json` payload is nested more than \(JSONReader.maxDepth) levels deep")
        }
        var reader = ProtobufReader(value)
        guard let field = reader.nextField(), reader.nextField() == nil, !reader.isMalformed else {
            throw malformed
        }
        switch (field.number, field.value) {
        case (1, .varint): text.writeString("null")
        case (2, .fixed(let bits)): try writeNumber(Double(bitPattern: bits), to: &text)
        case (3, .bytes(let string)): try writeString(string, to: &text)
        case (4, .varint(let value)): text.writeString(value == 0 ? "false" : "true")
        case (5, .bytes(let fields)):
            try writeItems(fields, "{", "}", to: &text) { entry, text throws(Failure) in
                try writeMember(entry, to: &text, depth: depth + 1)
            }
        case (6, .bytes(let values)):
            try writeItems(values, "[", "]", to: &text) { value, text throws(Failure) in
                try writeJSON(value, to: &text, depth: depth + 1)
            }
        default: throw malformed
        }
    }

    private static func writeItems(
        _ message: ByteBuffer, _ start: String, _ end: String, to text: inout ByteBuffer,
        _ write: (ByteBuffer, inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) {
        text.writeString(start)
        var reader = ProtobufReader(message)
        var isFirst = true
        while let field = reader.nextField() {
            guard field.number == 1, case .bytes(let item) = field.value else { throw malformed }
            if !isFirst { text.writeString(",") }
            isFirst = false
            try write(item, &text)
        }
        if reader.isMalformed { throw malformed }
        text.writeString(end)
    }

    private static func writeMember(
        _ entry: ByteBuffer, to text: inout ByteBuffer, depth: Int
    ) throws(Failure) {
        var reader = ProtobufReader(entry)
        var name = ByteBuffer()
        var value = ByteBuffer()
        while let field = reader.nextField() {
            switch (field.number, field.value) {
            case (1, .bytes(let bytes)): name = bytes
            case (2, .bytes(let bytes)): value = bytes
            default: break
            }
        }
        if reader.isMalformed { throw malformed }
        try writeString(name, to: &text)
        text.writeString(":")
        try writeJSON(value, to: &text, depth: depth)
    }

    private static func writeString(
        _ string: ByteBuffer, to text: inout ByteBuffer
    ) throws(Failure) {
        guard string.isUTF8 else { throw malformed }
        text.writeJSONString(string.readableBytesView)
    }

    private static func writeNumber(
        _ number: Double, to text: inout ByteBuffer
    ) throws(Failure) {
        guard number.isFinite else {
            throw Failure(.invalidRequest, "a `json` payload has a number that is not finite")
        }
        // Omit the fraction within the range in which a double represents every integer.
        if abs(number) < 0x1p53, let whole = Int64(exactly: number) {
            text.writeString(String(whole))
        } else {
            text.writeString("\(number)")
        }
    }
}
