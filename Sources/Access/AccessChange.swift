package import Essentials

/// One change of an `AccessImage`; it says how things are to be, so that it may be repeated.
package enum AccessChange: Equatable, Sendable {
    case rule(AccessRule, exists: Bool)
    case credential(user: String, ScramMechanism, ScramCredential?)
    case roles(user: String, [String])
    case quota(QuotaKey, perSecond: Int64?)
    /// See `AccessImage.saltKey`; only the controller makes this change.
    case saltKey([UInt8])

    /// Checks what an operator asks for.
    ///
    /// - Throws: `INVALID_REQUEST` or `UNACCEPTABLE_CREDENTIAL`.
    package func validate() throws(Failure) {
        switch self {
        case .rule(let rule, _):
            let name = ["User:", "Role:"].compactMap(rule.principal.removingBytes).first
            guard let name else {
                throw Failure(.invalidRequest, "a principal is written User:NAME or Role:NAME")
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
                throw Failure(.invalidRequest, "a user has 32 roles at most")
            }
            for role in roles { try Self.check(role, "a role's name") }
        case .quota(let key, _):
            try Self.check(key.user + key.clientID, "the user or client id of a quota")
        case .saltKey:
            throw Failure(.invalidRequest, "only the controller sets the salt key")
        }
    }

    private static func check(user: String) throws(Failure) {
        try check(user, "a user's name")
        guard Principal(name: user).isOrdinary else {
            throw Failure(.invalidRequest, "'\(user)' has a meaning in rules; choose another name")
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
    /// For logs and dumps: it tells nothing of a password.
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
