package import Essentials

/// Listeners and security.
extension NodeConfiguration {
    /// How a request that the ACLs do not allow is handled.
    package enum Authorization: String, Sendable, CaseIterable {
        case off, log, enforce
    }

    /// The values of `ssl.client.auth`.
    package enum ClientAuth: String, Sendable, CaseIterable {
        case disabled = "none"
        case requested, required
    }

    /// The name of the listener that other nodes connect to.
    package var nodeListenerName: String {
        self.interBrokerListenerName?.uppercased() ?? self.listeners.first?.name ?? ""
    }

    /// The endpoint on which this process listens for other nodes.
    package var listener: Endpoint { nodeEndpoint(among: self.listeners) }

    /// The endpoint advertised to other nodes, where port 0 means the bound port of `listener`.
    package var advertisedListener: Endpoint { nodeEndpoint(among: self.advertisedListeners) }

    private func nodeEndpoint(among addresses: [ListenerAddress]) -> Endpoint {
        addresses.first { $0.name == nodeListenerName }?.endpoint ?? Endpoint(host: "", port: 0)
    }

    /// The security protocol of each listener by name, complete after `load`.
    package var securityProtocols: [String: SecurityProtocol] {
        self.listeners.reduce(into: [:]) { protocols, listener in
            let name = listener.name
            protocols[name] =
                self.listenerProtocols[name] ?? SecurityProtocol(rawValue: name)
                ?? (name == "CONTROLLER" ? .plaintext : nil)
        }
    }

    /// Whether nodes authenticate, so that they can be distinguished from clients.
    package var authenticatesNodes: Bool {
        self.clusterSecretFile != nil || !self.nodePrincipals.isEmpty
    }

    /// The sorted names of the listeners that use TLS.
    package var tlsListenerNames: [String] {
        securityProtocols.filter(\.value.usesTLS).keys.sorted()
    }

    /// Returns the SASL mechanisms that a listener offers.
    package func mechanisms(ofListener name: String) -> [SASLMechanism] {
        let (listed, kind) = (forListener(name).saslMechanisms, securityProtocols[name])
        // Secrets travel unencrypted only where the operator has asked for it.
        let takesSecrets = kind?.usesTLS == true || kind == .saslPlaintext && !listed.isEmpty
        return (listed.isEmpty ? SASLMechanism.allCases : listed).filter {
            (takesSecrets || !$0.sendsSecret) && ($0 != .oauthBearer || self.jwksLocation != nil)
        }
    }

    /// Returns the certificate principals that are nodes on a listener.
    ///
    /// There are none if its CA or mapping rules differ from the inter-node listener's, so that a CA for clients can't
    /// issue a node's identity.
    package func trustedNodePrincipals(onListener name: String) -> Set<Principal> {
        let (own, nodes) = (forListener(name), forListener(nodeListenerName))
        return own.tlsCAFile == nodes.tlsCAFile
            && own.principalMappingRules == nodes.principalMappingRules
            ? self.nodePrincipals : []
    }

    func validateListeners(_ check: inout ConfigurationCheck) {
        let names = self.listeners.map(\.name)
        for name in names {
            check.require(
                securityProtocols[name] != nil, "listeners",
                "has no security protocol for \(name)",
                "set listener.security.protocol.map=\(name):SSL, or PLAINTEXT, SASL_SSL or SASL_PLAINTEXT"
            )
        }
        let choice = "use one of \(names.joined(separator: ", "))"
        check.require(
            names.contains(nodeListenerName), "inter.broker.listener.name", "names no listener",
            choice)
        for setting in listenerSettings {
            // A misspelled name would disable a security setting. The map may also name the listeners of other nodes.
            let name = ListenerKey(setting.name)?.listener ?? ""
            check.require(
                names.contains(name) || self.listenerProtocols[name] != nil, setting.name,
                "names no listener", choice)
        }
        for address in self.advertisedListeners {
            check.require(
                names.contains(address.name), "advertised.listeners",
                "has \(address.name), which is not among listeners", choice)
            check.require(
                !address.endpoint.isWildcard, "advertised.listeners",
                "must not contain a wildcard address",
                "set advertised.listeners=\(address.name)://this-host:\(address.endpoint.port)")
        }
    }

    func validateSecurity(_ check: inout ConfigurationCheck) {
        let protocols = securityProtocols
        let nodeAuthenticationFix =
            "set cluster.secret.file or cluster.node.principals, the same on every node"
        for name in protocols.keys.sorted() {
            forListener(name).validateSecurity(ofListener: name, &check)
        }
        check.require(
            self.nodePrincipals.isEmpty
                || forListener(nodeListenerName).clientAuth != .disabled
                    && protocols[nodeListenerName]?.usesTLS == true,
            "cluster.node.principals", "requires client certificates from other nodes",
            "use TLS for \(nodeListenerName), and set ssl.client.auth=requested")
        check.require(
            authenticatesNodes || !protocols.values.contains(where: \.requiresSASL), "listeners",
            "includes a SASL listener, but any user could impersonate a node", nodeAuthenticationFix
        )
        check.require(
            authenticatesNodes || self.authorization == .off, "authorization",
            "is ineffective while any client can impersonate a node", nodeAuthenticationFix)
        check.require(
            self.requiresNodeAuthentication || self.authorization != .enforce,
            "cluster.node.authentication.required", "must not be false with authorization=enforce",
            "remove the setting")
        check.require(
            self.jwksLocation == nil || !self.tokenAudiences.isEmpty,
            "sasl.oauthbearer.jwks.endpoint.url",
            "would accept tokens issued for other services",
            "set sasl.oauthbearer.expected.audience")
    }

    private func validateSecurity(ofListener name: String, _ check: inout ConfigurationCheck) {
        let usesTLS = securityProtocols[name]?.usesTLS == true
        let isRejected = { [invalidKeys = check.invalidKeys] (key: String) in
            !invalidKeys.isDisjoint(with: [key, ListenerKey(listener: name, key: key).name])
        }
        check.require(
            !usesTLS || self.tlsCertificate != nil && self.tlsKey != nil
                || isRejected("ssl.key.location"),
            "listeners", "includes a TLS listener, but no certificate is configured",
            "set ssl.certificate.location and ssl.key.location")
        if usesTLS || tlsListenerNames.isEmpty {
            check.require(
                self.clientAuth == .disabled || self.tlsCAFile != nil
                    || isRejected("ssl.ca.location"),
                "ssl.client.auth", at: origin(of: "ssl.client.auth"),
                "requires a CA certificate to verify clients", "set ssl.ca.location")
        }
        check.require(
            !self.saslMechanisms.contains(.oauthBearer) || self.jwksLocation != nil,
            "sasl.enabled.mechanisms", at: origin(of: "sasl.enabled.mechanisms"),
            "includes OAUTHBEARER, but no keys verify the tokens",
            "set sasl.oauthbearer.jwks.endpoint.url")
    }
}

extension SettingType<String?> {
    /// Arbitrary text, where the empty string means `nil`.
    static func optionalText(_ description: String) -> Self {
        .optional(.text(description, read: { $0 }, write: { $0 }), none: "")
    }
}

extension SettingType<Set<Principal>> {
    /// A list of principals, separated by semicolons because certificate subjects contain commas.
    static var principals: Self {
        .text(
            "principals such as User:alice;User:CN=bob,O=Example",
            read: { text in
                let items = text.fields(separatedBy: ";").map(\.trimmingWhitespace).filter {
                    !$0.isEmpty
                }
                let names = items.compactMap { $0.removingBytes(ofPrefix: "User:") }
                return names.count == items.count ? Set(names.map(Principal.init)) : nil
            }, write: { $0.sorted().map(\.description).joined(separator: ";") })
    }
}
