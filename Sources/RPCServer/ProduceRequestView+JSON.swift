import BrokerServices
import DataProtos
import Essentials
import FoundationEssentials
import Identity
import NIOCore
import RPC
import Records
import Replicas

extension ProduceRequestView {
    /// Decodes either form from protobuf's JSON mapping, keeping the text of `json` payloads verbatim.
    init(json text: ByteBuffer) throws(Failure) {
        // A bare `curl -X POST` sends no body, which means an empty message.
        guard text.readableBytes > 0 else { return }
        self = try JSONReader.read(text) { reader throws(Failure) in
            var request = ProduceRequestView()
            try reader.fields(
                of: "the request",
                in: [
                    "topic", "partition", "acks", "timeoutMs",
                    "records", "recordBatches", "transactionalId", "producerId", "producerEpoch",
                    "expectedEndOffset", "expectedLastSequence",
                ]
            ) { reader, name throws(Failure) in
                try request.read(name, &reader)
            }
            return request
        }
    }

    private mutating func read(
        _ name: String, _ reader: inout JSONReader
    ) throws(Failure) {
        switch name {
        case "topic": topic = Self.decodeName(try reader.string("topic"))
        case "partition": partition = try reader.integer("partition")
        case "acks": acks = Acknowledgement(try Self.acks(&reader))
        case "timeoutMs": timeoutMilliseconds = try reader.integer("timeoutMs")
        case "transactionalId": transactionalID = try Self.transactionalID(reader.string(name))
        case "producerId": producerID = try reader.integer(name)
        case "producerEpoch": producerEpoch = try reader.integer(name)
        case "expectedEndOffset": expectedEnd = try reader.integer(name)
        case "expectedLastSequence": expectedLastSequence = try reader.integer(name)
        case "recordBatches": recordBatches = try reader.base64("recordBatches")
        case "records":
            guard try reader.peek() == .array else {
                throw try reader.mismatch(
                    "records", #"an array such as [{"value": {"text": "hello"}}]"#)
            }
            // If the field is repeated, the last one wins; otherwise each occurrence would get its own limit.
            records = []
            var count = 0
            try reader.readArray { reader throws(Failure) in
                try Self.countRecordOrHeader(&count)
                records.append(try Self.record(&reader, number: records.count, &count))
            }
        default: try reader.skipValue()
        }
    }

    private static func acks(_ reader: inout JSONReader) throws(Failure) -> WireAcks {
        let names: [(String, WireAcks)] = [
            ("ACKS_ALL", .all), ("ACKS_LEADER", .leader), ("ACKS_NONE", .none),
            ("ACKS_UNSPECIFIED", .unspecified),
        ]
        if try reader.peek() == .number {
            let number: Int32 = try reader.integer("acks")
            if let acks = names.first(where: { $0.1.rawValue == number }) { return acks.1 }
            throw Failure(
                .invalidRequest, "`acks` must be ACKS_ALL, ACKS_LEADER or ACKS_NONE, not \(number)")
        }
        let name = Self.decodeName(try reader.string("acks"))
        guard let acks = names.first(where: { $0.0 == name }) else {
            throw Failure(
                .invalidRequest,
                "`acks` must be ACKS_ALL, ACKS_LEADER or ACKS_NONE, not \"\(name)\"")
        }
        return acks.1
    }

    private static func record(
        _ reader: inout JSONReader, number: Int, _ count: inout Int
    ) throws(Failure) -> Record {
        var record = Record()
        try reader.fields(
            of: "records[\(number)]", in: ["key", "value", "headers", "timestamp", "offset"]
        ) { reader, name throws(Failure) in
            switch name {
            case "key": record.key = try payload(&reader, "records[\(number)].key")
            case "value": record.value = try payload(&reader, "records[\(number)].value")
            case "timestamp":
                record.timestamp = try reader.integer("records[\(number)].timestamp")
            case "headers":
                guard try reader.peek() == .array else {
                    throw try reader.mismatch(
                        "records[\(number)].headers",
                        #"an array such as [{"name": "trace", "value": {"text": "7"}}]"#)
                }
                try reader.readArray { reader throws(Failure) in
                    try Self.countRecordOrHeader(&count)
                    let path = "records[\(number)].headers[\(record.headers.count)]"
                    record.headers.append(try header(&reader, path))
                }
            // `offset` is ignored, so that fetched records can be produced again unchanged.
            default: try reader.skipValue()
            }
        }
        return record
    }

    private static func header(
        _ reader: inout JSONReader, _ path: String
    ) throws(Failure) -> RecordHeader {
        var header = RecordHeader(name: "", value: nil)
        try reader.fields(of: path, in: ["name", "value"]) { reader, name throws(Failure) in
            if name == "name" {
                header.name = String(buffer: try reader.string("\(path).name"))
            } else {
                header.value = try payload(&reader, "\(path).value")
            }
        }
        return header
    }

    private static func payload(
        _ reader: inout JSONReader, _ path: @autoclosure () -> String
    ) throws(Failure) -> ByteBuffer {
        let kind = try reader.peek()
        guard kind == .object else {
            let form = kind == .string ? "text" : "json"
            let given = JSONReader.excerpt(of: try reader.readText()) ?? "…"
            throw Failure(
                .invalidRequest,
                "`\(path())` must state its format: {\"\(form)\": \(given)} instead of"
                    + " \(given) (the formats are text, json, and bytes in base64)")
        }
        var stored: ByteBuffer?
        try reader.readObject { reader, name throws(Failure) in
            // null is a valid `json` payload; elsewhere it means an absent field.
            if name != "json", try reader.peek() == .null { return try reader.skipValue() }
            let payload: ByteBuffer
            switch name {
            case "text": payload = try reader.string("\(path()).text")
            case "bytes": payload = try reader.base64("\(path()).bytes")
            case "json": payload = try reader.readText()
            default:
                throw Failure(
                    .invalidRequest,
                    "`\(path())` has no field \"\(name)\": it needs text, json or bytes, such as"
                        + #" {"text": "hello"}"#)
            }
            guard stored == nil else {
                throw Failure(
                    .invalidRequest, "`\(path())` has more than one of text, json and bytes")
            }
            stored = payload
        }
        guard let stored else {
            throw Failure(
                .invalidRequest,
                "`\(path())` needs text, json or bytes, such as {\"text\": \"hello\"}; omit the"
                    + " field for null")
        }
        return stored
    }
}

extension JSONReader {
    /// Calls `field` with the lowerCamelCase name of each non-null field of an object; fails on a field not in `names`.
    fileprivate mutating func fields(
        of path: @autoclosure () -> String, in names: [String],
        _ field: (inout JSONReader, String) throws(Failure) -> Void
    ) throws(Failure) {
        guard try peek() == .object else { throw try mismatch(path(), "an object") }
        try readObject { reader, name throws(Failure) in
            // The snake_case names of the .proto file are accepted too.
            let known = names.contains(name) ? name : Self.lowerCamelCase(name)
            guard names.contains(known) else {
                throw Failure(
                    .invalidRequest,
                    "unknown field \"\(name)\" in \(path()); valid fields: \(names.joined(separator: ", "))"
                )
            }
            if try reader.peek() == .null {
                try reader.skipValue()
            } else {
                try field(&reader, known)
            }
        }
    }

    private static func lowerCamelCase(_ name: String) -> String {
        let words = name.split(separator: "_")
        return words.dropFirst().reduce(String(words.first ?? "")) { $0 + $1.capitalized }
    }

    fileprivate mutating func string(
        _ path: @autoclosure () -> String
    ) throws(Failure) -> ByteBuffer {
        guard try peek() == .string else { throw try mismatch(path(), "a string") }
        return try readString()
    }

    /// Reads an integer given as a number or a string.
    fileprivate mutating func integer<Value: FixedWidthInteger>(
        _ path: @autoclosure () -> String
    ) throws(Failure) -> Value {
        let kind = try peek()
        guard kind == .number || kind == .string else {
            throw try mismatch(path(), "a whole number")
        }
        let start = self
        let text = String(buffer: kind == .string ? try readString() : try readText())
        if let value = Value(text) ?? Double(text).flatMap({ Value(exactly: $0) }) { return value }
        self = start
        throw try mismatch(path(), "a whole number from \(Value.min) to \(Value.max)")
    }

    fileprivate mutating func base64(
        _ path: @autoclosure () -> String
    ) throws(Failure) -> ByteBuffer {
        let start = self
        guard let data = [UInt8](base64Digits: Array(buffer: try string(path()))) else {
            self = start
            throw try mismatch(path(), "bytes in base64")
        }
        return ByteBuffer(bytes: data)
    }

    /// Returns an error that names the expected and the actual value.
    fileprivate mutating func mismatch(
        _ path: String, _ expected: String
    ) throws(Failure) -> Failure {
        let kind = try peek()
        let given = Self.excerpt(of: try readText()) ?? kind.rawValue
        return Failure(.invalidRequest, "`\(path)` has to be \(expected), not \(given)")
    }

    /// Returns the text if it is short enough for an error message.
    fileprivate static func excerpt(of text: ByteBuffer) -> String? {
        text.readableBytes <= 60 ? String(buffer: text) : nil
    }
}
