/// The sender of a request and its connection, as ACLs, quotas and logs need them in any protocol.
package struct Caller: Sendable {
    /// How a caller has authenticated.
    package enum Authentication: Sendable, Hashable {
        case unauthenticated
        case certificate
        /// Valid while the user has a credential with this stored key.
        case password(key: [UInt8])
        /// Valid until `end`, in milliseconds since 1970.
        case token(end: Int64)
        /// The cluster's secret, or the certificate of one of its nodes.
        case node
    }

    package var principal: Principal
    package private(set) var authentication = Authentication.unauthenticated
    /// The remote address: `10.0.0.7:50312`, or `[::1]:50312`.
    package var address: String
    /// The client id that the client sent, if any.
    package var clientID: String?
    /// The name of the listener that accepted the connection, as in `listeners`: `PLAINTEXT`.
    package var listener: String
    /// Identifies the connection while it is open; the key for limits and memory accounts.
    package var connection: ObjectIdentifier
    /// What the request in progress depends on; `nil` outside a request, and if nothing can be revoked.
    package var grants: (any RevocableGrants)?

    package init(
        principal: Principal = .anonymous, address: String, clientID: String? = nil,
        listener: String, connection: ObjectIdentifier
    ) {
        self.principal = principal
        self.address = address
        self.clientID = clientID
        self.listener = listener
        self.connection = connection
    }

    /// Whether it is a node of this cluster, which may do everything.
    package var isNode: Bool { if case .node = authentication { true } else { false } }

    /// Whether it has authenticated with a credential that can expire or be replaced.
    package var hasRevocableCredential: Bool {
        switch authentication {
        case .password, .token: true
        case .unauthenticated, .certificate, .node: false
        }
    }

    /// The IP address without the port; an IPv4-mapped IPv6 address is written as IPv4.
    package var host: String {
        let host = address[..<(address.lastIndex(of: ":") ?? address.endIndex)].filter {
            $0 != "[" && $0 != "]"
        }
        return host.hasPrefix("::ffff:") ? String(host.dropFirst(7)) : host
    }

    package func authenticated(as principal: Principal, by proof: Authentication) -> Caller {
        var caller = self
        (caller.principal, caller.authentication) = (principal, proof)
        return caller
    }
}

/// A user as ACLs name it: `User:alice` in Kafka.
///
/// Principals are compared by their bytes (X9), so use this type as a key, and not `name`.
package struct Principal: Sendable, Hashable, Comparable, CustomStringConvertible {
    @BytewiseString package var name: String

    package init(name: String) {
        self.name = name
    }

    /// An unauthenticated client.
    package static let anonymous = Principal(name: "ANONYMOUS")
    /// A caller with the cluster secret.
    package static let node = Principal(name: "(node)")

    /// Whether a user may have this name: it is not reserved in ACLs or logs.
    package var isValidUserName: Bool {
        !name.isEmpty && name != "*" && self != .anonymous && self != .node
    }

    package var description: String { "User:\(name)" }

    package static func < (left: Principal, right: Principal) -> Bool { left._name < right._name }
}

extension Set<Principal> {
    /// Whether the user with exactly this name is in the set.
    package func contains(_ name: String) -> Bool { contains(Principal(name: name)) }
}
