package import Essentials

/// An access control entry: it allows or denies a principal an operation on resources (KIP-11, KIP-290).
package struct ACL: Hashable, Sendable {
    /// The resource pattern that an ACL applies to.
    package struct Scope: Hashable, Sendable {
        /// The name `*` matches all resources of the kind.
        package var resource: AccessResource
        /// Whether all names that start with the resource's name match.
        package var isPrefix: Bool

        package init(_ resource: AccessResource, isPrefix: Bool = false) {
            self.resource = resource
            self.isPrefix = isPrefix && resource.kind != .cluster
        }

        package func covers(name: String) -> Bool {
            isPrefix
                ? name.starts(with: resource.name)
                : resource.name == name || resource.name == "*"
        }
    }

    /// `User:alice`, `User:*` or `Role:readers`.
    @BytewiseString package var principal: String
    /// An IP address, or `*`.
    package var host: String
    package var operation: AccessOperation
    package var scope: Scope
    package var denies: Bool

    package init(
        _ principal: String, _ operation: AccessOperation, _ scope: Scope, host: String = "*",
        denies: Bool = false
    ) {
        self.principal = principal
        self.host = host
        self.operation = operation
        self.scope = scope
        self.denies = denies
    }

    /// Compares IP addresses, of which Java writes `0:0:0:0:0:0:0:1` where the system writes `::1`.
    func applies(toHost address: String) -> Bool {
        if host == address { return true }
        guard let groups = Self.groups(ofIPv6: address) else { return false }
        return groups == Self.groups(ofIPv6: host)
    }

    private static func groups(ofIPv6 address: String) -> [UInt16?]? {
        guard address.utf8.count <= 39, address.utf8.contains(UInt8(ascii: ":")) else { return nil }
        let parts = address.split(separator: ":", omittingEmptySubsequences: false)
        var groups = parts.filter { !$0.isEmpty }.map { UInt16($0, radix: 16) }
        if let gap = parts.firstIndex(of: ""), groups.count < 8 {
            groups.insert(contentsOf: [UInt16?](repeating: 0, count: 8 - groups.count), at: gap)
        }
        return groups.contains(nil) ? nil : groups
    }

    func covers(_ requested: AccessOperation) -> Bool {
        operation == .all || operation == requested || !denies && operation.implies(requested)
    }

    /// The arguments of `millrace acl add` and `millrace acl delete` for this ACL.
    ///
    /// Names are shell-quoted, because clients choose them and operators paste this text.
    package var arguments: String {
        let resource = scope.resource
        var words = [
            Self.option(
                principal.utf8.starts(with: "Role:".utf8) ? "role" : "user",
                String(decoding: principal.utf8.dropFirst(5), as: UTF8.self)),
            Self.option(denies ? "deny" : "allow", operation.name),
            resource.kind == .cluster
                ? "--cluster" : Self.option(resource.kind.name, resource.name),
        ]
        if scope.isPrefix { words.append("--prefix") }
        if host != "*" { words.append(Self.option("host", host)) }
        return words.joined(separator: " ")
    }

    private static func option(_ name: String, _ value: String) -> String {
        let isPlain = value.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0))
        }
        let escaped = value.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined()
        return "--\(name)\(value.utf8.first == UInt8(ascii: "-") ? "=" : " ")"
            + (isPlain && !value.isEmpty ? value : "'\(escaped)'")
    }
}

extension ACL: Comparable {
    package static func < (left: ACL, right: ACL) -> Bool { left.sortKey < right.sortKey }

    private var sortKey: (BytewiseString, Int8, String, Int8, String, Int) {
        (
            _principal, scope.resource.kind.rawValue, scope.resource.name, operation.rawValue, host,
            (scope.isPrefix ? 2 : 0) + (denies ? 1 : 0)
        )
    }
}
