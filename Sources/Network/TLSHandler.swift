package import Essentials
package import NIOCore

/// Terminates TLS, inside which a client may use any of the listener's protocols.
package struct TLSHandler: ProtocolHandler {
    private let context: TLSContext
    private let identify: @Sendable (Caller, _ subject: String) -> Caller
    private let onFailure: @Sendable (Caller, HandshakeFailure) -> Void

    /// - Parameters:
    ///   - identify: maps the subject of a verified client certificate to a caller.
    ///   - onFailure: called for each failed handshake, and for each client that does not use TLS.
    package init(
        _ context: TLSContext, identify: @escaping @Sendable (Caller, String) -> Caller,
        onFailure: @escaping @Sendable (Caller, HandshakeFailure) -> Void
    ) {
        self.context = context
        self.identify = identify
        self.onFailure = onFailure
    }

    package func recognizes(_ start: ByteBufferView) -> ProtocolMatch { .clientHello(start) }

    package func reportUnrecognized(_ connection: PortConnection) {
        onFailure(connection.caller, .plaintext)
    }

    package func admit(_ connection: PortConnection) throws -> Admission {
        try context.secure(connection.channel) { handshake in
            switch handshake {
            case .success(let subject?): connection.caller = identify(connection.caller, subject)
            case .success(nil): break
            case .failure(let failure): onFailure(connection.caller, failure)
            }
        }
        try connection.channel.pipeline.syncOperations.addHandler(TLSWriteSplitter())
        // NIOSSL keeps a buffer that is as large as the largest read.
        connection.readSize.maxBytes = 64 << 10
        return .unwrapped
    }
}
