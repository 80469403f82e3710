package import Access
package import Configuration
package import Essentials
package import Identity
import RPC
import Synchronization

/// Authenticates callers by certificate, password, token or cluster secret; thread-safe.
package final class Authenticator: Sendable {
    /// The state of a password that differs from the user's last verified one.
    private enum PasswordAttempt: Equatable {
        /// The guess is charged to the budget, and this connection is waiting for its verification.
        case charged(ObjectIdentifier)
        case wrong
    }

    private struct State {
        var budget = AuthenticationBudget()
        /// The fingerprint of each user's last verified password, so that PBKDF2 runs only once for it.
        var fingerprints: [Principal: [UInt8]] = [:]
        /// Keyed by fingerprint, so that repeating one wrong password consumes no budget.
        var passwordAttempts: [[UInt8]: PasswordAttempt] = [:]
        var verifiedTokens = VerifiedTokens()
    }

    /// How the clients of one listener authenticate.
    private struct ListenerPolicy {
        var mechanisms: [SASLMechanism]
        var mapping: PrincipalMapping
        var nodePrincipals: Set<Principal>
    }

    private static let maxPasswordAttempts = 10_000

    /// `nil` if token authentication is disabled.
    package let tokens: (validator: TokenValidator, keys: SigningKeySource)?
    /// Whether nodes are distinguished from clients, by the cluster secret or by their certificates.
    package let authenticatesNodes: Bool
    private let authorizer: Authorizer
    private let protocols: [String: SecurityProtocol]
    private let listeners: [String: ListenerPolicy]
    private let secretHashes: [[UInt8]]
    /// The fallback until the metadata has an `AccessImage.saltKey`.
    private let saltKey: [UInt8]
    private let requiresNodeAuthentication: Bool
    // A lock, because clients authenticate on all event loops.
    private let state = Mutex(State())

    package var audit: AuditLog { authorizer.audit }

    init(_ configuration: NodeConfiguration, authorizer: Authorizer) throws {
        self.authorizer = authorizer
        protocols = configuration.securityProtocols
        listeners = try configuration.listeners.map(\.name).reduce(into: [:]) { policies, name in
            policies[name] = ListenerPolicy(
                mechanisms: configuration.mechanisms(ofListener: name),
                mapping: try PrincipalMapping(
                    configuration.forListener(name).principalMappingRules ?? "DEFAULT"),
                nodePrincipals: configuration.trustedNodePrincipals(onListener: name))
        }
        let secrets = try configuration.clusterSecretFile.map(ClusterSecrets.read) ?? []
        secretHashes = secrets.map { Digest.sha256.hash(Array($0.utf8)) }
        saltKey = secrets.first.map(ScramCredential.saltKey(fromSecret:)) ?? .random(count: 32)
        authenticatesNodes = configuration.authenticatesNodes
        requiresNodeAuthentication =
            configuration.authenticatesNodes && configuration.requiresNodeAuthentication
        tokens = try configuration.jwksLocation.map { address in
            (
                TokenValidator(
                    issuer: configuration.tokenIssuer, audiences: configuration.tokenAudiences,
                    userClaim: configuration.tokenUserClaim ?? "sub"),
                try SigningKeySource(address, caFile: configuration.jwksCAFile)
            )
        }
    }

    package func securityProtocol(of caller: Caller) -> SecurityProtocol {
        protocols[caller.listener] ?? .plaintext
    }

    /// Returns the SASL mechanisms that the caller's listener offers.
    package func mechanisms(for caller: Caller) -> [SASLMechanism] {
        listeners[caller.listener]?.mechanisms ?? []
    }

    /// Returns whether the caller may use HTTP Basic, which stands in for SCRAM only over TLS.
    package func acceptsPassword(from caller: Caller) -> Bool {
        let usesTLS = securityProtocol(of: caller).usesTLS
        return mechanisms(for: caller).contains { $0 == .plain || usesTLS && !$0.sendsSecret }
    }

    package func acceptsToken(from caller: Caller) -> Bool {
        mechanisms(for: caller).contains(.oauthBearer)
    }

    /// Returns whether the caller must present a password or token before it is served.
    package func requiresAuthentication(_ caller: Caller) -> Bool {
        (caller.authentication == .unauthenticated || caller.authentication == .certificate)
            && securityProtocol(of: caller).requiresSASL
    }

    // MARK: Authentication methods

    /// Maps the subject of a certificate that TLS has verified to a principal.
    package func identify(_ caller: Caller, subject: String) -> Caller {
        guard let policy = listeners[caller.listener], let user = policy.mapping.user(of: subject)
        else {
            audit.authenticationFailed(
                caller, by: "certificate",
                "ssl.principal.mapping.rules does not map the subject '\(subject.truncated)' to a user, so the "
                    + "client is anonymous",
                event: "principal mapping failed")
            return caller
        }
        return caller.authenticated(
            as: user, by: policy.nodePrincipals.contains(user) ? .node : .certificate)
    }

    /// Authenticates a user by password.
    ///
    /// - Throws: a failure with `retryDelayMilliseconds` while the attempt is queued, as for SCRAM and tokens.
    package func identify(_ caller: Caller, user: String, password: String) throws(Failure)
        -> Caller
    {
        guard user.isCheapToCompare else {
            throw audited(Self.wrongPassword(user), of: caller, by: "password", as: user)
        }
        let (image, principal) = (try accessImage(), Principal(name: user))
        let defaultMechanism =
            image.credentialShapes.keys.map(\.mechanism).min { $0.rawValue < $1.rawValue }
            ?? .sha256
        // Computed for known users too, so that the response takes the same time.
        let decoy = ScramCredential.decoy(for: user, defaultMechanism, in: image, saltKey: saltKey)
        let known = image.credentials[user]?.min { $0.key.rawValue < $1.key.rawValue }
        let (mechanism, credential) = known ?? (defaultMechanism, decoy)
        let fingerprint = credential.fingerprint(of: password, mechanism)
        return try audited(caller, by: "password", as: user) { () throws(Failure) in
            if try needsVerification(fingerprint, of: user, from: caller) {
                try withinBudget(of: caller) { () throws(Failure) in
                    let matches = credential.matches(password, mechanism)
                    state.withLock { state in
                        state.passwordAttempts[fingerprint] = matches ? nil : .wrong
                        if matches { state.fingerprints[principal] = fingerprint }
                    }
                    guard matches else { throw Self.wrongPassword(user) }
                }
            }
            return caller.authenticated(as: principal, by: .password(key: credential.storedKey))
        }
    }

    /// Returns `false` for the user's last verified password; otherwise charges the password as a guess.
    private func needsVerification(
        _ fingerprint: [UInt8], of user: String, from caller: Caller
    ) throws(Failure) -> Bool {
        let (chargedUser, now) = (Principal(name: user.truncated), SystemClock.now)
        return try state.withLock { state throws(Failure) in
            if state.passwordAttempts[fingerprint] == .wrong { throw Self.wrongPassword(user) }
            let isCharged = state.passwordAttempts[fingerprint] == .charged(caller.connection)
            // X10: guesses are rate-limited. The correct password queues too, or the delay would reveal wrong ones.
            if !isCharged {
                try state.budget.admitPasswordAttempt(for: chargedUser, by: caller, now: now)
            }
            if state.fingerprints[Principal(name: user)]?.constantTimeEquals(fingerprint) == true {
                return false
            }
            if !isCharged {
                state.budget.chargeWrongPassword(user: chargedUser, host: caller.host, now: now)
                if state.passwordAttempts.count >= Self.maxPasswordAttempts {
                    state.passwordAttempts = [:]
                }
                state.passwordAttempts[fingerprint] = .charged(caller.connection)
            }
            return true
        }
    }

    package func challenge(
        _ caller: Caller, _ mechanism: ScramMechanism, first: String
    ) throws(Failure) -> ScramChallenge {
        try audited(caller, by: "password") { () throws(Failure) in
            try ScramChallenge(mechanism, first: first, in: try accessImage(), saltKey: saltKey)
        }
    }

    /// Completes a SCRAM exchange, and returns the caller with the server-final-message.
    package func identify(
        _ caller: Caller, challenge: ScramChallenge, last: String
    ) throws(Failure) -> (Caller, String) {
        let (chargedUser, now) = (Principal(name: challenge.user.truncated), SystemClock.now)
        return try audited(caller, by: "password", as: challenge.user) { () throws(Failure) in
            try state.withLock { state throws(Failure) in
                try state.budget.admitPasswordAttempt(for: chargedUser, by: caller, now: now)
            }
            guard let serverFinal = challenge.respond(to: last) else {
                state.withLock {
                    $0.budget.chargeWrongPassword(user: chargedUser, host: caller.host, now: now)
                }
                throw Self.wrongPassword(challenge.user)
            }
            let proof = Caller.Authentication.password(key: challenge.credential.storedKey)
            let known = caller.authenticated(as: Principal(name: challenge.user), by: proof)
            // The password may have changed since the challenge.
            guard isCurrent(known) else { throw Self.wrongPassword(challenge.user) }
            return (known, serverFinal)
        }
    }

    package func identify(_ caller: Caller, token: String) throws(Failure) -> Caller {
        guard let tokens else {
            throw audited(
                Failure(
                    .unsupportedSaslMechanism,
                    "token authentication is not enabled on this node; use a password"),
                of: caller, by: "token")
        }
        let keys = try tokens.keys.current()
        let (start, now) = (SystemClock.now, SystemClock.unixMilliseconds)
        let lookup = state.withLock { $0.verifiedTokens.find(token, keys: keys, now: now) }
        if case .valid(let user, let end) = lookup {
            return caller.authenticated(as: user, by: .token(end: end))
        }
        do throws(Failure) {
            let (user, end) = try withinBudget(of: caller) { () throws(Failure) in
                try tokens.validator.check(token, keys: keys, now: now)
            }
            state.withLock { $0.verifiedTokens.add(token, user: user, end: end, keys: keys) }
            if lookup == .differentSignature {
                // A client can derive any number of such signatures from one token, so they are charged as failures.
                let (host, done) = (caller.host, SystemClock.now)
                state.withLock {
                    $0.budget.chargeFailedCheck(after: done - start, host: host, now: done)
                }
            }
            return caller.authenticated(as: user, by: .token(end: end))
        } catch {
            // The issuer may have rotated its keys.
            tokens.keys.refreshSoon()
            throw audited(error, of: caller, by: "token")
        }
    }

    private func identify(_ caller: Caller, secret: String) throws(Failure) -> Caller {
        // During the rollout of a secret, some nodes send it to nodes that have none yet.
        if secretHashes.isEmpty { return caller }
        let hash = Digest.sha256.hash(Array(secret.utf8))
        guard secretHashes.contains(where: { $0.constantTimeEquals(hash) }) else {
            throw audited(
                Failure(
                    .saslAuthenticationFailed,
                    "the cluster secret matches none in this node's cluster.secret.file"),
                of: caller, by: "node")
        }
        return caller.authenticated(as: .node, by: .node)
    }

    private func accessImage() throws(Failure) -> AccessImage {
        guard let image = authorizer.image else { throw Authorizer.notReady }
        return image
    }

    // MARK: Failures

    private static func wrongPassword(_ user: String) -> Failure {
        Failure(
            .saslAuthenticationFailed, "invalid user name or password for '\(user.truncated)'")
    }

    /// Reports a failure to the audit log, unless the attempt is only queued or this node is not ready.
    package func audited(
        _ failure: Failure, of caller: Caller, by method: String, as user: String? = nil
    ) -> Failure {
        if failure.retryDelayMilliseconds == nil, failure.status != .unavailable {
            audit.authenticationFailed(caller, by: method, as: user, failure.message)
        }
        return failure
    }

    private func audited<Value>(
        _ caller: Caller, by method: String, as user: String? = nil,
        _ check: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        do {
            return try check()
        } catch {
            throw audited(error, of: caller, by: method, as: user)
        }
    }

    /// Runs an expensive check, unless failed checks have recently used too much event loop time (X10).
    private func withinBudget<Value>(
        of caller: Caller, _ check: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let (host, start) = (caller.host, SystemClock.now)
        try state.withLock { state throws(Failure) in
            try state.budget.admitCheck(of: caller, now: start)
        }
        do {
            return try check()
        } catch {
            let now = SystemClock.now
            state.withLock { $0.budget.chargeFailedCheck(after: now - start, host: host, now: now) }
            throw error
        }
    }
}

extension Authenticator: CallAuthenticator {
    func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller {
        let words = authorization.split(separator: " ", maxSplits: 1).map(String.init)
        let (scheme, value) = (words.first?.lowercased(), words.last ?? "")
        if scheme == "node" { return try identify(caller, secret: value) }
        let isEnabled =
            scheme == "bearer" ? acceptsToken(from: caller) : acceptsPassword(from: caller)
        guard isEnabled || securityProtocol(of: caller).usesTLS else {
            // With authorization off, the header may be meant for a proxy in front of this node.
            if authorizer.mode == .off, !requiresAuthentication(caller) { return caller }
            let failure = Failure(
                .unsupportedSaslMechanism,
                "passwords and tokens are accepted only over TLS; use a TLS listener, or enable "
                    + "PLAIN or OAUTHBEARER for a SASL_PLAINTEXT listener in sasl.enabled.mechanisms"
            )
            throw audited(failure, of: caller, by: "none")
        }
        // Without a key set, the token check has the more precise error.
        guard isEnabled || scheme == "bearer" && tokens == nil else {
            let failure = Failure(
                .unsupportedSaslMechanism,
                "sasl.enabled.mechanisms excludes this authentication method on this listener; use a "
                    + (scheme == "bearer" ? "password" : "token"))
            throw audited(failure, of: caller, by: "none")
        }
        if scheme == "bearer" { return try identify(caller, token: value) }
        guard scheme == "basic", let pair = [UInt8](base64: value),
            let colon = pair.firstIndex(of: UInt8(ascii: ":"))
        else {
            let failure = Failure(
                .unsupportedSaslMechanism,
                "the authorization header is neither Basic with user:password in base64, nor Bearer"
            )
            throw audited(failure, of: caller, by: "none")
        }
        return try identify(
            caller, user: String(decoding: pair[..<colon], as: UTF8.self),
            password: String(decoding: pair[(colon + 1)...], as: UTF8.self))
    }

    package func isCurrent(_ caller: Caller) -> Bool {
        switch caller.authentication {
        case .unauthenticated, .certificate, .node: true
        case .token(let end): SystemClock.unixMilliseconds < end
        case .password(let key):
            authorizer.image?.credentials[caller.principal.name]?.values
                .contains { $0.storedKey == key } ?? false
        }
    }

    func admit(_ caller: Caller, to path: String) throws(Failure) {
        guard !caller.isNode else { return }
        switch MethodAccess.of(path) {
        case .anyone: return
        // X6: a method that `MethodAccess` does not list is restricted to nodes.
        case .nodes:
            guard requiresNodeAuthentication else { return }
            let failure = Failure(
                .clusterAuthorizationFailed,
                "\(path) is restricted to cluster nodes, which authenticate with cluster.secret.file or "
                    + "cluster.node.principals; \(caller.principal) is not a node")
            authorizer.audit.denied(
                caller, "denied", failure.message, operation: path, resource: .cluster)
            throw failure
        case .clients:
            if requiresAuthentication(caller) {
                audit.credentialsMissing(caller, for: path)
                throw Failure(
                    .saslAuthenticationFailed,
                    "this listener requires authentication: provide a password (HTTP Basic; --login) or a "
                        + "bearer token")
            }
            if authorizer.mode == .enforce,
                !authorizer.policy.superUsers.contains(caller.principal.name)
            {
                _ = try accessImage()
            }
        }
    }
}
