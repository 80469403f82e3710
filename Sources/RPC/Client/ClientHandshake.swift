package import Essentials

/// One step of a challenge-response authentication, which precedes all calls on a connection.
///
/// Each step is a health check with an `authorization` header. Later calls repeat the last step's header, which is
/// valid only on that connection.
package struct ClientHandshake: Sendable {
    /// Checks the server's reply, and returns the next step, or `nil` after the last.
    package typealias Next = @Sendable (String) throws(Failure) -> ClientHandshake?

    /// The response header with the server's reply.
    static let replyHeader = "millrace-authentication"
    /// The timeout of a step, which may queue behind the failed attempts of other clients.
    static let timeout = Duration.seconds(15)

    let authorization: String
    private let next: Next

    package init(authorization: String, next: @escaping Next) {
        self.authorization = authorization
        self.next = next
    }

    package func step(after reply: String) throws(Failure) -> ClientHandshake? { try next(reply) }
}
