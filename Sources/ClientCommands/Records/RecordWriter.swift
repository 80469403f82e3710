import CommandSupport
import Essentials
import FoundationEssentials
import Millrace
import NIOCore

/// Writes consumed records in a `RecordFormat`.
struct RecordWriter {
    let format: RecordFormat
    let keySeparator: String

    func write(_ record: ConsumedRecord, to sink: inout BufferedOutput) throws {
        switch format {
        case .value:
            try write(record.value, to: &sink)
        case .keyValue:
            try write(record.key, to: &sink)
            try sink.write(keySeparator)
            try write(record.value, to: &sink)
        case .json:
            try sink.write(record.json.text())
        case .template(let template):
            for part in template.parts { try write(part, of: record, to: &sink) }
            return
        }
        sink.write(0x0A)
    }

    private func write(
        _ part: RecordTemplate.Part, of record: ConsumedRecord, to sink: inout BufferedOutput
    ) throws {
        switch part {
        case .text(let bytes): try bytes.withUnsafeBytes { try sink.write($0) }
        case .topic: try sink.write(record.topic)
        case .partition: try sink.write("\(record.partition)")
        case .offset: try sink.write("\(record.offset)")
        case .timestamp: try sink.write("\(record.timestamp)")
        case .key: try write(record.key, to: &sink)
        case .keyLength: try sink.write("\(record.key?.readableBytes ?? -1)")
        case .value: try write(record.value, to: &sink)
        case .valueLength: try sink.write("\(record.value?.readableBytes ?? -1)")
        case .headers:
            for (index, header) in record.headers.enumerated() {
                try sink.write("\(index == 0 ? "" : ",")\(header.name)=")
                try write(header.value, to: &sink)
            }
        }
    }

    private func write(_ bytes: ByteBuffer?, to sink: inout BufferedOutput) throws {
        guard let bytes else { return }
        try bytes.withUnsafeReadableBytes { try sink.write($0) }
    }
}

extension ConsumedRecord {
    fileprivate var json: JSONValue {
        let headers = headers.map { header in
            JSONValue.object([
                ("name", .string(header.name)), ("value", Self.json(header.value)),
            ])
        }
        return .object([
            ("topic", .string(topic)), ("partition", JSONValue(partition)),
            ("offset", JSONValue(offset)), ("timestamp", JSONValue(timestamp)),
            ("key", Self.json(key)), ("value", Self.json(value)), ("headers", .array(headers)),
        ])
    }

    /// Returns a string for valid UTF-8, and `{"base64": "…"}` otherwise.
    static func json(_ bytes: ByteBuffer?) -> JSONValue {
        guard let bytes else { return .null }
        if let text = String(validating: bytes.readableBytesView, as: UTF8.self) {
            return .string(text)
        }
        return .object([("base64", .string(Data(bytes.readableBytesView).base64EncodedString()))])
    }

}
