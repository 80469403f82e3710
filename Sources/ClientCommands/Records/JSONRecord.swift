import CommandSupport
import Essentials
import Identity
import Millrace
import NIOCore
import RPC

/// A record parsed from one line of `millrace consume --format json` output.
struct JSONRecord {
    private(set) var partition: Int32?
    private(set) var key: ByteBuffer?
    private(set) var value: ByteBuffer?
    private(set) var headers: [RecordHeader] = []
    private(set) var timestamp: Int64?

    /// - Throws: `CommandFailure` if the line is not a valid record.
    init(_ line: ByteBuffer) throws(CommandFailure) {
        do throws(Failure) {
            self = try JSONReader.read(line) { reader throws(Failure) in
                try JSONRecord(&reader)
            }
        } catch {
            let isJSON = Self.isJSON(line)
            let start = String(decoding: line.readableBytesView.prefix(60), as: UTF8.self)
            throw CommandFailure(isJSON ? error.message : "invalid JSON: \(start)")
        }
    }

    private static func isJSON(_ text: ByteBuffer) -> Bool {
        do throws(Failure) {
            try JSONReader.read(text) { reader throws(Failure) in try reader.skipValue() }
            return true
        } catch {
            return false
        }
    }

    private init(_ reader: inout JSONReader) throws(Failure) {
        guard try reader.peek() == .object else { throw Self.typeMismatch("the line", "an object") }
        var hasValue = false
        try reader.readObject { reader, name throws(Failure) in
            switch name {
            case "partition": partition = try Self.integer(&reader, name)
            case "key": key = try Self.bytes(&reader, name)
            case "value":
                value = try Self.bytes(&reader, name)
                hasValue = true
            case "headers":
                guard try reader.peek() == .array else { throw Self.typeMismatch(name, "an array") }
                try reader.readArray { reader throws(Failure) in
                    headers.append(try Self.header(&reader))
                }
            case "timestamp": timestamp = try Self.integer(&reader, name)
            // The command chooses the topic, and the broker assigns a new offset.
            case "topic", "offset": try reader.skipValue()
            default:
                throw Failure(
                    .invalidRequest,
                    "unknown field \"\(name)\"; expected key, value, headers, timestamp or partition"
                )
            }
        }
        // Require the field, so that an omitted value does not become a tombstone by accident.
        guard hasValue else {
            throw Failure(.invalidRequest, "`value` is missing; use null for a tombstone")
        }
    }

    private static func typeMismatch(_ name: String, _ kind: String) -> Failure {
        Failure(.invalidRequest, "`\(name)` must be \(kind)")
    }

    private static func integer<Value: FixedWidthInteger>(
        _ reader: inout JSONReader, _ name: String
    ) throws(Failure) -> Value? {
        if try reader.peek() == .null {
            try reader.skipValue()
            return nil
        }
        guard let value = Value(String(buffer: try reader.readText())) else {
            throw typeMismatch(name, "an integer")
        }
        return value
    }

    private static func header(_ reader: inout JSONReader) throws(Failure) -> RecordHeader {
        guard try reader.peek() == .object else {
            throw typeMismatch("headers", "an array of objects")
        }
        var header = RecordHeader(name: "", value: nil)
        try reader.readObject { reader, name throws(Failure) in
            switch name {
            case "name":
                guard try reader.peek() == .string else {
                    throw typeMismatch("headers.name", "a string")
                }
                header.name = String(buffer: try reader.readString())
            case "value": header.value = try bytes(&reader, "headers.value")
            default:
                throw typeMismatch("headers", #"an array such as [{"name": "a", "value": "b"}]"#)
            }
        }
        return header
    }

    /// Reads a string, `{"base64": "…"}` for binary data, or null.
    private static func bytes(
        _ reader: inout JSONReader, _ name: String
    ) throws(Failure) -> ByteBuffer? {
        let expected = typeMismatch(name, #"a string, null, or {"base64": "…"}"#)
        switch try reader.peek() {
        case .string: return try reader.readString()
        case .null:
            try reader.skipValue()
            return nil
        case .object:
            var bytes: ByteBuffer?
            try reader.readObject { reader, name throws(Failure) in
                guard name == "base64", try reader.peek() == .string,
                    let decoded = [UInt8](base64Digits: Array(buffer: try reader.readString()))
                else { throw expected }
                bytes = ByteBuffer(bytes: decoded)
            }
            guard let bytes else { throw expected }
            return bytes
        case .array, .number, .boolean: throw expected
        }
    }
}
