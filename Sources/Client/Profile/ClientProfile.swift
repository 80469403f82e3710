import Access
import Configuration
import Essentials
import Network
import Synchronization

/// A client's bootstrap servers and credentials, read from a properties file.
package struct ClientProfile: Sendable {
    /// The property names, which are those of librdkafka and of Kafka's Java client.
    package enum Key: String, CaseIterable, Sendable {
        case bootstrap = "bootstrap.servers"
        case clientID = "client.id"
        case securityProtocol = "security.protocol"
        case caFile = "ssl.ca.location"
        case certificate = "ssl.certificate.location"
        case key = "ssl.key.location"
        /// Applies only without TLS.
        case mechanism = "sasl.mechanism"
        case user = "sasl.username"
        case password = "sasl.password"
        case tokenFile = "token.file"
        case secretFile = "cluster.secret.file"
        case jaas = "sasl.jaas.config"
        case trustStore = "ssl.truststore.location"
        case trustStorePassword = "ssl.truststore.password"
        case trustedCertificates = "ssl.truststore.certificates"
        case keyStore = "ssl.keystore.location"
        case keyStorePassword = "ssl.keystore.password"
        case inlineCertificates = "ssl.keystore.certificate.chain"
        case inlineKey = "ssl.keystore.key"
        case keyPassword = "ssl.key.password"
        case hostVerification = "ssl.endpoint.identification.algorithm"
        case tlsVersions = "ssl.enabled.protocols"
    }

    package var values: [Key: String] = [:]

    /// - Parameter path: `nil` for an empty profile.
    package init(path: String?) throws(MillraceError) {
        guard let path else { return }
        var problems: [String] = []
        for entry in try Self.mappingErrors({
            try PropertiesFile.parse(try PropertiesFile.read(path), path: path)
        }) {
            if let problem = set(entry.key, to: entry.value) {
                problems.append("\(path):\(entry.line): \(problem)")
            }
        }
        guard problems.isEmpty else { throw .invalidArgument(problems.joined(separator: "\n")) }
    }

    package func configuration() throws(MillraceError) -> MillraceClient.Configuration {
        var configuration = MillraceClient.Configuration(
            bootstrap: try BrokerAddress.list(values[.bootstrap] ?? "127.0.0.1:9092"))
        configuration.clientID = values[.clientID] ?? ""
        guard [Key.user, .tokenFile, .secretFile].count(where: { values[$0] != nil }) <= 1 else {
            throw .invalidArgument("specify only one of a user, a token and the cluster secret")
        }
        let context: TLSContext?
        let isEncrypted = try usesTLS()
        do throws(Failure) {
            context = isEncrypted ? try makeTLSContext() : nil
        } catch {
            throw MillraceError(error)
        }
        configuration.security = ClientSecurity(tls: context, authentication: try authentication())
        if !isEncrypted, mechanism != .plain, let user = values[.user],
            let password = values[.password]
        {
            configuration.security.authenticate(
                with: mechanism == .scramSHA512 ? .sha512 : .sha256, user: user, password: password)
        }
        if let secret = try Self.mappingErrors({ try values[.secretFile].map(ClusterSecrets.read) }
        )?
        .first {
            configuration.security.authenticateAsNode(secret: secret)
        }
        return configuration
    }

    private var mechanism: SASLMechanism? {
        values[.mechanism].flatMap { SASLMechanism(rawValue: $0.uppercased()) }
    }

    private func usesTLS() throws(MillraceError) -> Bool {
        let isSet = { (key: Key) in values[key] != nil }
        let hasFiles = [Key.caFile, .certificate, .key].contains(where: isSet)
        let hasSecret = isSet(.user) || isSet(.tokenFile)
        guard let name = values[.securityProtocol] else {
            return hasFiles || hasSecret
                || [Key.trustStore, .trustedCertificates, .keyStore, .inlineKey].contains(
                    where: isSet)
        }
        let chosen = SecurityProtocol(rawValue: name.uppercased())
        if chosen == .saslPlaintext, !hasFiles {
            guard isSet(.tokenFile), mechanism?.sendsSecret != true else { return false }
            throw .invalidArgument(
                "SASL_PLAINTEXT would expose the token; use a SASL_SSL listener, or accept that with "
                    + "sasl.mechanism=OAUTHBEARER")
        }
        guard let chosen, chosen.usesTLS || !(hasFiles || hasSecret) else {
            throw .invalidArgument(
                "security.protocol must be SSL or SASL_SSL; SASL_PLAINTEXT is allowed only without "
                    + "certificates, and PLAINTEXT only without certificates, passwords and tokens")
        }
        return chosen.usesTLS
    }

    private func authentication() throws(MillraceError) -> ClientSecurity.Authentication? {
        if let path = values[.tokenFile] {
            let file = try Self.mappingErrors { try TokenFile(path) }
            return .token { file.token }
        }
        guard let user = values[.user] else {
            guard values[.jaas] != nil, values[.secretFile] == nil else { return nil }
            throw .invalidArgument(
                "sasl.jaas.config has no username; Kerberos and OAuth login modules are not supported, "
                    + "so use a password, or put a token in the file that token.file names")
        }
        guard let password = values[.password] else {
            throw .invalidArgument(
                "user '\(user)' needs a password: set sasl.password in the profile, or"
                    + " MILLRACE_PASSWORD for commands")
        }
        return .password(user: user, password)
    }

    private static func mappingErrors<Value>(_ body: () throws -> Value) throws(MillraceError)
        -> Value
    {
        do { return try body() } catch { throw .invalidArgument("\(error)") }
    }
}

extension MillraceClient.Configuration {
    /// Reads a profile: a properties file with bootstrap servers, certificates, and a password or a token.
    ///
    /// A `client.properties` file of Kafka's Java client is a profile. Its producer and consumer settings are ignored.
    /// - Throws: `INVALID_ARGUMENT` if the profile is unreadable or invalid, or `INVALID_CONFIG` if a TLS file is.
    public init(profile path: String) throws(MillraceError) {
        self = try ClientProfile(path: path).configuration()
    }
}

/// A token in a file that another process rotates, as Kubernetes does.
private final class TokenFile: Sendable {
    private let path: String
    // Locked, because several clients may share a configuration.
    private let last: Mutex<(token: String, readAt: MonotonicTime)>

    init(_ path: String) throws {
        last = Mutex((try Self.read(path), SystemClock.now))
        self.path = path
    }

    var token: String {
        last.withLock { last in
            if SystemClock.now - last.readAt > .seconds(1) {
                let new = (try? Self.read(path)) ?? ""
                last = (new.isEmpty ? last.token : new, SystemClock.now)
            }
            return last.token
        }
    }

    private static func read(_ path: String) throws -> String {
        try readFile(path).filter { !$0.isWhitespace }
    }
}
