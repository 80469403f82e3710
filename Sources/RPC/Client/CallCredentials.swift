package import Network

/// A client's TLS configuration, and the credentials that it sends with each call.
package struct CallCredentials: Sendable {
    /// The request header with the client id.
    package static let clientIDHeader = "client-id"
    /// The response header that says which quota throttled the call, and for how long.
    package static let throttleHeader = "millrace-throttled"

    /// Called for each new connection; `nil` for plaintext.
    package var tls: (@Sendable () -> TLSContext)?
    /// Called for each call: the value of its `authorization` header.
    package var authorization: (@Sendable () -> String)?
    /// Called for each new connection; an alternative to `authorization`.
    package var handshake: (@Sendable () -> ClientHandshake)?
    package var clientID = ""
    /// Called with the throttle header of a response.
    package var onThrottle: (@Sendable (String) -> Void)?

    package init() {}
}
