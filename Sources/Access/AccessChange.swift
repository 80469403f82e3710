package import Essentials

/// An idempotent change to an `AccessImage`.
package enum AccessChange: Equatable, Sendable {
    case rule(ACL, exists: Bool)
    case credential(user: String, ScramMechanism, ScramCredential?)
    case roles(user: String, [String])
    case quota(QuotaKey, perSecond: QuotaLimit?)
    /// See `AccessImage.saltKey`; only the controller makes this change.
    case saltKey([UInt8])

    /// Validates a change that an operator requests.
    ///
    /// - Throws: `INVALID_REQUEST` or `UNACCEPTABLE_CREDENTIAL`.
    package func validate() throws(Failure) {
        switch self {
        case .rule(let rule, _):
            let name = ["User:", "Role:"].compactMap(rule.principal.removingBytes).first
            guard let name else {
                throw Failure(
                    .invalidRequest, "a principal must have the form User:NAME or Role:NAME")
            }
            try Self.check(name, "a principal's name")
            try Self.check(rule.scope.resource.name, "a resource's name")
            try Self.check(rule.host, "a host")
        case .credential(let user, let mechanism, let credential):
            try Self.check(user: user)
            guard let credential else { return }
            guard ScramCredential.allowedIterations.contains(credential.iterations),
                (1...256).contains(credential.salt.count),
                credential.storedKey.count == mechanism.hashBytes,
                credential.serverKey.count == mechanism.hashBytes
            else {
                throw Failure(
                    .unacceptableCredential,
                    "\(mechanism.name) needs 4096 to 16384 iterations, a salt of 1 to 256 bytes, and keys of "
                        + "\(mechanism.hashBytes) bytes")
            }
        case .roles(let user, let roles):
            try Self.check(user: user)
            guard roles.count <= 32 else {
                throw Failure(.invalidRequest, "a user may have at most 32 roles")
            }
            for role in roles { try Self.check(role, "a role's name") }
        case .quota(let key, let limit):
            try Self.check(key)
            if let limit { try Self.check(limit, of: key.kind) }
        case .saltKey:
            throw Failure(.invalidRequest, "only the controller sets the salt key")
        }
    }

    private static func check(_ key: QuotaKey) throws(Failure) {
        let client = key.user + key.clientID
        guard key.kind == .connections ? client.isEmpty : key.ip.isEmpty else {
            throw Failure(
                .invalidRequest,
                "\(QuotaKind.connections.name) is for IP addresses, and all other quotas are for users and client ids"
            )
        }
        guard key.kind == .connections else {
            return try check(client, "the user or client id of a quota")
        }
        guard key.ip == "*" || IPAddress(key.ip) != nil else {
            throw Failure(
                .invalidRequest,
                "'\(key.ip.truncated)' is not an IP address; for a host name, give its addresses")
        }
    }

    private static func check(_ limit: QuotaLimit, of kind: QuotaKind) throws(Failure) {
        guard limit.value > 0, limit.value.isFinite else {
            throw Failure(.invalidRequest, "\(kind.name) must be a positive number, not \(limit)")
        }
        if case .fractional = limit, !kind.allowsFractions {
            throw Failure(.invalidRequest, "\(kind.name) must be a 64-bit integer, not \(limit)")
        }
    }

    private static func check(user: String) throws(Failure) {
        try check(user, "a user's name")
        guard Principal(name: user).isValidUserName else {
            throw Failure(.invalidRequest, "'\(user)' is a reserved user name; choose another name")
        }
    }

    private static func check(_ name: String, _ what: String) throws(Failure) {
        guard (1...1024).contains(name.utf8.count),
            name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
        else {
            throw Failure(
                .invalidRequest, "\(what) needs 1 to 1024 bytes, without control characters")
        }
    }
}

extension AccessChange: CustomStringConvertible {
    /// A description for logs and dumps, without secrets.
    ///
    /// It is part of `MetadataImage.contentHash`, so the wording must be the same in all releases.
    package var description: String {
        switch self {
        case .rule(let rule, let exists): "acl \(exists ? "add" : "delete") \(rule.arguments)"
        case .credential(let user, let mechanism, let credential):
            "user \(user) has \(credential == nil ? "no" : "a new") password for \(mechanism.name)"
        case .roles(let user, let roles):
            "user \(user) has the roles: \(roles.isEmpty ? "none" : roles.joined(separator: ", "))"
        case .quota(let key, let limit): "\(key) is \(limit.map { "\($0)" } ?? "not limited")"
        case .saltKey: "the salt key for unknown users is set"
        }
    }
}
