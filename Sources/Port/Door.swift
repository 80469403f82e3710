package import NIOCore

/// One protocol that clients may speak to a port: recognizes its clients by their first bytes, and serves them.
///
/// A port tries its doors in the order in which it was given them. A new protocol is a new door; neither the
/// port nor other doors know of it.
package protocol Door: Sendable {
    /// Whether `start` is how clients of this protocol begin.
    ///
    /// - Parameter start: everything that has been received on the connection; never empty.
    func recognizes(_ start: ByteBufferView) -> Recognition

    /// Adds the protocol's handlers to the end of the channel's pipeline.
    ///
    /// They get all that has been received, from the first byte. Called on the channel's event loop; the
    /// connection is closed if this throws.
    func admit(_ connection: PortConnection) throws -> Admission

    /// Reports a connection that is closed because neither this door nor another has recognized it.
    func reportUnrecognized(_ connection: PortConnection)
}

extension Door {
    package func reportUnrecognized(_ connection: PortConnection) {}
}

/// What has become of a connection that a door was given.
package enum Admission {
    /// The door serves it.
    case served(any ServedConnection)
    /// The door has only unwrapped it, as TLS does: what its handlers pass on is a connection of another
    /// protocol, which the port looks at in turn.
    case unwrapped
}

/// What a port asks of a connection that a door serves, so that it can close the right ones without knowing
/// their protocol; called on the connection's event loop.
package protocol ServedConnection: AnyObject {
    /// A request is under way.
    var isBusy: Bool { get }
    /// Has changed if there was a request since it was last read.
    var requestMark: Int { get }
    /// Takes no new requests, lets those that are under way end, then closes the connection.
    func shutDownGracefully()
    /// Has the client go on with a new connection, if its protocol can ask for that without failing a request.
    func renew()
}

extension ServedConnection {
    package func renew() {}
}
