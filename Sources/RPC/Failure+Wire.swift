import Essentials
import HTTP2
package import NIOCore
import SwiftProtobuf

extension Failure {
    /// Keeps the trailers within a client's header size limit.
    private static let maxMessageBytes = 4096

    /// Appends the error as gRPC's trailers.
    func addTrailers(to list: inout HTTP2Headers) {
        list.add("grpc-status", String(status.rawValue))
        if !message.isEmpty {
            let text = PercentCoding.encode(message, maxBytes: Self.maxMessageBytes)
            list.add("grpc-message", text, isIndexed: false)
        }
        if let code { list.add("millrace-error", code.name) }
        if let currentLeader {
            list.add(
                CurrentLeader.trailer, PercentCoding.encode(currentLeader.json), isIndexed: false)
        }
    }

    /// Returns the error in gRPC trailers; `nil` if the status is OK.
    static func fromTrailers(_ list: HTTP2Headers) -> Failure? {
        guard let text = list["grpc-status"], let number = Int(text) else {
            return Failure(
                status: .unknown, "the server ended the call without a grpc-status trailer")
        }
        let status = Status(rawValue: number) ?? .unknown
        if status == .ok { return nil }
        var failure = Failure(
            status: status, code: list["millrace-error"].flatMap { ErrorCode(name: $0) },
            PercentCoding.decode(list["grpc-message"] ?? ""))
        failure.currentLeader = list[CurrentLeader.trailer].flatMap {
            CurrentLeader(json: PercentCoding.decode($0))
        }
        return failure
    }

    /// An error in Connect's form, on one line.
    var json: ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeString(#"{"code":"\#(status.name)","message":"#)
        buffer.writeJSONString(message.utf8)
        if let code {
            let leader = currentLeader.map { #","leader":\#($0.json)"# } ?? ""
            buffer.writeString(
                #","details":[{"type":"millrace.v1.ErrorInfo","debug":{"error":"\#(code.name)","#
                    + #""retriable":\#(code.isRetriable)\#(leader)}}]"#)
        }
        buffer.writeString("}")
        return buffer
    }

    /// Parses a Connect error response, falling back to its HTTP status if the body is malformed.
    init(json: ByteBuffer, httpStatus: Int) {
        self.init(
            status: Status(httpStatus: httpStatus), "the server returned HTTP status \(httpStatus)")
        guard let body = try? Google_Protobuf_Struct(jsonUTF8Bytes: ProtobufBytes(json)) else {
            return
        }
        if let status = body.fields["code"].flatMap({ Status(name: $0.stringValue) }) {
            self.status = status
        }
        if let text = body.fields["message"]?.stringValue { message = text }
        for detail in body.fields["details"]?.listValue.values ?? [] {
            let debug = detail.structValue.fields["debug"]?.structValue
            guard let name = debug?.fields["error"]?.stringValue else { continue }
            code = ErrorCode(name: name)
            if let leader = debug?.fields["leader"]?.structValue {
                currentLeader = CurrentLeader(leader)
            }
        }
    }
}

extension ByteBuffer {
    /// Appends `characters`, in UTF-8, as a JSON string, quotes included.
    package mutating func writeJSONString(_ characters: some Sequence<UInt8>) {
        Essentials.writeJSONString(characters) { writeInteger($0) }
    }
}

/// gRPC's encoding of messages in header values: printable ASCII as it is, the rest as `%XX`.
enum PercentCoding {
    /// Encodes as much of `text` as fits in `maxBytes`, whole characters only.
    static func encode(_ text: String, maxBytes: Int = .max) -> String {
        var bytes: [UInt8] = []
        for character in text.unicodeScalars {
            let before = bytes.count
            for byte in UTF8.encode(character) ?? UTF8.encodedReplacementCharacter {
                if isUnescaped(byte) {
                    bytes.append(byte)
                } else {
                    appendEscape(byte, to: &bytes)
                }
            }
            if bytes.count > maxBytes - 4 {
                bytes.removeSubrange(before...)
                break
            }
        }
        // HTTP/2 forbids a leading or trailing space in a value.
        if bytes.first == space { bytes.replaceSubrange(..<1, with: Array("%20".utf8)) }
        if bytes.last == space {
            bytes.replaceSubrange((bytes.count - 1)..., with: Array("%20".utf8))
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private static let space = UInt8(ascii: " ")

    private static func appendEscape(_ byte: UInt8, to bytes: inout [UInt8]) {
        bytes += [UInt8(ascii: "%"), digit(byte >> 4), digit(byte & 0xf)]
    }

    /// Reverses `encode`; invalid escapes are left unchanged.
    static func decode(_ text: String) -> String {
        let source = Array(text.utf8)
        var bytes: [UInt8] = []
        var index = 0
        while index < source.count {
            if source[index] == UInt8(ascii: "%"), index + 2 < source.count,
                let high = value(source[index + 1]), let low = value(source[index + 2])
            {
                bytes.append(high << 4 | low)
                index += 3
            } else {
                bytes.append(source[index])
                index += 1
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private static func digit(_ value: UInt8) -> UInt8 {
        value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "A") + value - 10
    }

    private static func isUnescaped(_ byte: UInt8) -> Bool {
        (0x20...0x7e).contains(byte) && byte != UInt8(ascii: "%")
    }

    private static func value(_ digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        default: nil
        }
    }
}
