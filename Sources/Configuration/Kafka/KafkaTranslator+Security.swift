import Essentials

/// Authorization, TLS and SASL.
extension KafkaTranslator {
    private static let aclAuthorizers = [
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer",
    ]

    /// - Parameter key: The entry's key without the prefixes for a listener and a mechanism.
    func translateSecurity(_ key: String, _ entry: ConfigurationEntry) -> KafkaTranslation? {
        let value = entry.value
        switch key {
        case "authorizer.class.name":
            guard Self.aclAuthorizers.contains(value) else {
                return .refused(
                    "Millrace can't run Java authorizers; replace it with authorization=enforce and ACLs"
                )
            }
            guard values["authorization", default: "enforce"].lowercased() == "enforce" else {
                return .refused(
                    "it contradicts the value of authorization; set authorization=enforce")
            }
            return .translated(
                "authorization", "enforce", "the ACLs themselves must be copied or added")
        case "principal.builder.class", "sasl.server.callback.handler.class",
            "sasl.oauthbearer.jwt.validator.class":
            return value.hasPrefix("org.apache.kafka.common.security.")
                ? .notNeeded("Millrace has this built in")
                : .refused(
                    "Millrace can't run Java classes; replace it with `millrace user create`, "
                        + "ssl.principal.mapping.rules or sasl.oauthbearer.jwks.endpoint.url")
        case "sasl.mechanism": return .notNeeded("only clients use this key")
        case "security.protocol":
            return listenerNames.contains {
                securityProtocol(of: $0).rawValue == value.uppercased()
            }
                ? .notNeeded("only clients use this key")
                : .refused("only clients use this key; select the protocol in listeners")
        case "sasl.jaas.config": return translateLoginModule(value)
        case "opts" where value.contains("java.security.auth.login.config"):
            return .dropped(
                "the JAAS file is not read; create its users with `millrace user create`")
        case "sasl.oauthbearer.clock.skew.seconds":
            return Int(value) ?? 0 >= 30
                ? .notNeeded("30 seconds are always allowed")
                : .refused(
                    "30 seconds are always allowed; shorten the lifetime of tokens, then set it to 30"
                )
        case _ where key.hasPrefix("sasl.oauthbearer.") && NodeConfiguration.key(key) != nil:
            return values.allSatisfy { !$0.key.hasSuffix(key) || $0.value == value }
                ? .translated(key, value, "applies to all listeners")
                : .refused("all listeners share \(key); use one value")
        case "ssl.endpoint.identification.algorithm":
            return value.isEmpty
                ? .dropped(
                    "nodes always verify host names; their certificates must have the advertised names"
                )
                : .notNeeded("nodes always verify host names")
        case "ssl.enabled.protocols":
            return .translated(
                entry.keyForSameListener("ssl.min.protocol"),
                value.contains("TLSv1.3") && !value.contains("TLSv1.2") ? "TLSv1.3" : "TLSv1.2")
        case "ssl.keystore.location", "ssl.keystore.filename":
            return translateStore(
                entry, "ssl.keystore", to: ["ssl.certificate.location", "ssl.key.location"])
        case "ssl.truststore.location", "ssl.truststore.filename":
            return translateStore(entry, "ssl.truststore", to: ["ssl.ca.location"])
        default: return nil
        }
    }

    private func translateLoginModule(_ value: String) -> KafkaTranslation {
        let options = JAASOptions.parse(value).keys
        let isStandard = value.hasPrefix("org.apache.kafka.common.security.")
        // Strimzi's OAuth library has its token checks in these options.
        guard isStandard, !options.contains(where: { $0.hasPrefix("oauth.") }) else {
            return .refused(
                "Millrace can't run this login module; replace it with `millrace user create` or "
                    + "the sasl.oauthbearer settings")
        }
        let users = options.compactMap { $0.removingBytes(ofPrefix: "user_") }.sorted()
        return users.isEmpty
            ? .notNeeded("Millrace has this login module built in")
            : .dropped(
                "these users can't authenticate until you run `millrace user create`: "
                    + users.joined(separator: ", "))
    }

    private func translateStore(_ entry: ConfigurationEntry, _ store: String, to keys: [String])
        -> KafkaTranslation
    {
        func related(_ key: String) -> String {
            values[entry.keyForSameListener(key)] ?? values[key] ?? ""
        }
        // The container images resolve a file name in this directory.
        let path =
            entry.key.hasSuffix(".filename") ? "/etc/kafka/secrets/" + entry.value : entry.value
        let hasKey = store == "ssl.keystore"
        let conversion: String? =
            switch related(store + ".type").uppercased() {
            case "PEM" where !hasKey || related("ssl.key.password").isEmpty: nil
            case "PEM": "(openssl pkey -in \(path) && sed -n '/BEGIN CERT/,/END CERT/p' \(path))"
            case _ where !hasKey: "keytool -list -rfc -keystore \(path)"
            case "PKCS12": "openssl pkcs12 -legacy -nodes -in \(path)"
            default:
                "keytool -importkeystore -srckeystore \(path) -destkeystore \(path).p12 "
                    + "-deststoretype PKCS12 && openssl pkcs12 -legacy -nodes -in \(path).p12"
            }
        var translation = KafkaTranslation(status: .translated)
        let targets = keys.map(entry.keyForSameListener)
        for key in targets { translation.settings[key] = conversion == nil ? path : path + ".pem" }
        if let conversion {
            translation.blocksStartup = true
            translation.note =
                "nodes read an unencrypted PEM file from \(targets.joined(separator: " and ")); "
                + "create it with `umask 077; \(conversion) > \(path).pem`"
        }
        return translation
    }
}
