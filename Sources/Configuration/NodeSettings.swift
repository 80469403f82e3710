package import Essentials

/// The settings for a node's identity, listeners, security and quorum membership.
///
/// A part of `Settings`, which explains the class hierarchy.
package class NodeSettings: @unchecked Sendable {
    // MARK: Identity and listeners

    package let nodeID = Setting(
        "node.id",
        .text(
            "an integer of at least 0",
            read: { Int32($0).flatMap { $0 >= 0 ? NodeID($0) : nil } },
            write: { String($0.rawValue) }),
        default: NodeID(-1), "required",
        documentation:
            "The ID of this node, unique among all brokers and controllers of the cluster.")
    package let role = Setting(
        "process.roles", .choice, default: NodeConfiguration.Role.broker, "required",
        documentation: "The role of this process. A process has exactly one role.")
    package let listeners = Setting(
        "listeners", .listeners, default: [ListenerAddress(Endpoint(host: "", port: 9092))],
        "PLAINTEXT://:9092 for a broker, required for a controller",
        documentation:
            "The addresses to listen on. An empty host means all IPv4 and IPv6 addresses. The names "
            + "PLAINTEXT, SSL, SASL_SSL and SASL_PLAINTEXT select the security protocol.")
    /// After `load`, each listener has an entry without a wildcard; port 0 means the listener's bound port.
    package let advertisedListeners = Setting(
        "advertised.listeners", .listeners,
        default: [ListenerAddress(Endpoint(host: "", port: 9092))],
        "listeners, with the host name in place of a wildcard address",
        documentation: "The addresses advertised to clients, per listener.")
    package let listenerProtocols = Setting(
        "listener.security.protocol.map", .protocols, default: [:], "none",
        documentation: "The security protocol of each listener with a custom name.")
    package let interBrokerListenerName = Setting(
        "inter.broker.listener.name", .optionalText("a name"), default: nil,
        "the first of listeners",
        documentation:
            "The listener for traffic between nodes. It must use TLS on all nodes or on none.")
    /// Never empty.
    package let logDirectories = Setting(
        "log.dirs",
        .text(
            "comma-separated directories",
            read: { text in
                let directories = text.split(separator: ",").map { $0.trimmingWhitespace }
                return directories.isEmpty || directories.contains("") ? nil : directories
            }, write: { $0.joined(separator: ",") }),
        default: ["/var/lib/millrace"],
        documentation:
            "The directories that store partition logs. Format them with `millrace storage "
            + "format`.")
    package let metadataLogDirectory = Setting(
        "metadata.log.dir",
        .text("a directory", read: { $0.isEmpty ? nil : $0 }, write: { $0 }),
        default: "/var/lib/millrace", "the first of log.dirs",
        documentation: "The directory that stores the metadata log.")
    package let rack = Setting(
        "broker.rack",
        .optional(.text("a name", read: { $0 }, write: { $0 }), none: ""),
        default: nil, "none",
        documentation:
            "The rack of this broker. The replicas of a partition are spread across racks.")

    // MARK: Security

    package let tlsCertificate = Setting(
        "ssl.certificate.location", .optionalText("a file"), default: nil, "none",
        documentation:
            "The PEM file with the node's certificate chain. It is reloaded when it changes.")
    package let tlsKey = Setting(
        "ssl.key.location", .optionalText("a file"), default: nil, "none",
        documentation: "The PEM file with the private key of the node's certificate.")
    package let tlsCAFile = Setting(
        "ssl.ca.location", .optionalText("a file"), default: nil, "the system's CA certificates",
        documentation: "The PEM file with the CA certificates that verify nodes and clients.")
    package let certificateExpiryWarning = Setting(
        "ssl.certificate.expiry.warning.ms", .milliseconds(0...Int64(365 * 86_400_000)),
        default: .seconds(14 * 86_400),
        documentation:
            "How long before a certificate expires `millrace cluster health` reports it.")
    package let clientAuth = Setting(
        "ssl.client.auth", .choice, default: NodeConfiguration.ClientAuth.disabled,
        documentation: "Whether clients and other nodes must present a certificate (mutual TLS).")
    package let principalMappingRules = Setting(
        "ssl.principal.mapping.rules",
        .optionalText("rules such as RULE:CN=([^,]*).*/$1/L,DEFAULT"),
        default: nil, "DEFAULT",
        documentation:
            "The rules that map a certificate subject to a user name. DEFAULT uses the whole "
            + "subject.")
    package let minTLSVersion = Setting(
        "ssl.min.protocol", .oneOf(["TLSv1.2", "TLSv1.3"]), default: "TLSv1.2",
        documentation: "The oldest TLS version that is accepted.")
    /// Empty if unset.
    package let saslMechanisms = Setting(
        "sasl.enabled.mechanisms", .mechanisms, default: [],
        "all with TLS, and only SCRAM without",
        documentation:
            "The SASL mechanisms that clients may use. Listing PLAIN or OAUTHBEARER also enables it "
            + "on SASL_PLAINTEXT listeners, where passwords and tokens then travel unencrypted.")
    package let clusterSecretFile = Setting(
        "cluster.secret.file", .optionalText("a file"), default: nil, "none",
        documentation:
            "The file with the shared secrets that authenticate nodes, one per line. A node sends "
            + "the first and accepts all.")
    package let nodePrincipals = Setting(
        "cluster.node.principals", .principals, default: [], "none",
        documentation:
            "The certificate principals that are authenticated as nodes of this cluster.")
    package let requiresNodeAuthentication = Setting(
        "cluster.node.authentication.required", .boolean, default: true,
        documentation:
            "Whether inter-node requests must be authenticated. Disable it only while you roll "
            + "out a cluster secret or node certificates in a running cluster.")
    package let authorization = Setting(
        "authorization", .choice, default: NodeConfiguration.Authorization.off,
        documentation:
            "Whether ACLs are ignored (off), violations are only logged (log), or denied "
            + "(enforce).")
    package let superUsers = Setting(
        "super.users", .principals, default: [], "none",
        documentation: "The principals that are allowed every operation, regardless of ACLs.")
    package let allowsEveryoneIfNoACLFound = Setting(
        "allow.everyone.if.no.acl.found", .boolean, default: false,
        documentation: "Whether all users may access a resource that has no ACL.")
    package let allowsTopicDeletion = Setting(
        "delete.topic.enable", .boolean, default: true,
        documentation:
            "Whether topics can be deleted. A deletion fails if this is false on the active "
            + "controller or on the node that receives the request.")
    package let jwksLocation = Setting(
        "sasl.oauthbearer.jwks.endpoint.url", .optionalText("a file or an https URL"), default: nil,
        "none",
        documentation:
            "The JSON Web Key Set that verifies bearer tokens. If unset, tokens are rejected.")
    package let jwksCAFile = Setting(
        "sasl.oauthbearer.jwks.ca.location", .optionalText("a file"), default: nil,
        "the system's CA certificates",
        documentation: "The PEM file with the CA certificates that verify the JWKS endpoint.")
    package let tokenIssuer = Setting(
        "sasl.oauthbearer.expected.issuer", .optionalText("a name"), default: nil, "any",
        documentation: "The required issuer (iss claim) of a token.")
    package let tokenAudiences = Setting(
        "sasl.oauthbearer.expected.audience",
        .text(
            "comma-separated names",
            read: { ValueFormat.items(of: $0).filter { !$0.isEmpty } },
            write: { (names: [String]) in names.joined(separator: ",") }),
        default: [], "required with tokens",
        documentation: "The accepted audiences (aud claim). A token must contain one of them.")
    package let tokenUserClaim = Setting(
        "sasl.oauthbearer.sub.claim.name", .optionalText("a name"), default: nil, "sub",
        documentation: "The token claim that contains the user name.")
    package let auditLogFile = Setting(
        "audit.log.file", .optionalText("a file"), default: nil, "none",
        documentation:
            "The file that records authentication failures, authorization denials and "
            + "administrative changes, one JSON object per line.")
    package let auditLogMaxBytes = Setting(
        "audit.log.max.bytes", .bytes(0...Int64.max), default: 100 << 20,
        documentation:
            "The size at which the audit log is rotated. Nine older files are kept. 0 leaves "
            + "rotation to an external tool.")

    // MARK: Web console

    package let consoleEnabled = Setting(
        "console.enable", .boolean, default: true,
        documentation: "Whether a broker serves the web console at /console/.")
    package let consoleHosts = Setting(
        "console.hosts",
        .text(
            "comma-separated host names",
            read: { ValueFormat.items(of: $0.lowercased()).filter { !$0.isEmpty } },
            write: { (names: [String]) in names.joined(separator: ",") }),
        default: [], "none",
        documentation:
            "Additional host names under which browsers may call this node. To prevent DNS "
            + "rebinding, a listener without TLS otherwise accepts only IP addresses, names without "
            + "a dot and the host names of the listeners.")

    // MARK: Metadata quorum and broker sessions

    package let bootstrapServers = Setting(
        "controller.quorum.bootstrap.servers", .servers, default: [], "required",
        documentation:
            "The controllers that a node contacts to discover the metadata quorum. They need not "
            + "be voters. Use the same list on every node.")
    package let quorumElectionTimeout = Setting(
        "controller.quorum.election.timeout.ms", .milliseconds(50...3_600_000),
        default: .seconds(1),
        documentation:
            "The maximum time that a candidate waits for votes before it starts a new election.")
    package let quorumFetchTimeout = Setting(
        "controller.quorum.fetch.timeout.ms", .milliseconds(50...3_600_000),
        default: .seconds(2),
        documentation:
            "A voter starts an election after this long without a successful fetch from the "
            + "leader. A leader resigns after this long without fetches from a majority.")
    package let metadataSnapshotBytes = Setting(
        "metadata.log.max.record.bytes.between.snapshots", .bytes(65_536...1 << 40),
        default: 20 << 20,
        documentation:
            "The number of bytes appended to the metadata log that triggers a new snapshot.")
    /// Zero disables time-based snapshots.
    package let metadataSnapshotInterval = Setting(
        "metadata.log.max.snapshot.interval.ms", .milliseconds(0...1 << 40),
        default: .seconds(3_600),
        documentation:
            "The maximum time between metadata snapshots if the log has new records. 0 disables "
            + "time-based snapshots.")
    package let brokerSessionTimeout = Setting(
        "broker.session.timeout.ms", .milliseconds(100...3_600_000), default: .seconds(3),
        documentation: "The time without a heartbeat after which a broker is fenced.")
    package let brokerHeartbeatInterval = Setting(
        "broker.heartbeat.interval.ms", .milliseconds(10...3_600_000),
        default: .milliseconds(500),
        documentation: "The interval between a broker's heartbeats to the active controller.")
    package let brokerStabilization = Setting(
        cluster: "broker.stabilization.ms", node: "broker.stabilization.ms",
        .milliseconds(0...3_600_000), default: .seconds(10),
        documentation:
            "How long the other brokers must be able to reach a broker at its advertised address "
            + "before it is ready, regains leadership, and counts in another broker's /safe-to-stop "
            + "check.")
    package let brokerStallTimeout = Setting(
        "broker.stall.timeout.ms", .milliseconds(100...3_600_000), default: .seconds(10),
        documentation:
            "A broker is fenced while one of its network threads has made no progress for this "
            + "long.")
}

extension SettingType<[Endpoint]> {
    fileprivate static var servers: Self {
        .text(
            "comma-separated host:port addresses of controllers",
            read: { text in
                let parts = ValueFormat.items(of: text)
                let servers = parts.compactMap { part in
                    Endpoint(part).flatMap { $0.isReachable ? $0 : nil }
                }
                return servers.count == parts.count ? servers : nil
            }, write: { $0.map(\.description).joined(separator: ",") })
    }
}
