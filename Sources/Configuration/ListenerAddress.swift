/// An entry of `listeners` or `advertised.listeners`: `EXTERNAL://broker1.example.com:9094` (KIP-103).
package struct ListenerAddress: Hashable, Sendable, CustomStringConvertible {
    package var name: String
    package var endpoint: Endpoint

    package init(name: String = "PLAINTEXT", _ endpoint: Endpoint) {
        self.name = name
        self.endpoint = endpoint
    }

    /// Parses `NAME://host:port`, or `host:port` for the name `PLAINTEXT`.
    package init?(_ text: String) {
        let parts = text.split(separator: "://", omittingEmptySubsequences: false)
        let name = parts.count == 2 ? parts[0].uppercased() : "PLAINTEXT"
        guard parts.count <= 2, let endpoint = parts.last.flatMap({ Endpoint(String($0)) }),
            !name.isEmpty, name.allSatisfy({ $0.isLetter || $0.isNumber || $0 == "_" || $0 == "-" })
        else { return nil }
        self.init(name: name, endpoint)
    }

    package var description: String { "\(name)://\(endpoint)" }
}

/// The security protocol of a listener, as named in Kafka.
package enum SecurityProtocol: String, Sendable, CaseIterable {
    case plaintext = "PLAINTEXT"
    case ssl = "SSL"
    case saslPlaintext = "SASL_PLAINTEXT"
    case saslSSL = "SASL_SSL"

    package var usesTLS: Bool { self == .ssl || self == .saslSSL }
    /// Whether clients must authenticate with a password or token.
    package var requiresSASL: Bool { self == .saslPlaintext || self == .saslSSL }
}

extension SettingType<[ListenerAddress]> {
    static var listeners: Self {
        .text(
            "comma-separated, uniquely named addresses such as PLAINTEXT://0.0.0.0:9092",
            read: { text in
                let items = ValueFormat.items(of: text)
                let listeners = items.compactMap { ListenerAddress($0) }
                return (1...16).contains(items.count)
                    && Set(listeners.map(\.name)).count == items.count
                    ? listeners : nil
            }, write: { $0.map(\.description).joined(separator: ",") })
    }
}

extension SettingType<[String: SecurityProtocol]> {
    static var protocols: Self {
        .text(
            "pairs such as INSIDE:SSL,OUTSIDE:SASL_SSL",
            read: { text in
                var protocols: [String: SecurityProtocol] = [:]
                for item in ValueFormat.items(of: text.uppercased()) where !item.isEmpty {
                    let pair = item.split(separator: ":").map { $0.trimmingWhitespace }
                    guard pair.count == 2, let value = SecurityProtocol(rawValue: pair[1]) else {
                        return nil
                    }
                    protocols[pair[0]] = value
                }
                return protocols
            }, write: { $0.map { "\($0):\($1.rawValue)" }.sorted().joined(separator: ",") })
    }
}
