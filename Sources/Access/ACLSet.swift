import Essentials
import HashTreeCollections

/// All ACLs, indexed by resource pattern.
package struct ACLSet: Equatable, Sendable {
    /// The result of matching a request against the ACLs.
    package enum Match: Equatable, Sendable {
        /// This ACL allows or denies the request.
        case rule(ACL)
        /// The resource has ACLs, but none matches.
        case noMatch
        /// The resource has no ACL.
        case unprotected
    }

    /// Prefixes are matched within this many bytes of a name, since one character may have any length.
    ///
    /// No spelling of a topic or group name is as long.
    private static let maxComparedBytes = 4096

    /// By scope and principal; each list is sorted, and none is empty.
    ///
    /// Canonically equivalent principals share a list, so readers must compare their bytes (X9).
    private var rules: TreeDictionary<ACL.Scope, TreeDictionary<String, [ACL]>> = [:]
    /// How many ACLs have a prefix of each length, in characters.
    private var prefixLengths: [Int: Int] = [:]
    /// How many ACLs let each principal write to some topic.
    private var topicWriteACLCounts = UserMap<Int>()
    package private(set) var count = 0

    /// Every ACL, sorted.
    package var all: [ACL] { rules.values.flatMap { $0.values.joined() }.sorted() }

    /// Adds or removes an ACL; idempotent.
    mutating func set(_ rule: ACL, exists: Bool) {
        var list = rules[rule.scope]?[rule.principal] ?? []
        guard list.contains(rule) != exists else { return }
        list = exists ? (list + [rule]).sorted() : list.filter { $0 != rule }
        rules[rule.scope, default: [:]][rule.principal] = list.isEmpty ? nil : list
        if rules[rule.scope]?.isEmpty == true { rules[rule.scope] = nil }
        let step = exists ? 1 : -1
        func change(_ count: inout Int?) { count = count == -step ? nil : (count ?? 0) + step }
        count += step
        if rule.scope.isPrefix { change(&prefixLengths[rule.scope.resource.name.count]) }
        if !rule.denies, rule.scope.resource.kind == .topic, rule.covers(.write) {
            change(&topicWriteACLCounts[rule.principal])
        }
    }

    /// Returns the stored ACL that differs from `rule` only by a canonically equivalent principal.
    func canonicalEquivalent(of rule: ACL) -> ACL? {
        rules[rule.scope]?[rule.principal]?.first { stored in
            var respelled = rule
            respelled.principal = stored.principal
            return stored == respelled && stored != rule
        }
    }

    /// Finds the deciding ACL; a deny takes precedence over any allow.
    ///
    /// - Parameter requested: one resource, or a prefix. An ACL must cover all of it to count.
    package func find(
        _ operation: AccessOperation, _ requested: ACL.Scope, for principals: [String],
        host: @autoclosure () -> String
    ) -> Match {
        let (kind, name) = (requested.resource.kind, requested.resource.name)
        var scopes = [requested, ACL.Scope(AccessResource(kind, "*"))]
        // Topics and groups are looked up by canonical equivalence, so prefixes are matched by characters, not bytes:
        // the Kelvin sign is a K.
        let start =
            name.utf8.count <= Self.maxComparedBytes
            ? name : String(decoding: name.utf8.prefix(Self.maxComparedBytes), as: UTF8.self)
        for length in prefixLengths.keys {
            guard
                let end = start.index(start.startIndex, offsetBy: length, limitedBy: start.endIndex)
            else { continue }
            let prefix = String(start[..<end])
            scopes.append(ACL.Scope(AccessResource(kind, prefix), isPrefix: true))
        }
        var match = Match.unprotected
        for scope in scopes {
            guard let byPrincipal = rules[scope] else { continue }
            if match == .unprotected { match = .noMatch }
            for principal in principals {
                for rule in byPrincipal[principal] ?? []
                where rule.covers(operation) && rule.principal.hasSameBytes(as: principal)
                    && (rule.host == "*" || rule.applies(toHost: host()))
                {
                    if rule.denies { return .rule(rule) }
                    match = .rule(rule)
                }
            }
        }
        return match
    }

    /// Returns the scopes of all ACLs whose names start with `prefix`, unordered.
    func scopes(of kind: AccessResource.Kind, under prefix: String) -> [ACL.Scope] {
        var scopes: [ACL.Scope] = []
        for scope in rules.keys
        where scope.resource.kind == kind && scope.resource.name.starts(with: prefix) {
            scopes.append(scope)
        }
        return scopes
    }

    /// Whether an ACL lets one of the principals write to some topic (KIP-679).
    package func allowsAnyWrite(_ principals: [String]) -> Bool {
        principals.contains { topicWriteACLCounts[$0] != nil }
    }
}
