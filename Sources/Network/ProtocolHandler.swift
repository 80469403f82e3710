package import NIOCore

/// Detects and serves one protocol on a shared port.
///
/// A listener tries its handlers in the order given. To add a protocol, add a handler; no other type needs to change.
package protocol ProtocolHandler: Sendable {
    /// Returns whether `start` is the beginning of this protocol.
    ///
    /// - Parameter start: all bytes received on the connection so far; never empty.
    func recognizes(_ start: ByteBufferView) -> ProtocolMatch

    /// Appends the protocol's channel handlers to the pipeline; they receive the input from its first byte.
    ///
    /// Called on the channel's event loop. The connection is closed if this throws.
    func admit(_ connection: PortConnection) throws -> Admission

    /// Called when a connection is closed because no handler recognized its protocol.
    func reportUnrecognized(_ connection: PortConnection)
}

extension ProtocolHandler {
    package func reportUnrecognized(_ connection: PortConnection) {}
}

/// The result of passing a connection to a protocol handler.
package enum Admission {
    /// The handler serves the connection.
    case served(any ServedConnection)
    /// The handler only removed a layer, such as TLS; protocol detection runs again on the inner bytes.
    case unwrapped
}

/// The protocol-independent interface by which a listener manages a connection, on the connection's event loop.
package protocol ServedConnection: AnyObject {
    /// Whether a request is in flight.
    var isBusy: Bool { get }
    /// A value that changes with every new request.
    var requestSequence: Int { get }
    /// Rejects new requests, waits for those in flight, then closes the connection.
    func shutDownGracefully()
    /// Asks the client to reconnect, if the protocol can do so without failing a request.
    func renew()
}

extension ServedConnection {
    package func renew() {}
}
