import Access
import Essentials
import FoundationEssentials
import Identity
import Network
import RPC

/// A client's encryption and authentication settings.
///
/// ```swift
/// configuration.security = try ClientSecurity(
///     caFile: "/etc/millrace/ca.pem", authentication: .password(user: "alice", password))
/// ```
public struct ClientSecurity: Sendable {
    /// The credentials sent with each request; without them, the client is identified by its certificate or anonymous.
    public enum Authentication: Sendable {
        case password(user: String, String)
        /// A bearer token, supplied for each request by a closure that must not block.
        case token(@Sendable () -> String)
    }

    /// No encryption and no authentication.
    public static let plaintext = ClientSecurity(tls: nil, authentication: nil)

    private(set) var credentials: CallCredentials

    /// Enables TLS with the given PEM files, which are reloaded for each new connection.
    ///
    /// A broker's certificate must contain the host name or address that the client connects to.
    /// - Parameters:
    ///   - caFile: The CA certificates that sign the brokers' certificates; `nil` for the system trust store.
    ///   - certificateFile: The client certificate for mutual TLS, with `keyFile`.
    /// - Throws: `INVALID_CONFIG` if a file is unreadable or invalid.
    public init(
        caFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil,
        authentication: Authentication? = nil
    ) throws(MillraceError) {
        let context: TLSContext
        do {
            context = try TLSContext(
                .client(protocol: "h2"), caFile: caFile, certificate: certificateFile,
                key: keyFile)
        } catch {
            throw MillraceError(error)
        }
        self.init(tls: context, authentication: authentication)
    }

    /// - Parameter context: `nil` to send the credentials unencrypted.
    init(tls context: TLSContext?, authentication: Authentication?) {
        credentials = CallCredentials()
        if let context {
            credentials.tls = {
                // During a rotation the files may not match; keep the previous ones then.
                _ = try? context.reload()
                return context
            }
        }
        switch authentication {
        case .password(let user, let password)?:
            let header = "Basic " + Data("\(user):\(password)".utf8).base64EncodedString()
            credentials.authorization = { header }
        case .token(let token)?: credentials.authorization = { "Bearer " + token() }
        case nil: break
        }
    }

    /// Proves the password on each new connection, without sending it.
    mutating func authenticate(with mechanism: ScramMechanism, user: String, password: String) {
        credentials.authorization = nil
        credentials.handshake = {
            let scram = ScramClient(mechanism, user: user, password: password)
            return ClientHandshake(authorization: mechanism.header(with: scram.message)) {
                (challenge: String) throws(Failure) -> ClientHandshake? in
                let (message, expected) = try scram.respond(to: mechanism.message(in: challenge))
                return ClientHandshake(authorization: mechanism.header(with: message)) {
                    (proof: String) throws(Failure) -> ClientHandshake? in
                    if mechanism.message(in: proof) == expected { return nil }
                    throw Failure(
                        .saslAuthenticationFailed,
                        "the node did not prove that it has the user's credential; check its address"
                    )
                }
            }
        }
    }

    /// Authenticates with the cluster secret, which grants all permissions.
    mutating func authenticateAsNode(secret: String) {
        credentials.authorization = { "Node " + secret }
    }
}
