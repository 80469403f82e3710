import NIOCore

/// Selects the protocol handler for a connection from its first bytes.
struct Reception: Sendable {
    enum Verdict {
        /// More bytes are needed.
        case undecided
        case admitted(any Door)
        case refused(Refusal)
    }

    /// The most bytes that any protocol needs to be detected.
    private static let longestStart = 4096

    let doors: [any Door]

    /// Detects the protocol from `start`, all bytes received so far.
    func judge(_ start: ByteBufferView) -> Verdict {
        guard !start.isEmpty else { return .undecided }
        let isLong = start.count >= Self.longestStart
        for door in doors {
            switch door.recognizes(start) {
            case .yes: return .admitted(door)
            // A later handler might match these bytes, but earlier handlers have priority.
            case .undecided where !isLong: return .undecided
            case .undecided, .no: continue
            }
        }
        switch Refusal.tls.recognizes(start) {
        case .yes: return .refused(.tls)
        case .undecided: return .undecided
        case .no: return .refused(.unknown)
        }
    }
}

/// The shortest rejection that a client of an unsupported protocol understands.
struct Refusal: Sendable {
    /// The protocol's name, for logs.
    let clientProtocol: String
    /// `nil` to close the connection without a response.
    let answer: ByteBuffer?
    let recognizes: @Sendable (ByteBufferView) -> Recognition

    /// A fatal handshake_failure alert (RFC 8446, 6), with the TLS 1.0 record version that is usual before a
    /// ServerHello.
    static let tls = Refusal(
        clientProtocol: "TLS",
        answer: ByteBuffer(bytes: [0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x28]),
        recognizes: { .clientHello($0) })

    static let unknown = Refusal(
        clientProtocol: "unknown", answer: nil, recognizes: { _ in .yes })
}
