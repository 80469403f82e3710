internal import Essentials

/// A node's listeners, and what protects them.
extension NodeConfiguration {
    /// What becomes of a request that the access rules do not allow.
    package enum Authorization: String, Sendable, CaseIterable {
        case off, log, enforce
    }

    /// Whether clients are asked for a certificate.
    package enum ClientCertificates: String, Sendable, CaseIterable {
        case unasked = "none"
        case requested, required
    }

    /// The name of the listener that other nodes connect to.
    package var nodeListenerName: String {
        self.interBrokerListenerName?.uppercased() ?? self.listeners.first?.name ?? ""
    }

    /// Where this process listens for other nodes.
    package var listener: Endpoint { nodeEndpoint(among: self.listeners) }

    /// Where other nodes reach this process; port 0 means the port that `listener` got.
    package var advertisedListener: Endpoint { nodeEndpoint(among: self.advertisedListeners) }

    private func nodeEndpoint(among addresses: [ListenerAddress]) -> Endpoint {
        addresses.first { $0.name == nodeListenerName }?.endpoint ?? Endpoint(host: "", port: 0)
    }

    /// How each listener is protected, by its name; after `load` none is missing.
    package var securityProtocols: [String: SecurityProtocol] {
        self.listeners.reduce(into: [:]) { protocols, listener in
            let name = listener.name
            protocols[name] =
                self.listenerProtocols[name] ?? SecurityProtocol(rawValue: name)
                ?? (name == "CONTROLLER" ? .plaintext : nil)
        }
    }

    /// Whether nodes can be told from clients.
    package var knowsNodes: Bool { self.clusterSecretFile != nil || !self.nodePrincipals.isEmpty }

    func validateListeners() throws(ConfigurationError) {
        let names = self.listeners.map(\.name)
        for name in names {
            try require(
                securityProtocols[name] != nil, "listeners",
                "does not say how \(name) is protected",
                "set listener.security.protocol.map=\(name):SSL, or PLAINTEXT, SASL_SSL or SASL_PLAINTEXT"
            )
        }
        let choice = "use one of \(names.joined(separator: ", "))"
        try require(
            names.contains(nodeListenerName), "inter.broker.listener.name", "names no listener",
            choice)
        for address in self.advertisedListeners {
            try require(
                names.contains(address.name), "advertised.listeners",
                "has \(address.name), which is not among listeners", choice)
            try require(
                !address.endpoint.isWildcard, "advertised.listeners",
                "names no host that others can connect to",
                "set advertised.listeners=\(address.name)://this-host:\(address.endpoint.port)")
        }
    }

    func validateSecurity() throws(ConfigurationError) {
        let protocols = securityProtocols
        let tellNodes = "set cluster.secret.file or cluster.node.principals, the same on every node"
        try require(
            !protocols.values.contains(where: \.usesTLS)
                || self.tlsCertificate != nil && self.tlsKey != nil,
            "listeners", "has one with TLS, and there is no certificate for it",
            "set ssl.certificate.location and ssl.key.location")
        try require(
            self.clientCertificates == .unasked || self.tlsAuthorities != nil, "ssl.client.auth",
            "needs the authority that signs the clients' certificates", "set ssl.ca.location")
        try require(
            self.nodePrincipals.isEmpty
                || self.clientCertificates != .unasked
                    && protocols[nodeListenerName]?.usesTLS == true,
            "cluster.node.principals", "needs the certificates of other nodes",
            "use TLS for \(nodeListenerName), and set ssl.client.auth=requested")
        try require(
            knowsNodes || !protocols.values.contains(where: \.requiresSignIn), "listeners",
            "has one for users with passwords, any of whom could pass for a node", tellNodes)
        try require(
            knowsNodes || self.authorization == .off, "authorization",
            "protects nothing while anybody can pass for a node", tellNodes)
        try require(
            self.requiresNodeProof || self.authorization != .enforce, "cluster.node.proof.required",
            "must not be false where rules are enforced", "leave it out")
        try require(
            self.tokenKeys == nil || !self.tokenAudiences.isEmpty,
            "sasl.oauthbearer.jwks.endpoint.url",
            "would let in tokens that are meant for other services",
            "set sasl.oauthbearer.expected.audience")
    }
}

extension SettingType<String?> {
    /// Any text; an empty one stands for none.
    static func words(_ description: String) -> Self {
        .optional(.text(description, read: { $0 }, write: { $0 }), none: "")
    }
}

extension SettingType<Set<Principal>> {
    /// The names of users; semicolons stand between them, since the subjects of certificates have commas.
    static var principals: Self {
        .text(
            "principals such as User:alice;User:CN=bob,O=Example",
            read: { text in
                let items = text.fields(separatedBy: ";").map(\.trimmingBlanks).filter {
                    !$0.isEmpty
                }
                let names = items.compactMap { $0.removingBytes(ofPrefix: "User:") }
                return names.count == items.count ? Set(names.map(Principal.init)) : nil
            }, write: { $0.sorted().map(\.description).joined(separator: ";") })
    }
}
