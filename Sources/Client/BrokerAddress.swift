/// The host and port of a node.
public struct BrokerAddress: Hashable, Sendable, CustomStringConvertible {
    public var host: String
    public var port: Int

    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    public var description: String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Parses `host:port` or `[ipv6]:port`, and returns `nil` for any other format.
    public init?(_ text: some StringProtocol) {
        guard let colon = text.lastIndex(of: ":"),
            let port = Int(text[text.index(after: colon)...]), (1...65535).contains(port)
        else { return nil }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        guard !host.isEmpty else { return nil }
        self.init(host: String(host), port: port)
    }

    /// Parses a comma-separated list of bootstrap servers, ignoring spaces around entries.
    ///
    /// - Throws: `INVALID_ARGUMENT` if the list is empty or an entry is not `host:port`.
    public static func list(_ text: String) throws(MillraceError) -> [BrokerAddress] {
        var addresses: [BrokerAddress] = []
        for entry in text.split(separator: ",") {
            let trimmed = entry.trimmingSpaces()
            // Kafka's clients ignore a listener name, as in PLAINTEXT://host:9092.
            let rest = trimmed.drop { $0.isUppercase || $0.isNumber || $0 == "_" || $0 == "-" }
            guard let address = BrokerAddress(rest.hasPrefix("://") ? rest.dropFirst(3) : trimmed)
            else {
                throw .invalidArgument(
                    "'\(trimmed)' in the bootstrap list is not host:port; use the format"
                        + " 127.0.0.1:9092,127.0.0.1:9093")
            }
            addresses.append(address)
        }
        guard !addresses.isEmpty else {
            throw .invalidArgument(
                "the bootstrap list is empty; specify at least one broker, such as 127.0.0.1:9092")
        }
        return addresses
    }
}

extension Substring {
    fileprivate func trimmingSpaces() -> Substring {
        var rest = self.drop { $0 == " " }
        while rest.last == " " { rest.removeLast() }
        return rest
    }
}
