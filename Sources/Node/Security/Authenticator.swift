internal import Access
internal import Configuration
internal import Essentials
internal import HashTreeCollections
internal import Identity
internal import RPC
internal import Synchronization

/// Finds out who a caller is, by a certificate, a password, a token or the cluster's secret; usable on any thread.
final class Authenticator: Sendable {
    private struct State {
        var budget = SignInBudget()
        /// By user: what recognizes the password that has fitted last, so that it is stretched only once.
        var fingerprints: [String: [UInt8]] = [:]
        var verifiedTokens = VerifiedTokens()
    }

    /// `nil` if no tokens are taken.
    let tokens: (rules: TokenRules, keys: SigningKeySource)?
    private let authorizer: Authorizer
    private let protocols: [String: SecurityProtocol]
    private let mapping: PrincipalMapping
    private let nodePrincipals: Set<String>
    private let secretHashes: [[UInt8]]
    private let requiresNodeProof: Bool
    // A lock, because clients sign in on all event loops.
    private let state = Mutex(State())

    init(_ configuration: NodeConfiguration, authorizer: Authorizer) throws {
        self.authorizer = authorizer
        protocols = configuration.securityProtocols
        mapping = try PrincipalMapping(configuration.principalMappingRules ?? "DEFAULT")
        nodePrincipals = configuration.nodePrincipals
        secretHashes = try (configuration.clusterSecretFile.map(ClusterSecrets.read) ?? []).map {
            Digest.sha256.hash(Array($0.utf8))
        }
        requiresNodeProof = configuration.knowsNodes && configuration.requiresNodeProof
        tokens = try configuration.tokenKeys.map { address in
            (
                TokenRules(
                    issuer: configuration.tokenIssuer, audience: configuration.tokenAudience ?? "",
                    userClaim: configuration.tokenUserClaim ?? "sub"),
                try SigningKeySource(address, authorities: configuration.tokenKeysAuthorities)
            )
        }
    }

    /// How the listener that the caller has come to is protected.
    func securityProtocol(of caller: Caller) -> SecurityProtocol {
        protocols[caller.listener] ?? .plaintext
    }

    /// Whether the caller is served nothing before it gives a password or a token.
    func mustSignIn(_ caller: Caller) -> Bool {
        (caller.proof == .unproved || caller.proof == .certificate)
            && securityProtocol(of: caller).requiresSignIn
    }

    // MARK: Proofs

    /// - Parameter certificate: one that TLS has verified, in DER.
    func identify(_ caller: Caller, certificate: [UInt8]) -> Caller {
        let subject = subject(ofCertificate: certificate)
        guard let user = subject.flatMap(mapping.user) else {
            authorizer.audit.refused(
                caller, "stays anonymous",
                "ssl.principal.mapping.rules make no user of the subject '\(subject ?? "")'")
            return caller
        }
        return caller.known(as: user, by: nodePrincipals.contains(user.name) ? .node : .certificate)
    }

    func identify(_ caller: Caller, user: String, password: String) throws(Failure) -> Caller {
        let known = try users().credentials[user]?.min { $0.key.rawValue < $1.key.rawValue }
        let (mechanism, credential) = known ?? (.sha256, .madeUp(for: user, .sha256))
        let fingerprint = credential.fingerprint(of: password, mechanism)
        try countingGuesses(at: user, of: caller) { () throws(Failure) in
            if state.withLock({ $0.fingerprints[user] })?.equalsSecret(fingerprint) == true {
                return
            }
            try withinBudget(of: caller) { () throws(Failure) in
                guard credential.fits(password, mechanism) else { throw Self.wrongPassword(user) }
            }
            state.withLock { $0.fingerprints[user] = fingerprint }
        }
        return caller.known(as: Principal(name: user), by: .password(key: credential.storedKey))
    }

    func challenge(_ mechanism: ScramMechanism, first: String) throws(Failure) -> ScramChallenge {
        try ScramChallenge(mechanism, first: first, in: try users())
    }

    /// Ends SCRAM; the text is the server's last message.
    func identify(
        _ caller: Caller, challenge: ScramChallenge, last: String
    ) throws(Failure) -> (Caller, String) {
        try countingGuesses(at: challenge.user, of: caller) { () throws(Failure) in
            guard let answer = challenge.answer(to: last) else {
                throw Self.wrongPassword(challenge.user)
            }
            let proof = Caller.Proof.password(key: challenge.credential.storedKey)
            return (caller.known(as: Principal(name: challenge.user), by: proof), answer)
        }
    }

    func identify(_ caller: Caller, token: String) throws(Failure) -> Caller {
        guard let tokens else {
            throw Failure(.unsupportedSaslMechanism, "this node takes no tokens; use a password")
        }
        let keys = try tokens.keys.current()
        let (start, now) = (SystemClock.now, SystemClock.unixMilliseconds)
        let finding = state.withLock { $0.verifiedTokens.find(token, keys: keys, now: now) }
        if case .good(let user, let end) = finding {
            return caller.known(as: user, by: .token(end: end))
        }
        do throws(Failure) {
            let (user, end) = try withinBudget(of: caller) { () throws(Failure) in
                try tokens.rules.check(token, keys: keys, now: now)
            }
            state.withLock { $0.verifiedTokens.add(token, user: user, end: end, keys: keys) }
            if finding == .signedOtherwise {
                // A client can make any number of these from one token, so they cost it what failures do.
                let (host, done) = (caller.host, SystemClock.now)
                state.withLock { $0.budget.failed(after: done - start, host: host, now: done) }
            }
            return caller.known(as: user, by: .token(end: end))
        } catch {
            // The issuer may have a new key.
            tokens.keys.refreshSoon()
            throw audited(error, of: caller)
        }
    }

    private func identify(_ caller: Caller, secret: String) throws(Failure) -> Caller {
        // While a secret is introduced, some nodes send it to others that have none yet.
        if secretHashes.isEmpty { return caller }
        let hash = Digest.sha256.hash(Array(secret.utf8))
        guard secretHashes.contains(where: { $0.equalsSecret(hash) }) else {
            throw audited(
                Failure(
                    .saslAuthenticationFailed,
                    "this secret is not in the node's cluster.secret.file"),
                of: caller)
        }
        return caller.known(as: .node, by: .node)
    }

    private func users() throws(Failure) -> AccessImage {
        guard let image = authorizer.image else { throw Authorizer.notReady }
        return image
    }

    // MARK: Failures, and what they may cost

    private static func wrongPassword(_ user: String) -> Failure {
        Failure(
            .saslAuthenticationFailed, "there is no user '\(user.shortened)' with that password")
    }

    private static let busy = Failure(
        status: .resourceExhausted, code: .throttlingQuotaExceeded,
        "there were too many attempts to sign in; check the password or token, and try again in a moment",
        isUnprocessed: true)

    private func audited(_ failure: Failure, of caller: Caller) -> Failure {
        authorizer.audit.refused(caller, "not signed in", failure.message)
        return failure
    }

    private func countingGuesses<Value>(
        at user: String, of caller: Caller, _ check: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let (user, host, now) = (user.shortened, caller.host, SystemClock.now)
        guard state.withLock({ $0.budget.allows(.user(user, host: host), now: now) }) else {
            throw Self.busy
        }
        do {
            return try check()
        } catch {
            state.withLock { $0.budget.guessed(user: user, host: host, now: now) }
            throw audited(error, of: caller)
        }
    }

    /// Runs a costly check, unless such checks have lately taken too much time from the event loops.
    private func withinBudget<Value>(
        of caller: Caller, _ check: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let (host, start) = (caller.host, SystemClock.now)
        guard state.withLock({ $0.budget.allowsCheck(from: host, now: start) }) else {
            throw Self.busy
        }
        do {
            return try check()
        } catch {
            let now = SystemClock.now
            state.withLock { $0.budget.failed(after: now - start, host: host, now: now) }
            throw error
        }
    }
}

extension Authenticator: CallerCheck {
    func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller {
        let words = authorization.split(separator: " ", maxSplits: 1).map(String.init)
        let (scheme, value) = (words.first?.lowercased(), words.last ?? "")
        if scheme == "node" { return try identify(caller, secret: value) }
        guard securityProtocol(of: caller).usesTLS else {
            // Where names do not matter, the header may be meant for a proxy in front of this node.
            if authorizer.mode == .off, !mustSignIn(caller) { return caller }
            throw Failure(
                .unsupportedSaslMechanism,
                "passwords and tokens are taken over TLS only; use such a listener")
        }
        if scheme == "bearer" { return try identify(caller, token: value) }
        guard scheme == "basic", let pair = [UInt8](base64: value),
            let colon = pair.firstIndex(of: UInt8(ascii: ":"))
        else {
            throw Failure(
                .unsupportedSaslMechanism,
                "the authorization header is neither Basic with user:password in base64, nor Bearer"
            )
        }
        return try identify(
            caller, user: String(decoding: pair[..<colon], as: UTF8.self),
            password: String(decoding: pair[(colon + 1)...], as: UTF8.self))
    }

    func isCurrent(_ caller: Caller) -> Bool {
        switch caller.proof {
        case .unproved, .certificate, .node: true
        case .token(let end): SystemClock.unixMilliseconds < end
        case .password(let key):
            authorizer.image?.credentials[caller.principal.name]?.values
                .contains { $0.storedKey == key } ?? false
        }
    }

    func admit(_ caller: Caller, to path: String) throws(Failure) {
        guard !caller.isNode else { return }
        switch MethodAccess.of(path) {
        case .anybody: return
        case .nodes:
            guard requiresNodeProof else { return }
            let failure = Failure(
                .clusterAuthorizationFailed,
                "\(path) is for the nodes of this cluster, which are known by cluster.secret.file or "
                    + "cluster.node.principals; \(caller.principal) is none")
            authorizer.audit.refused(caller, "denied", failure.message)
            throw failure
        case .clients:
            if mustSignIn(caller) {
                throw Failure(
                    .saslAuthenticationFailed,
                    "this listener serves only known users: give a password (HTTP Basic; --login) or a "
                        + "bearer token")
            }
            if authorizer.mode == .enforce,
                !authorizer.policy.superUsers.contains(caller.principal.name)
            {
                _ = try users()
            }
        }
    }
}
