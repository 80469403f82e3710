import Configuration
import Essentials

/// A node's PEM files as Kafka's key store and trust store configs (KIP-226).
///
/// A node needs them before it can read the metadata, so they can only be set to the values that they have. For a
/// location, that is how Kafka's tools ask for a reload.
struct KeyStoreConfigs {
    /// The values by Kafka's names.
    private(set) var values: [String: String] = [:]
    /// The TLS listeners to which each name applies.
    private var listeners: [String: [String]] = [:]

    init(_ node: NodeConfiguration) {
        add(node, prefix: "", for: node.tlsListenerNames)
        for name in node.tlsListenerNames {
            add(node.forListener(name), prefix: "listener.name.\(name.lowercased()).", for: [name])
        }
    }

    private mutating func add(_ node: NodeConfiguration, prefix: String, for names: [String]) {
        let stores: [(String, String?)] = [
            ("ssl.keystore", node.tlsCertificate), ("ssl.truststore", node.tlsCAFile),
        ]
        for case (let store, let path?) in stores {
            values["\(prefix)\(store).type"] = "PEM"
            values["\(prefix)\(store).location"] = path
            listeners["\(prefix)\(store).location"] = names
        }
    }

    /// Whether `name` is a key store or trust store config of Kafka, with or without a listener's prefix.
    static func includes(_ name: String) -> Bool {
        let key = ListenerKey(name)?.key ?? name
        return key.hasPrefix("ssl.keystore.") || key.hasPrefix("ssl.truststore.")
            || key == "ssl.key.password"
    }

    /// Returns the listeners that reload their files when a config is set.
    ///
    /// - Throws: `INVALID_CONFIG` unless the config has this value already.
    func listenersToReload(setting name: String, to value: String) throws(Failure) -> [String] {
        guard let current = values[name.lowercased()] else {
            throw Failure(
                .invalidConfig,
                "this node has no \(name); its TLS listeners read unencrypted PEM files, so check the "
                    + "listener's name, and leave out passwords and inline certificates")
        }
        guard value.trimmingWhitespace == current else {
            throw Failure(
                .invalidConfig,
                "\(name) cannot change while the node runs; replace the contents of the PEM files, which are "
                    + "then reloaded, or change ssl.*.location in the node's configuration file and restart it"
            )
        }
        return listeners[name.lowercased()] ?? []
    }
}
