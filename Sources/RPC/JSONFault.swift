import Essentials
import NIOCore
import SwiftProtobuf

/// The innermost JSON value that fails to decode, found by decoding one member or element at a time.
struct JSONFault {
    /// The value's path, such as `changes[0].operation`; empty for the message itself.
    private(set) var path = ""
    /// The value's own text.
    private(set) var value: ByteBuffer
    /// The JSON text around the value.
    private var head = ""
    private var tail = ""

    /// Limits on the search, since each level is parsed again.
    private static let maxBytes = 16 << 10
    private static let maxDepth = 8

    /// - Returns: `nil` if the text is too large, or no single value is at fault.
    /// - Throws: the syntax error if the text is not JSON.
    init?<M: Message>(in text: ByteBuffer, of type: M.Type) throws(Failure) {
        value = try JSONReader.read(text) { reader throws(Failure) in try reader.readText() }
        guard text.readableBytes <= Self.maxBytes else { return nil }
        for _ in 0..<Self.maxDepth {
            guard let inner = try parts().first(where: { !$0.canBeRead(as: type) }) else { break }
            self = inner
        }
        if path.isEmpty { return nil }
    }

    private func canBeRead<M: Message>(as type: M.Type) -> Bool {
        (try? M(jsonString: head + String(buffer: value) + tail)) != nil
    }

    private func parts() throws(Failure) -> [JSONFault] {
        try JSONReader.read(value) { reader throws(Failure) in
            var parts: [JSONFault] = []
            switch try reader.peek() {
            case .object:
                try reader.readObject { reader, name throws(Failure) in
                    var quoted = ByteBuffer()
                    quoted.writeJSONString(name.utf8)
                    var part = self
                    part.path += path.isEmpty ? name : ".\(name)"
                    part.head += "{\(String(buffer: quoted)):"
                    part.tail = "}" + tail
                    part.value = try reader.readText()
                    parts.append(part)
                }
            case .array:
                try reader.readArray { reader throws(Failure) in
                    var part = self
                    part.path += "[\(parts.count)]"
                    part.head += "["
                    part.tail = "]" + tail
                    part.value = try reader.readText()
                    parts.append(part)
                }
            case .string, .number, .boolean, .null:
                try reader.skipValue()
            }
            return parts
        }
    }
}
