package import Configuration
import Essentials
package import Logging
package import Port
package import RPC

/// All that protects a node: who callers are, what they may do and how much of it, and how this node proves itself.
package struct NodeSecurity: Sendable {
    package let authorizer: Authorizer
    package let authenticator: Authenticator
    package let usage: ClientUsage
    /// For calls to other nodes.
    package let credentials: CallCredentials
    /// `nil` if no listener has TLS.
    package let serverTLS: TLSContext?

    /// - Throws: when a file that the configuration names can't be used.
    package init(_ configuration: NodeConfiguration, logger: Logger) throws {
        authorizer = Authorizer(configuration, logger: logger)
        authenticator = try Authenticator(configuration, authorizer: authorizer)
        usage = ClientUsage(authorizer)
        credentials = try CallCredentials(ofNode: configuration, logger: logger.of(.connections))
        try authorizer.audit.file?.create()
        if let path = configuration.clusterSecretFile, ClusterSecrets.isExposed(path) {
            logger.warning(
                "other users can read or write the cluster secret file; restrict it to its owner with chmod 600",
                metadata: ["path": "\(path)"])
        }
        let role = TLSContext.Role.server(
            asksForCertificate: configuration.clientCertificates != .unasked,
            requiresCertificate: configuration.clientCertificates == .required)
        serverTLS =
            configuration.securityProtocols.values.contains(where: \.usesTLS)
            ? try TLSContext(role, configuration) : nil
    }
}

extension CallCredentials {
    /// How a node calls others: with TLS if its own listener for nodes has it, and with the cluster's secret.
    ///
    /// - Parameter logger: is warned of failed TLS handshakes.
    package init(ofNode configuration: NodeConfiguration, logger: Logger? = nil) throws {
        self.init()
        if configuration.securityProtocols[configuration.nodeListenerName]?.usesTLS == true {
            let context = try TLSContext(.client(protocol: "h2"), configuration, logger: logger)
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
            role, authorities: configuration.tlsAuthorities,
            certificate: configuration.tlsCertificate,
            key: configuration.tlsKey, logger: logger)
    }
}
