internal import Essentials
internal import HashTreeCollections

/// All access rules, kept so that a decision looks only at those about its resource.
package struct AccessRules: Equatable, Sendable {
    /// What the rules say of one request.
    package enum Finding: Equatable, Sendable {
        /// This rule allows it, or denies it.
        case rule(AccessRule)
        /// There are rules about the resource, and none of them fits.
        case noneFits
        /// There is no rule about the resource at all.
        case unprotected
    }

    /// Prefixes are looked for in so many bytes of a name, since one character may have any length.
    ///
    /// No spelling of the name of a topic or a group is as long.
    private static let maxComparedBytes = 4096

    /// By scope and principal; each list is sorted, and none is empty.
    ///
    /// Principals that Unicode takes for equivalent share a list, so its reader has to compare their bytes (X9).
    private var rules: TreeDictionary<AccessRule.Scope, TreeDictionary<String, [AccessRule]>> = [:]
    /// How many rules have a prefix of each length in characters.
    private var prefixLengths: [Int: Int] = [:]
    /// How many rules let each principal write some topic.
    private var writers = UserMap<Int>()
    package private(set) var count = 0

    /// Every rule, sorted.
    package var all: [AccessRule] { rules.values.flatMap { $0.values.joined() }.sorted() }

    /// Adds the rule or removes it; nothing happens if it is as wanted already.
    mutating func set(_ rule: AccessRule, exists: Bool) {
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
            change(&writers[rule.principal])
        }
    }

    /// The stored rule that differs from this one only by a canonically equivalent spelling of its principal.
    func otherSpelling(of rule: AccessRule) -> AccessRule? {
        rules[rule.scope]?[rule.principal]?.first { stored in
            var respelled = rule
            respelled.principal = stored.principal
            return stored == respelled && stored != rule
        }
    }

    /// Finds the rule that decides: one that denies goes before all that allow.
    ///
    /// - Parameter wanted: one resource, or all with a prefix. A rule has to be about all of these to count.
    package func find(
        _ operation: AccessOperation, _ wanted: AccessRule.Scope, for principals: [String],
        host: @autoclosure () -> String
    ) -> Finding {
        let (kind, name) = (wanted.resource.kind, wanted.resource.name)
        var scopes = [wanted, AccessRule.Scope(AccessResource(kind, "*"))]
        // Topics and groups are looked up by strings, which are equal if Unicode takes them for equivalent. Such names
        // have the same characters, but not the same bytes: the Kelvin sign is a K.
        let start =
            name.utf8.count <= Self.maxComparedBytes
            ? name : String(decoding: name.utf8.prefix(Self.maxComparedBytes), as: UTF8.self)
        for length in prefixLengths.keys {
            guard
                let end = start.index(start.startIndex, offsetBy: length, limitedBy: start.endIndex)
            else { continue }
            let prefix = String(start[..<end])
            scopes.append(AccessRule.Scope(AccessResource(kind, prefix), isPrefix: true))
        }
        var finding = Finding.unprotected
        for scope in scopes {
            guard let byPrincipal = rules[scope] else { continue }
            if finding == .unprotected { finding = .noneFits }
            for principal in principals {
                for rule in byPrincipal[principal] ?? []
                where rule.covers(operation) && rule.principal.hasSameBytes(as: principal)
                    && (rule.host == "*" || rule.host == host())
                {
                    if rule.denies { return .rule(rule) }
                    finding = .rule(rule)
                }
            }
        }
        return finding
    }

    /// The scopes of all rules about names that begin with `prefix`, in no order.
    func scopes(of kind: AccessResource.Kind, under prefix: String) -> [AccessRule.Scope] {
        var scopes: [AccessRule.Scope] = []
        for scope in rules.keys
        where scope.resource.kind == kind && scope.resource.name.starts(with: prefix) {
            scopes.append(scope)
        }
        return scopes
    }

    /// Whether a rule lets one of the principals write some topic (KIP-679).
    package func letsWrite(_ principals: [String]) -> Bool {
        principals.contains { writers[$0] != nil }
    }
}
