package import Essentials

/// Authorizes operations by the ACLs and the node's own configuration.
package struct AccessPolicy: Sendable {
    package enum Decision: Equatable, Sendable {
        case superUser
        /// This ACL allows or denies the operation.
        case rule(ACL)
        /// The resource has no ACL, and the node allows access to such resources.
        case unprotected
        /// Denied; this ACL would allow the operation.
        case missing(ACL)

        package var allows: Bool {
            switch self {
            case .superUser, .unprotected: true
            case .rule(let rule): !rule.denies
            case .missing: false
            }
        }

        /// The explanation, which for a denial includes the command that lifts it.
        package var reason: String {
            switch self {
            case .superUser: "the user is in super.users"
            case .unprotected: "it has no ACL, and allow.everyone.if.no.acl.found is set"
            case .rule(let rule) where rule.denies:
                "an ACL denies it; to remove that: millrace acl delete \(rule.arguments)"
            case .rule(let rule): "this ACL allows it: \(rule.arguments)"
            case .missing(let rule):
                "no ACL allows it; to add one: millrace acl add \(rule.arguments)"
            }
        }
    }

    package let superUsers: Set<Principal>
    package let allowsUnprotected: Bool

    package init(superUsers: Set<Principal> = [], allowsUnprotected: Bool = false) {
        self.superUsers = superUsers
        self.allowsUnprotected = allowsUnprotected
    }

    package func decide(
        _ operation: AccessOperation, _ scope: ACL.Scope, user: String,
        host: @autoclosure () -> String, in image: AccessImage
    ) -> Decision {
        if superUsers.contains(user) { return .superUser }
        switch image.rules.find(operation, scope, for: image.principals(of: user), host: host()) {
        case .rule(let rule): return .rule(rule)
        case .unprotected where allowsUnprotected: return .unprotected
        case .unprotected, .noMatch:
            var scope = scope
            scope.resource = AccessResource(scope.resource.kind, scope.resource.name.truncated)
            return .missing(ACL("User:" + user, operation, scope))
        }
    }

    /// Finds a narrower ACL that denies the user some of the topics that start with `prefix`.
    ///
    /// - Parameter isRequested: whether the topic with this name is requested. Every longer prefix counts as requested.
    /// - Returns: the denial of the first such name, or `nil` if there is none.
    package func denial(
        of operation: AccessOperation, onTopicsUnder prefix: String, user: String, host: String,
        in image: AccessImage, where isRequested: (String) -> Bool
    ) -> Decision? {
        var first: (name: String, decision: Decision)?
        for scope in image.rules.scopes(of: .topic, under: prefix) {
            let name = scope.resource.name
            if let first, first.name <= name { continue }
            let decision = decide(operation, scope, user: user, host: host, in: image)
            if !decision.allows, scope.isPrefix || isRequested(name) { first = (name, decision) }
        }
        return first?.decision
    }
}
