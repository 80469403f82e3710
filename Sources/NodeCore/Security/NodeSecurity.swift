package import Configuration
import Essentials
package import Logging
package import Network
package import RPC

/// A node's authentication, authorization, quotas and own credentials.
package struct NodeSecurity: Sendable {
    package let authorizer: Authorizer
    package let authenticator: Authenticator
    package let quotaManager: ClientQuotaManager
    /// The credentials for requests to other nodes.
    package let credentials: CallCredentials
    /// The context of each TLS listener, by name.
    package let serverTLS: [String: TLSContext]

    /// - Throws: if a configured file is unusable.
    package init(_ configuration: NodeConfiguration, logger: Logger) throws {
        authorizer = Authorizer(configuration, logger: logger)
        authenticator = try Authenticator(configuration, authorizer: authorizer)
        quotaManager = ClientQuotaManager(authorizer)
        credentials = try CallCredentials(ofNode: configuration, logger: logger.of(.connections))
        try authorizer.audit.file?.create()
        if let path = configuration.clusterSecretFile, ClusterSecrets.isAccessibleToOthers(path) {
            logger.warning(
                "other users can read or write the cluster secret file; restrict it to its owner with chmod 600",
                metadata: ["path": "\(path)"])
        }
        var contexts: [String: TLSContext] = [:]
        for name in configuration.tlsListenerNames {
            let settings = configuration.forListener(name)
            let role = TLSContext.Role.server(
                requestsCertificate: settings.clientAuth != .disabled,
                requiresCertificate: settings.clientAuth == .required)
            contexts[name] = try TLSContext(role, settings)
        }
        serverTLS = contexts
    }
}

extension CallCredentials {
    /// Creates a node's credentials: the cluster secret, and TLS if its inter-node listener uses TLS.
    ///
    /// - Parameter logger: receives warnings about failed TLS handshakes.
    package init(ofNode configuration: NodeConfiguration, logger: Logger? = nil) throws {
        self.init()
        if configuration.securityProtocols[configuration.nodeListenerName]?.usesTLS == true {
            let context = try TLSContext(
                .client(protocol: "h2"), configuration.forListener(configuration.nodeListenerName),
                logger: logger)
            tls = { context }
        }
        if let secret = try configuration.clusterSecretFile.map(ClusterSecrets.read)?.first {
            let header = "Node " + secret
            authorization = { header }
        }
    }
}

extension TLSContext {
    fileprivate convenience init(
        _ role: Role, _ configuration: NodeConfiguration, logger: Logger? = nil
    ) throws(Failure) {
        try self.init(
            role, caFile: configuration.tlsCAFile,
            certificate: configuration.tlsCertificate,
            key: configuration.tlsKey, requiresTLS13: configuration.minTLSVersion == "TLSv1.3",
            logger: logger)
    }
}
