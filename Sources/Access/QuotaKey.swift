package import Essentials

/// What a quota limits.
package enum QuotaKind: String, Sendable, CaseIterable, NamedChoice {
    case produce = "producer_byte_rate"
    case fetch = "consumer_byte_rate"
    case requests = "request_rate"

    package var name: String { rawValue }
}

/// Identifies a quota by its kind, user and client id.
package struct QuotaKey: Hashable, Sendable, Comparable, CustomStringConvertible {
    package var kind: QuotaKind
    /// A user name; `*` for the default per user; empty if all users share the quota.
    @BytewiseString package var user: String
    package var clientID: String

    package init(_ kind: QuotaKind, user: String = "", clientID: String = "") {
        self.kind = kind
        self.user = user
        self.clientID = clientID
    }

    package static func < (left: QuotaKey, right: QuotaKey) -> Bool {
        (left._user, left.clientID, left.kind.name) < (right._user, right.clientID, right.kind.name)
    }

    /// The same quota of another user.
    func of(_ user: String) -> QuotaKey { QuotaKey(kind, user: user, clientID: clientID) }

    package var description: String {
        let owners = [("user", user), ("client", clientID)].filter { !$0.1.isEmpty }
            .map { what, name in name == "*" ? "each \(what)" : "\(what) \(name)" }
        return "\(kind.name) of \(owners.joined(separator: " and "))"
    }
}
