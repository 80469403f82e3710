package import Essentials

/// Authenticates a caller from the header fields alone, so that an unauthenticated request's body is never buffered.
package protocol CallAuthenticator: Sendable {
    /// Authenticates an `authorization` header; a connection caches the last result.
    func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller
    /// Returns a challenge if the `authorization` header starts a handshake, and `nil` if it is for `identify`.
    func challenge(_ caller: Caller, authorization: String) throws(Failure) -> CallChallenge?
    /// Returns whether the caller's earlier authentication is still valid.
    func isCurrent(_ caller: Caller) -> Bool
    /// Throws if the caller may not call `path`, regardless of the request body.
    func admit(_ caller: Caller, to path: String) throws(Failure)
    /// Whether the caller has yet to authenticate on a listener that requires it.
    func isUnauthenticated(_ caller: Caller) -> Bool
    /// Whether only nodes call `path`.
    func isNodeMethod(_ path: String) -> Bool
}

extension CallAuthenticator {
    package func challenge(_ caller: Caller, authorization: String) throws(Failure)
        -> CallChallenge?
    { nil }
}

/// The server's side of a `ClientHandshake`, which one later request on the same connection
/// can respond to.
package struct CallChallenge {
    /// Checks an `authorization` header, and returns the caller and the server's own proof.
    package typealias Verify = (String) throws(Failure) -> (Caller, String)

    let message: String
    /// The start of an `authorization` header that responds to the challenge.
    let responsePrefix: String
    let verify: Verify

    package init(message: String, responsePrefix: String, verify: @escaping Verify) {
        self.message = message
        self.responsePrefix = responsePrefix
        self.verify = verify
    }
}
