import Foundation
import KafkaWire
import NIOCore

/// A message that kafka-python has written: see `CrossCheck/write_fixtures.py`.
struct Fixture: Sendable {
    var api: any KafkaAPI.Type
    var version: Int16
    var isRequest: Bool
    var bytes: ByteBuffer

    static let all: [Fixture] = lines("messages").compactMap { line in
        guard line.count >= 3, let version = Int16(line[1]),
            let api = Kafka.apis.first(where: { "\($0)" == line[0] })
        else { return nil }
        return Fixture(
            api: api, version: version, isRequest: line[2] == "request",
            bytes: ByteBuffer(hex: line.count > 3 ? line[3] : ""))
    }

    /// The words of each line of a file in `Fixtures`.
    static func lines(_ name: String) -> [[String]] {
        let path = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "Fixtures/\(name).txt")
        let text = (try? String(contentsOf: path, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").map { line in
            line.split(separator: " ").map { String($0) }
        }
    }
}

extension KafkaAPI {
    /// Reads a message and writes it again.
    static func roundTrip(_ fixture: Fixture, _ bytes: ByteBuffer) throws(KafkaWireError)
        -> ByteBuffer
    {
        let isFlexible = fixture.version >= firstFlexibleVersion
        var reader = KafkaReader(bytes, version: fixture.version, isFlexible: isFlexible)
        var writer = KafkaWriter(version: fixture.version, isFlexible: isFlexible)
        if fixture.isRequest {
            try Request(from: &reader).write(to: &writer)
        } else {
            try Response(from: &reader).write(to: &writer)
        }
        return writer.finish().joined.body
    }
}

extension [ByteBuffer] {
    /// Concatenates the buffers.
    var joined: ByteBuffer {
        reduce(into: ByteBuffer()) { whole, piece in whole.writeImmutableBuffer(piece) }
    }
}

extension ByteBuffer {
    init(hex: String) {
        let digits = Array(hex.utf8)
        self.init(
            bytes: stride(from: 0, to: digits.count - 1, by: 2).map { index in
                UInt8(String(decoding: digits[index...(index + 1)], as: UTF8.self), radix: 16) ?? 0
            })
    }

    /// What follows the length of a frame.
    var body: ByteBuffer {
        var body = self
        body.moveReaderIndex(forwardBy: 4)
        return body
    }
}
