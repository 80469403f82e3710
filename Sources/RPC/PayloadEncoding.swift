package import Essentials
package import NIOCore
package import SwiftProtobuf

/// The encoding of a call's messages.
package enum PayloadEncoding: Sendable, Hashable {
    case protobuf
    /// Protobuf's JSON mapping.
    case json
}

extension PayloadEncoding {
    /// Reads a message from a trusted peer; `decodeRequest` has limits for requests.
    ///
    /// - Throws: `invalidArgument` that names the field or position at fault.
    package func decode<M: Message>(_ type: M.Type, from bytes: ByteBuffer) throws(Failure) -> M {
        do {
            switch self {
            case .protobuf: return try M(serializedBytes: ProtobufBytes(bytes))
            case .json:
                // An empty body is an empty message, so that a bare `curl -X POST` works.
                if bytes.readableBytes == 0 { return M() }
                return try M(jsonUTF8Bytes: ProtobufBytes(bytes))
            }
        } catch {
            var reason = "\(error)"
            if self == .json { reason = try describe(error, in: bytes, as: type) }
            throw Failure(.invalidRequest, "the request is not a \(M.protoMessageName): \(reason)")
        }
    }

    /// - Throws: `internalError`, since a failure to encode is this process's fault.
    package func encode(_ message: some Message) throws(Failure) -> ByteBuffer {
        do {
            switch self {
            case .protobuf:
                let bytes: ProtobufBytes = try message.serializedBytes()
                return bytes.buffer
            case .json:
                let bytes: ProtobufBytes = try message.jsonUTF8Bytes()
                return bytes.buffer
            }
        } catch {
            throw Failure(
                status: .internalError, code: .unknownServerError,
                "can't encode a \(type(of: message).protoMessageName): \(error)")
        }
    }

    /// - Throws: the syntax error if the text is not JSON.
    private func describe<M: Message>(
        _ error: any Error, in text: ByteBuffer, as type: M.Type
    ) throws(Failure) -> String {
        let fault = try JSONFault(in: text, of: type)
        let error = error as? JSONDecodingError
        if case .unknownField(let name)? = error {
            return "unknown field \"\(fault?.path ?? name)\""
        }
        guard let fault else { return error.map { "\($0)" } ?? "it can't be decoded" }
        let value =
            fault.value.readableBytes <= 60 ? String(buffer: fault.value) : "the given value"
        let expected =
            switch error {
            case .malformedNumber?, .numberRange?: "a number in range"
            case .malformedString?: "a string"
            case .malformedBool?: "true or false"
            case .malformedMap?: "an object"
            case .unrecognizedEnumValue?: "one of the names that the .proto file lists"
            default:
                "of the type that the .proto file declares"
            }
        return "`\(fault.path)` has to be \(expected), not \(value)"
    }
}
