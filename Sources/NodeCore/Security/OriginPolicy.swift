import Access
package import Configuration
import Essentials

/// Rejects browser requests from web pages that this node did not serve.
///
/// Browsers skip the CORS preflight only for content types that no method accepts, and this node never approves a
/// preflight. That leaves DNS rebinding, which TLS prevents; without TLS, the host name must be one that an attacker
/// cannot control.
package struct OriginPolicy: Sendable {
    /// The hosts in `console.hosts`.
    private let trustedHosts: Set<String>
    private let listenerHosts: Set<String>

    package init(_ configuration: NodeConfiguration) {
        trustedHosts = Set(configuration.consoleHosts)
        listenerHosts = Set(
            (configuration.listeners + configuration.advertisedListeners).map {
                $0.endpoint.host.lowercased()
            })
    }

    /// Returns the error for a forbidden origin, or `nil` if the request is allowed.
    ///
    /// - Parameters:
    ///   - origin: the `Origin` header, such as `http://localhost:9092`.
    ///   - site: the `Sec-Fetch-Site` header, which browsers send only over TLS and to localhost.
    ///   - authority: the host and port that the request was sent to.
    func rejection(origin: String, site: String?, authority: String?) -> Failure? {
        let parts = origin.lowercased().split(separator: "://", maxSplits: 1)
        let address = parts.count == 2 ? String(parts[1]) : ""
        let host = Endpoint(address)?.host ?? address
        if trustedHosts.contains(host) { return nil }
        let isSame = site.map { $0 == "same-origin" } ?? (address == authority?.lowercased())
        if isSame, !host.isEmpty, parts.first == "https" || isSafeFromRebinding(host) { return nil }
        return Failure(
            .clusterAuthorizationFailed,
            "requests from origin \(origin.truncated) are not allowed; if you trust that site, add its host name to "
                + "the node's console.hosts")
    }

    private func isSafeFromRebinding(_ host: String) -> Bool {
        // Browsers treat a host of only digits and dots as an IPv4 address; an IPv6 address has no dot.
        listenerHosts.contains(host) || !host.contains(".") || host.hasSuffix(".localhost")
            || host.allSatisfy { $0 == "." || ("0"..."9").contains($0) }
    }
}
