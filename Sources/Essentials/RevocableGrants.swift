/// The credential and the permissions that one request in progress depends on (X7).
package protocol RevocableGrants: AnyObject, Sendable {
    /// Returns the error that ends the request, or `nil` if it may continue.
    ///
    /// - Parameter isResponding: the response is ready. A request that has changed something may always report that.
    func revocation(isResponding: Bool) -> Failure?
}
