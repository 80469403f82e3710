package import Essentials

/// What a quota limits.
package enum QuotaKind: String, Sendable, CaseIterable, NamedChoice {
    case produce = "producer_byte_rate"
    case fetch = "consumer_byte_rate"
    case requests = "request_rate"
    /// The percentage of one thread's time (KIP-124).
    case requestTime = "request_percentage"
    /// Partitions that are created or deleted (KIP-599).
    case mutations = "controller_mutation_rate"
    /// New connections from one IP address (KIP-612).
    case connections = "connection_creation_rate"

    package var name: String { rawValue }

    /// Whether a limit may have a fraction.
    var allowsFractions: Bool { self == .requestTime || self == .mutations }
}

/// Identifies a quota by its kind, and by its user and client id or its IP address.
package struct QuotaKey: Hashable, Sendable, Comparable, CustomStringConvertible {
    package var kind: QuotaKind
    /// A user name; `*` for the default per user; empty if all users share the quota.
    @BytewiseString package var user: String
    package var clientID: String
    /// As the operator wrote it; `*` for the default per address.
    package var ip: String

    package init(_ kind: QuotaKind, user: String = "", clientID: String = "", ip: String = "") {
        self.kind = kind
        self.user = user
        self.clientID = clientID
        self.ip = ip
    }

    package static func < (left: QuotaKey, right: QuotaKey) -> Bool {
        (left._user, left.clientID, left.ip, left.kind.name) < (
            right._user, right.clientID, right.ip, right.kind.name
        )
    }

    /// The same quota of another user.
    func withUser(_ user: String) -> QuotaKey {
        QuotaKey(kind, user: user, clientID: clientID, ip: ip)
    }

    package var description: String {
        let owners = [("user", user), ("client", clientID), ("address", ip)].filter {
            !$0.1.isEmpty
        }
        .map { what, name in name == "*" ? "each \(what)" : "\(what) \(name)" }
        return "\(kind.name) of \(owners.joined(separator: " and "))"
    }
}
