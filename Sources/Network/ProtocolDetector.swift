import NIOCore

/// Selects the protocol handler for a connection from its first bytes.
struct ProtocolDetector: Sendable {
    enum Decision {
        /// More bytes are needed.
        case undecided
        case admitted(any ProtocolHandler)
        case refused(ProtocolRejection)
    }

    /// The most bytes that any protocol needs to be detected.
    private static let maxPrefixBytes = 4096

    let handlers: [any ProtocolHandler]

    /// Detects the protocol from `start`, all bytes received so far.
    func detect(_ start: ByteBufferView) -> Decision {
        guard !start.isEmpty else { return .undecided }
        let isLong = start.count >= Self.maxPrefixBytes
        for handler in handlers {
            switch handler.recognizes(start) {
            case .yes: return .admitted(handler)
            // A later handler might match these bytes, but earlier handlers have priority.
            case .undecided where !isLong: return .undecided
            case .undecided, .no: continue
            }
        }
        switch ProtocolRejection.tls.recognizes(start) {
        case .yes: return .refused(.tls)
        case .undecided: return .undecided
        case .no: return .refused(.unknown)
        }
    }
}

/// The shortest rejection that a client of an unsupported protocol understands.
struct ProtocolRejection: Sendable {
    /// The protocol's name, for logs.
    let clientProtocol: String
    /// `nil` to close the connection without a response.
    let response: ByteBuffer?
    let recognizes: @Sendable (ByteBufferView) -> ProtocolMatch

    /// A fatal handshake_failure alert (RFC 8446, 6), with the TLS 1.0 record version that is usual before a
    /// ServerHello.
    static let tls = ProtocolRejection(
        clientProtocol: "TLS",
        response: ByteBuffer(bytes: [0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x28]),
        recognizes: { .clientHello($0) })

    static let unknown = ProtocolRejection(
        clientProtocol: "unknown", response: nil, recognizes: { _ in .yes })
}
