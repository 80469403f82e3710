package import Essentials
package import NIOCore

/// Unwraps TLS, inside which a client may speak any protocol of the port.
package struct TLSDoor: Door {
    private let context: TLSContext
    private let identify: @Sendable (Caller, _ certificate: [UInt8]) -> Caller

    /// - Parameter identify: tells who the client with a verified certificate is, which is given in DER.
    package init(
        _ context: TLSContext, identify: @escaping @Sendable (Caller, [UInt8]) -> Caller
    ) {
        self.context = context
        self.identify = identify
    }

    package func recognizes(_ start: ByteBufferView) -> Recognition { .clientHello(start) }

    package func admit(_ connection: PortConnection) throws -> Admission {
        try context.secure(connection.channel) { handshake in
            guard case .success(let certificate?) = handshake else { return }
            connection.caller = identify(connection.caller, certificate)
        }
        try connection.channel.pipeline.syncOperations.addHandler(TLSWriteSplitter())
        // NIOSSL keeps a buffer that is as large as the largest read.
        connection.readSize.maxBytes = 64 << 10
        return .unwrapped
    }
}
