import Configuration
import Essentials
import Network

/// The properties of Kafka's Java client.
extension ClientProfile {
    private static let aliases: [String: Key] = [
        "sasl.mechanisms": .mechanism, "metadata.broker.list": .bootstrap,
    ]

    /// The prefixes of security properties that do not affect what this client trusts or reveals.
    private static let ignoredPrefixes = [
        "ssl.truststore.type", "ssl.keystore.type", "ssl.protocol", "ssl.provider",
        "ssl.keymanager.",
        "ssl.trustmanager.", "ssl.secure.random.", "ssl.client.auth", "sasl.login.",
        "sasl.kerberos.",
        "sasl.oauthbearer.", "sasl.client.", "security.providers",
    ]

    /// Applies a property, and returns its problem if it has one.
    mutating func set(_ name: String, to value: String) -> String? {
        guard let key = Key(rawValue: name) ?? Self.aliases[name] else {
            return Self.problem(ofUnknownKey: name)
        }
        // An empty value disables host name verification, and otherwise means "not set".
        values[key] = value.isEmpty && key != .hostVerification ? nil : value
        if key == .jaas {
            let options = JAASOptions.parse(value)
            values[.user] = options["username"] ?? values[.user]
            values[.password] = options["password"] ?? values[.password]
        }
        return nil
    }

    /// Rejects misspellings and unknown security properties; the rest configure other clients that share the file.
    private static func problem(ofUnknownKey name: String) -> String? {
        if ignoredPrefixes.contains(where: name.hasPrefix) { return nil }
        let names = Key.allCases.map(\.rawValue)
        if let similar = nearest(to: name, among: names) {
            return "unknown profile key '\(name)'; did you mean '\(similar)'?"
        }
        guard ["ssl.", "sasl.", "security."].contains(where: name.hasPrefix) else { return nil }
        return "the security setting '\(name)' can't be applied; the supported keys are "
            + names.joined(separator: ", ")
    }

    /// Loads the certificates and the key; PEM files take precedence over stores, because options set those.
    func makeTLSContext() throws(Failure) -> TLSContext {
        var roots = values[.caFile].map(TLSContext.Source.file)
        var chain = values[.certificate].map(TLSContext.Source.file)
        var key = values[.key].map(TLSContext.Source.file)
        if roots == nil {
            roots = try store(.trustStore, .trustStorePassword, inline: [.trustedCertificates])?
                .trustRoots
        }
        if let path = values[.key], let password = values[.keyPassword] {
            key = try KeyStore(path: path, password: nil).privateKey(password: password)
        } else if key == nil,
            let store = try store(
                .keyStore, .keyStorePassword, inline: [.inlineCertificates, .inlineKey])
        {
            chain = store.certificateChain
            key = try store.privateKey(
                password: values[.keyPassword] ?? values[.keyStorePassword] ?? "")
        }
        let verifiesHost = !["", "none"].contains(values[.hostVerification] ?? "https")
        return try TLSContext(
            .client(protocol: "h2", verifiesHost: verifiesHost), trusting: roots,
            certificate: chain, key: key,
            requiresTLS13: values[.tlsVersions] == "TLSv1.3")
    }

    private func store(_ location: Key, _ password: Key, inline: [Key]) throws(Failure) -> KeyStore?
    {
        if let path = values[location] {
            return try KeyStore(path: path, password: values[password])
        }
        let text = inline.compactMap { values[$0] }.joined(separator: "\n")
        return text.isEmpty
            ? nil : KeyStore(pem: text, name: inline.map(\.rawValue).joined(separator: " or "))
    }
}
