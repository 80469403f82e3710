package import Essentials

/// Authenticates a caller from the header fields alone, so that an unauthenticated request's body is never buffered.
package protocol CallAuthenticator: Sendable {
    /// Authenticates an `authorization` header; a connection caches the last result.
    func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller
    /// Returns whether the caller's earlier authentication is still valid.
    func isCurrent(_ caller: Caller) -> Bool
    /// Throws if the caller may not call `path`, regardless of the request body.
    func admit(_ caller: Caller, to path: String) throws(Failure)
    /// Whether the caller has yet to authenticate on a listener that requires it.
    func isUnauthenticated(_ caller: Caller) -> Bool
    /// Whether only nodes call `path`.
    func isNodeMethod(_ path: String) -> Bool
}
