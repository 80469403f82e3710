package import AccessProtos
package import Essentials
import FoundationEssentials

extension AccessChange {
    /// The salt key is stored as a credential with this mechanism and no user.
    private static let saltKeyMechanism = "salt-key"

    /// - Throws: `INVALID_REQUEST` for an unknown name or an invalid value.
    package init(_ wire: WireAccessChange) throws(Failure) {
        switch wire.kind {
        case .addAcl(let rule)?: self = .rule(try ACL(rule), exists: true)
        case .removeAcl(let rule)?: self = .rule(try ACL(rule), exists: false)
        case .credential(let wire)? where wire.mechanism == Self.saltKeyMechanism:
            self = .saltKey(Array(wire.serverKey))
        case .credential(let wire)?:
            let credential = ScramCredential(
                salt: Array(wire.salt), iterations: Int(wire.iterations),
                storedKey: Array(wire.storedKey), serverKey: Array(wire.serverKey))
            self = .credential(
                user: wire.user, try ScramMechanism(name: wire.mechanism),
                wire.iterations == 0 && wire.storedKey.isEmpty ? nil : credential)
        case .roles(let wire)?: self = .roles(user: wire.user, wire.roles)
        case .quota(let wire)?:
            guard wire.perSecond >= 0, wire.fractionalLimit >= 0 else {
                throw Failure(.invalidRequest, "a quota must be positive, or 0 to remove it")
            }
            let key = QuotaKey(
                try QuotaKind(name: wire.name), user: wire.user, clientID: wire.clientID,
                ip: wire.ip)
            self = .quota(key, perSecond: wire.limit == .integer(0) ? nil : wire.limit)
        case nil: throw Failure(.invalidRequest, "a change is empty or needs a later release")
        }
    }

    package var wire: WireAccessChange {
        var wire = WireAccessChange()
        switch self {
        case .rule(let rule, let exists):
            wire.kind = exists ? .addAcl(rule.wire) : .removeAcl(rule.wire)
        case .credential(let user, let mechanism, let credential):
            wire.credential.user = user
            wire.credential.mechanism = mechanism.name
            guard let credential else { break }
            wire.credential.iterations = Int32(clamping: credential.iterations)
            wire.credential.salt = Data(credential.salt)
            wire.credential.storedKey = Data(credential.storedKey)
            wire.credential.serverKey = Data(credential.serverKey)
        case .roles(let user, let roles):
            wire.roles.user = user
            wire.roles.roles = roles
        case .quota(let key, let limit):
            wire.quota.user = key.user
            wire.quota.clientID = key.clientID
            wire.quota.name = key.kind.name
            wire.quota.ip = key.ip
            switch limit {
            case .integer(let value)?: wire.quota.perSecond = value
            case .fractional(let value)?: wire.quota.fractionalLimit = value
            case nil: break
            }
        case .saltKey(let key):
            wire.credential.mechanism = Self.saltKeyMechanism
            wire.credential.serverKey = Data(key)
        }
        return wire
    }
}

extension WireQuota {
    package var limit: QuotaLimit {
        fractionalLimit == 0 ? .integer(perSecond) : QuotaLimit(fractionalLimit)
    }
}

extension ACL {
    package init(_ wire: WireAclBinding) throws(Failure) {
        let kind = try AccessResource.Kind(name: wire.resourceType)
        self.init(
            wire.principal, try AccessOperation(name: wire.operation),
            Scope(AccessResource(kind, wire.resourceName), isPrefix: wire.prefix),
            host: wire.host.isEmpty ? "*" : wire.host, denies: wire.deny)
    }

    fileprivate var wire: WireAclBinding {
        var wire = WireAclBinding()
        wire.principal = principal
        wire.host = host
        wire.operation = operation.name
        wire.resourceType = scope.resource.kind.name
        wire.resourceName = scope.resource.name
        wire.prefix = scope.isPrefix
        wire.deny = denies
        return wire
    }
}

extension WireDescribeAccessResponse {
    /// Describes the image without its salts and keys.
    package init(_ image: AccessImage) {
        self.init()
        for change in image.changes {
            switch change {
            case .rule(let rule, _): acls.append(rule.wire)
            case .roles: roles.append(change.wire.roles)
            case .saltKey: break
            case .quota: quotas.append(change.wire.quota)
            case .credential(let user, let mechanism, let credential):
                var wire = WireUserCredential()
                wire.user = user
                wire.mechanism = mechanism.name
                wire.iterations = Int32(clamping: credential?.iterations ?? 0)
                credentials.append(wire)
            }
        }
    }
}
