import Essentials
import NIOCore

extension ServerCall {
    /// Identifies the connection while it is open.
    package var connectionID: ObjectIdentifier { connection.caller.connection }

    /// Whether the peer reset the call or closed its connection, as opposed to timing out; read it in `onCancel`.
    package var wasClosedByPeer: Bool { stream.isClosedByPeer }

    /// Whether the whole connection has closed; valid one event loop iteration after `onCancel`.
    package var hasLostConnection: Bool { connection.hasEnded }

    /// Closes the connection, with all its calls, after `limit` without input from the peer.
    ///
    /// The server sends PINGs as needed, so the client need not do anything. The shortest limit of a connection's open
    /// calls applies, and the default again after the last of them.
    package func endWhenSilent(for limit: Duration) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        connection.changeSilenceLimit(of: self, to: limit)
    }

    /// Calls `body` on the event loop when the call's connection closes, or asynchronously if it already has.
    package func whenConnectionEnds(_ body: @escaping @Sendable () -> Void) {
        eventLoop.preconditionInEventLoop()
        if connection.hasEnded {
            eventLoop.execute(body)
        } else {
            connection.endHandlers.append(body)
        }
    }
}
