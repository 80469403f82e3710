package import Essentials

/// Finds out who calls, from the header fields alone: the body of a stranger's request is never kept.
package protocol CallerCheck: Sendable {
    /// The caller that an `authorization` header proves; a connection remembers the last one.
    func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller
    /// Whether what the caller has proved earlier still holds.
    func isCurrent(_ caller: Caller) -> Bool
    /// Refuses a caller who may not call `path`, whatever the request says.
    func admit(_ caller: Caller, to path: String) throws(Failure)
    /// Whether the caller has yet to authenticate on a listener that requires it.
    func isUnauthenticated(_ caller: Caller) -> Bool
    /// Whether only nodes call `path`.
    func isNodeMethod(_ path: String) -> Bool
}
