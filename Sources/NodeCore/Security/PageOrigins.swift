import Access
package import Configuration
import Essentials

/// Decides whether a web page may have a browser call this node: only one that this node has served may.
///
/// A browser sends another site's request without asking first only with content types that no method takes, and this
/// node never answers such a question with yes. That leaves DNS rebinding: a site gives its own name this node's address,
/// and its pages count as this node's own. TLS rules that out; without TLS the name has to be one that no stranger has.
package struct PageOrigins: Sendable {
    /// `console.hosts`, for which the operator vouches.
    private let trusted: Set<String>
    private let own: Set<String>

    package init(_ configuration: NodeConfiguration) {
        trusted = Set(configuration.consoleHosts)
        own = Set(
            (configuration.listeners + configuration.advertisedListeners).map {
                $0.endpoint.host.lowercased()
            })
    }

    /// - Parameters:
    ///   - origin: the header with which a browser names the page's site, such as `http://localhost:9092`.
    ///   - site: the header `sec-fetch-site`, which browsers send only over TLS and to their own machine.
    ///   - authority: the host and port that the request was sent to.
    /// - Returns: why the call is refused; `nil` if it is not.
    func refusal(origin: String, site: String?, authority: String?) -> Failure? {
        let parts = origin.lowercased().split(separator: "://", maxSplits: 1)
        let address = parts.count == 2 ? String(parts[1]) : ""
        let host = Endpoint(address)?.host ?? address
        if trusted.contains(host) { return nil }
        let isSame = site.map { $0 == "same-origin" } ?? (address == authority?.lowercased())
        if isSame, !host.isEmpty, parts.first == "https" || isNoStrangers(host) { return nil }
        return Failure(
            .clusterAuthorizationFailed,
            "pages of \(origin.shortened) may not call this node; if that site is yours, add its host's name to the "
                + "node's setting console.hosts")
    }

    private func isNoStrangers(_ host: String) -> Bool {
        // A browser takes whatever has only digits and dots for an IP address; one of IPv6 has no dot.
        own.contains(host) || !host.contains(".") || host.hasSuffix(".localhost")
            || host.allSatisfy { $0 == "." || ("0"..."9").contains($0) }
    }
}
