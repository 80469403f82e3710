import Access
import Configuration
import Essentials
import Identity
import KafkaWire
import NIOCore
import NodeCore

/// The SASL authentication state of one connection (KIP-43, KIP-152, KIP-255, KIP-368).
///
/// States: *idle*, authenticated or anonymous; *mechanism selected*, after `SaslHandshake`; *challenged*, during SCRAM; *failed*,
/// which is final.
final class KafkaAuthentication {
    private enum Phase {
        case idle
        case mechanismSelected(mechanism: String)
        case challenged(ScramChallenge)
        case failed
    }

    /// The maximum request size before authentication.
    static let maxRequestBytes = 64 << 10
    /// How long a client may take to authenticate.
    static let timeout = TimeAmount.seconds(15)

    private(set) var caller: Caller
    private let authenticator: Authenticator
    private let security: NodeSecurity
    private var phase = Phase.idle
    private var hasAuthenticated = false
    /// After `SaslHandshake` version 0, both sides send SASL messages with only a size prefix.
    private var usesRawSASLMessages = false

    init(_ caller: Caller, security: NodeSecurity) {
        self.caller = caller
        authenticator = security.authenticator
        self.security = security
    }

    var audit: AuditLog { authenticator.audit }

    /// Whether the client must still authenticate.
    var isRequired: Bool { authenticator.requiresAuthentication(caller) }

    /// Whether the client's next frame is a SASL message without a request header.
    var expectsRawSASLMessage: Bool {
        switch phase {
        case .mechanismSelected, .challenged: usesRawSASLMessages
        case .idle, .failed: false
        }
    }

    /// Whether the password or token that the client has authenticated with is still valid.
    var hasValidCredential: Bool { authenticator.isCurrent(caller) }

    func makeGrants(for caller: Caller) -> Grants? { Grants(of: caller, security) }

    /// Returns why a request to this API closes the connection, or `nil` if it is served.
    func disconnectReason(ofAPI key: Int16) -> String? {
        if case .failed = phase { return "the client has failed to authenticate" }
        // After a disconnect clients try another broker, whereas they treat a denial as fatal.
        if !security.authorizer.isReady {
            return Authorizer.notReady.message
        }
        switch key {
        case Kafka.ApiVersions.key, Kafka.SaslHandshake.key, Kafka.SaslAuthenticate.key: return nil
        default:
            guard case .idle = phase, !isRequired else {
                audit.credentialsMissing(caller, for: "kafka/\(key)")
                return "the client has not authenticated"
            }
            return hasValidCredential ? nil : "the password or token is no longer valid"
        }
    }

    /// Passes SASL requests to the authentication state of their connection.
    struct Handler: Sendable {
        func handshake(
            _ request: Kafka.SaslHandshake.Request, for call: KafkaCall<Kafka.SaslHandshake>
        ) {
            call.respond(
                call.exchange.authentication.selectMechanism(
                    request.mechanism, version: call.version))
        }

        func authenticate(
            _ request: Kafka.SaslAuthenticate.Request, for call: KafkaCall<Kafka.SaslAuthenticate>
        ) {
            KafkaAuthentication.authenticate(String(buffer: request.authBytes), call)
        }
    }

    private static func authenticate(_ message: String, _ call: KafkaCall<Kafka.SaslAuthenticate>) {
        let authentication = call.exchange.authentication
        do throws(Failure) {
            let reply = try authentication.evaluateResponse(message)
            if authentication.usesRawSASLMessages {
                var frame = ByteBuffer(integer: Int32(clamping: reply.utf8.count))
                frame.writeString(reply)
                return call.exchange.end(.response([frame], reservations: []))
            }
            call.respond(
                .init(
                    authBytes: ByteBuffer(string: reply),
                    sessionLifetimeMilliseconds: authentication.sessionLifetimeMilliseconds))
        } catch {
            if let delay = error.retryDelayMilliseconds {
                let retry = call.eventLoop.scheduleTask(in: .milliseconds(Int64(delay))) {
                    authenticate(message, call)
                }
                call.exchange.onCancel = { retry.cancel() }
                return
            }
            authentication.phase = .failed
            // Clients treat every error here as fatal, but retry after a disconnect. A raw SASL message has no error code.
            if error.isRetriable || authentication.usesRawSASLMessages {
                return call.disconnect(reason: error.message)
            }
            call.respond(.init(error: error.kafkaCode, errorMessage: error.message))
        }
    }

    /// The milliseconds until the client must reauthenticate; 0 for never.
    private var sessionLifetimeMilliseconds: Int64 {
        guard case .token(let end) = caller.authentication else { return 0 }
        return max(1, end - SystemClock.unixMilliseconds)
    }

    private func selectMechanism(_ mechanism: String, version: Int16)
        -> Kafka.SaslHandshake.Response
    {
        let offered = authenticator.mechanisms(for: caller).map(\.rawValue)
        let error: ErrorCode? = offered.contains(mechanism) ? nil : .unsupportedSaslMechanism
        if let error {
            audit.authenticationFailed(
                caller, by: "none",
                "SaslHandshake for '\(mechanism.truncated)' has failed: \(error.name)")
        }
        usesRawSASLMessages = version == 0
        phase = error == nil ? .mechanismSelected(mechanism: mechanism) : .failed
        return .init(error: error, mechanisms: offered)
    }

    /// Processes the client's next SASL message, and returns the server's.
    private func evaluateResponse(_ message: String) throws(Failure) -> String {
        guard message.isCheapToCompare else {
            throw auditedFailure(
                .saslAuthenticationFailed, "\(RequestCost.Refusal.tooManyCombiningMarks)")
        }
        switch phase {
        case .idle, .failed:
            throw auditedFailure(.illegalSaslState, "SaslHandshake must precede SaslAuthenticate")
        case .mechanismSelected("PLAIN"):
            // RFC 4616: the authorization identity, the user, and the password.
            let fields = message.fields(separatedBy: "\0")
            guard fields.count == 3, fields[0].isEmpty || fields[0].hasSameBytes(as: fields[1])
            else {
                throw auditedFailure(.saslAuthenticationFailed, "invalid PLAIN message or authzid")
            }
            try complete(
                as: try authenticator.identify(caller, user: fields[1], password: fields[2]))
            return ""
        case .mechanismSelected("OAUTHBEARER"):
            // RFC 7628, section 3.1.
            let start = "auth=bearer "
            let field =
                message.split(separator: "\u{1}").first { $0.lowercased().hasPrefix(start) } ?? ""
            try complete(
                as: try authenticator.identify(caller, token: String(field.dropFirst(start.count))))
            return ""
        case .mechanismSelected(let name):
            let challenge = try authenticator.challenge(
                caller, try ScramMechanism(name: name), first: message)
            phase = .challenged(challenge)
            return challenge.message
        case .challenged(let challenge):
            let (authenticatedCaller, reply) = try authenticator.identify(
                caller, challenge: challenge, last: message)
            try complete(as: authenticatedCaller)
            return reply
        }
    }

    private func auditedFailure(_ code: ErrorCode, _ message: String) -> Failure {
        authenticator.audited(Failure(code, message), of: caller, by: "none")
    }

    private func complete(as authenticatedCaller: Caller) throws(Failure) {
        guard !hasAuthenticated || authenticatedCaller.principal == caller.principal else {
            throw auditedFailure(
                .saslAuthenticationFailed, "a connection can't change its user; open another one")
        }
        (caller, phase, hasAuthenticated) = (authenticatedCaller, .idle, true)
    }
}
