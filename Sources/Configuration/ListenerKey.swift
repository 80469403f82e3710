import Essentials

/// A key that applies to one listener: `listener.name.outside.ssl.client.auth` (KIP-103).
package struct ListenerKey {
    /// The keys that can be set per listener.
    package static let supported = [
        "ssl.certificate.location", "ssl.key.location", "ssl.ca.location", "ssl.client.auth",
        "ssl.principal.mapping.rules", "ssl.min.protocol", "sasl.enabled.mechanisms",
        "max.connections", "max.connection.creation.rate", "connections.max.idle.ms",
    ]
    private static let prefix = "listener.name."

    let listener: String
    package let key: String

    var name: String { "\(Self.prefix)\(listener.lowercased()).\(key)" }
}

extension ListenerKey {
    package init?(_ name: String) {
        guard
            let parts = name.removingBytes(ofPrefix: Self.prefix)?.split(
                separator: ".", maxSplits: 1), parts.count == 2
        else { return nil }
        self.init(listener: parts[0].uppercased(), key: String(parts[1]))
    }

    /// Restores listener names such as `SASL_SSL` in keys from environment variables, where `_` has become a dot.
    static func restoringListenerNames(in entries: [ConfigurationEntry]) -> [ConfigurationEntry] {
        let lists = entries.filter {
            ["listeners", "listener.security.protocol.map"].contains($0.key)
        }
        let names = lists.flatMap { ValueFormat.items(of: $0.value.lowercased()) }
            .map { String($0.prefix { $0 != ":" }) }.sorted { $0.count > $1.count }
        return entries.map { entry in
            guard case .environment = entry.origin else { return entry }
            let candidates = names.compactMap { name -> ListenerKey? in
                let dotted = String(name.map { $0 == "_" || $0 == "-" ? "." : $0 })
                return entry.key.removingBytes(ofPrefix: "\(prefix)\(dotted).").map {
                    ListenerKey(listener: name, key: $0)
                }
            }
            // With listeners A and A_SSL, `a.ssl.client.auth` belongs to A.
            let known = candidates.first {
                supported.contains($0.key) || KafkaTranslator.isKafkaOnlyKey($0.key)
            }
            var entry = entry
            entry.key = (known ?? candidates.first)?.name ?? entry.key
            return entry
        }
    }
}
