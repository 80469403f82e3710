package import Essentials

/// Decides what a user may do, by the rules and by what a node's own configuration adds to them.
package struct AccessPolicy: Sendable {
    package enum Verdict: Equatable, Sendable {
        case superUser
        /// This rule allows it, or denies it.
        case rule(AccessRule)
        /// No rule is about the resource, and then everybody may use it.
        case unprotected
        /// This rule would allow it.
        case missing(AccessRule)

        package var allows: Bool {
            switch self {
            case .superUser, .unprotected: true
            case .rule(let rule): !rule.denies
            case .missing: false
            }
        }

        /// Why, and for a denial the command that ends it.
        package var reason: String {
            switch self {
            case .superUser: "the user is among super.users"
            case .unprotected: "no rule is about it, and allow.everyone.if.no.acl.found is set"
            case .rule(let rule) where rule.denies:
                "a rule denies it; to remove that: millrace acl delete \(rule.arguments)"
            case .rule(let rule): "this rule allows it: \(rule.arguments)"
            case .missing(let rule):
                "no rule allows it; to add one: millrace acl add \(rule.arguments)"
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
        _ operation: AccessOperation, _ scope: AccessRule.Scope, user: String,
        host: @autoclosure () -> String, in image: AccessImage
    ) -> Verdict {
        if superUsers.contains(user) { return .superUser }
        switch image.rules.find(operation, scope, for: image.principals(of: user), host: host()) {
        case .rule(let rule): return .rule(rule)
        case .unprotected where allowsUnprotected: return .unprotected
        case .unprotected, .noneFits:
            var scope = scope
            scope.resource = AccessResource(scope.resource.kind, scope.resource.name.shortened)
            return .missing(AccessRule("User:" + user, operation, scope))
        }
    }

    /// Finds a narrower rule that keeps the user from some of the topics that begin with `prefix`.
    ///
    /// - Parameter isMeant: whether the topic with this name is wanted. Every longer prefix counts as wanted.
    /// - Returns: the denial of the first such name, or `nil` if there is none.
    package func denial(
        of operation: AccessOperation, onTopicsUnder prefix: String, user: String, host: String,
        in image: AccessImage, where isMeant: (String) -> Bool
    ) -> Verdict? {
        var first: (name: String, verdict: Verdict)?
        for scope in image.rules.scopes(of: .topic, under: prefix) {
            let name = scope.resource.name
            if let first, first.name <= name { continue }
            let verdict = decide(operation, scope, user: user, host: host, in: image)
            if !verdict.allows, scope.isPrefix || isMeant(name) { first = (name, verdict) }
        }
        return first?.verdict
    }
}
