import Configuration
import Essentials
import Synchronization

/// A client's bootstrap servers and credentials, read from a properties file.
package struct ClientProfile: Sendable {
    /// The property names, which follow librdkafka where possible.
    package enum Key: String, CaseIterable, Sendable {
        case bootstrap = "bootstrap.servers"
        case clientID = "client.id"
        case securityProtocol = "security.protocol"
        case caFile = "ssl.ca.location"
        case certificate = "ssl.certificate.location"
        case key = "ssl.key.location"
        /// Ignored, but accepted so that kcat can use the same file.
        case mechanism = "sasl.mechanism"
        case user = "sasl.username"
        case password = "sasl.password"
        case tokenFile = "token.file"
        case secretFile = "cluster.secret.file"
    }

    package var values: [Key: String] = [:]

    /// - Parameter path: `nil` for an empty profile.
    package init(path: String?) throws(MillraceError) {
        guard let path else { return }
        for entry in try Self.mappingErrors({
            try PropertiesFile.parse(try readFile(path), path: path)
        }) {
            guard let key = Key(rawValue: entry.key) else {
                throw .invalidArgument(
                    "\(path):\(entry.line): unknown profile key '\(entry.key)'; valid keys are "
                        + Key.allCases.map(\.rawValue).joined(separator: ", "))
            }
            values[key] = entry.value
        }
    }

    package func configuration() throws(MillraceError) -> MillraceClient.Configuration {
        var configuration = MillraceClient.Configuration(
            bootstrap: try BrokerAddress.list(values[.bootstrap] ?? "127.0.0.1:9092"))
        configuration.clientID = values[.clientID] ?? ""
        guard [Key.user, .tokenFile, .secretFile].count(where: { values[$0] != nil }) <= 1 else {
            throw .invalidArgument("specify only one of a user, a token and the cluster secret")
        }
        if try usesTLS() {
            configuration.security = try ClientSecurity(
                caFile: values[.caFile], certificateFile: values[.certificate],
                keyFile: values[.key],
                authentication: try authentication())
        }
        if let secret = try Self.mappingErrors({ try values[.secretFile].map(ClusterSecrets.read) }
        )?
        .first {
            configuration.security.authenticateAsNode(secret: secret)
        }
        return configuration
    }

    private func usesTLS() throws(MillraceError) -> Bool {
        let needsTLS = [Key.caFile, .certificate, .key, .user, .tokenFile].contains {
            values[$0] != nil
        }
        guard let name = values[.securityProtocol] else { return needsTLS }
        guard let chosen = SecurityProtocol(rawValue: name.uppercased()),
            chosen.usesTLS || !needsTLS
        else {
            throw .invalidArgument(
                "security.protocol must be SSL or SASL_SSL; PLAINTEXT is allowed only without "
                    + "certificates, passwords and tokens")
        }
        return chosen.usesTLS
    }

    private func authentication() throws(MillraceError) -> ClientSecurity.Authentication? {
        if let path = values[.tokenFile] {
            let file = try Self.mappingErrors { try TokenFile(path) }
            return .token { file.token }
        }
        guard let user = values[.user] else { return nil }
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
