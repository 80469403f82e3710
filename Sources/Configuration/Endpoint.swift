/// A host and a TCP port.
package struct Endpoint: Hashable, Sendable, CustomStringConvertible {
    /// A host name or IP address (IPv6 without brackets), or empty for all interfaces.
    package var host: String
    /// The port from 0 to 65535, where 0 requests an ephemeral port.
    package var port: Int

    package init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// Parses `host:port`, `:port` or `[address]:port`.
    package init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":"),
            let port = UInt16(text[text.index(after: colon)...])
        else { return nil }
        var host = text[..<colon]
        if host.first == "[" {
            guard host.last == "]", host.count > 2 else { return nil }
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        guard !host.contains(where: { $0.isWhitespace || $0 == "/" || $0 == "," || $0 == "@" })
        else { return nil }
        self.init(host: String(host), port: Int(port))
    }

    /// Whether the host means all interfaces, and therefore can't be advertised.
    package var isWildcard: Bool { host.isEmpty || host == "0.0.0.0" || host == "::" }

    /// Whether the endpoint has a specific host and port that clients can connect to.
    package var isReachable: Bool { !isWildcard && port > 0 }

    /// The host on which to test whether the port is free, with an empty host replaced by `0.0.0.0`.
    package var bindHost: String { host.isEmpty ? "0.0.0.0" : host }

    package var description: String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}
