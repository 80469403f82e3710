import Essentials
import HashTreeCollections

/// The part of the cluster's metadata with users, ACLs and quotas.
package struct AccessImage: Equatable, Sendable {
    package private(set) var rules = ACLSet()
    /// No entry is empty.
    package private(set) var credentials = UserMap<[ScramMechanism: ScramCredential]>()
    /// How many credentials have each shape; the decoys for unknown users imitate them.
    package private(set) var credentialShapes: [ScramCredential.Shape: Int] = [:]
    /// The secret from which the salts of unknown users are derived; `nil` until the controller has stored one.
    package private(set) var saltKey: [UInt8]?
    package private(set) var roles = UserMap<[String]>()
    /// The limits by quota key without its user; no entry is empty.
    private var quotas: TreeDictionary<QuotaKey, UserMap<QuotaLimit>> = [:]
    private var quotaCount = 0
    /// The spellings under which each address has a quota; no entry is empty.
    private var addressSpellings: TreeDictionary<IPAddress, Set<String>> = [:]

    package init() {}

    /// The total number of ACLs, users and quotas.
    package var count: Int { rules.count + credentials.count + roles.count + quotaCount }

    package mutating func apply(_ change: AccessChange) {
        switch change {
        case .rule(let rule, let exists):
            rules.set(rule, exists: exists)
        case .credential(let user, let mechanism, let credential):
            var known = credentials[user] ?? [:]
            for (counted, step) in [(known[mechanism], -1), (credential, 1)] {
                guard let shape = counted?.shape(mechanism) else { continue }
                let count = credentialShapes[shape, default: 0] + step
                credentialShapes[shape] = count == 0 ? nil : count
            }
            known[mechanism] = credential
            credentials[user] = known.isEmpty ? nil : known
        case .roles(let user, let names):
            let sorted = Set(names.map(BytewiseString.init)).sorted().map(\.wrappedValue)
            roles[user] = sorted.isEmpty ? nil : sorted
        case .quota(let key, let limit):
            var limits = quotas[key.withUser("")] ?? UserMap()
            quotaCount -= limits.count
            limits[key.user] = limit
            quotaCount += limits.count
            quotas[key.withUser("")] = limits.isEmpty ? nil : limits
            guard let address = IPAddress(key.ip) else { break }
            var spellings = addressSpellings[address] ?? []
            if limit == nil { spellings.remove(key.ip) } else { spellings.insert(key.ip) }
            addressSpellings[address] = spellings.isEmpty ? nil : spellings
        case .saltKey(let key):
            saltKey = key
        }
    }

    /// Returns a change as applied by releases that treated canonically equivalent names as one.
    ///
    /// They applied it to the entry that was stored first. Records below metadata level 7 keep that meaning, so that a
    /// replay agrees with those releases' snapshots and does not bring back a deleted user or ACL (X9).
    /// - Returns: `nil` if the change means the same under bytewise comparison.
    package func legacyEquivalent(of change: AccessChange) -> AccessChange? {
        switch change {
        case .rule(let rule, let exists):
            return rules.canonicalEquivalent(of: rule).map { .rule($0, exists: exists) }
        case .credential(let user, let mechanism, let credential):
            let stored = credentials.storedName(of: user)
            return stored.hasSameBytes(as: user)
                ? nil : .credential(user: stored, mechanism, credential)
        case .roles(let user, let names):
            let (stored, distinct) = (roles.storedName(of: user), Set(names))
            return stored.hasSameBytes(as: user)
                && distinct.count == Set(names.map(BytewiseString.init)).count
                ? nil : .roles(user: stored, distinct.sorted())
        case .quota(let key, let limit):
            let stored = key.withUser(
                quotas[key.withUser("")]?.storedName(of: key.user) ?? key.user)
            return stored == key ? nil : .quota(stored, perSecond: limit)
        case .saltKey:
            return nil
        }
    }

    /// The changes that build this image from an empty one; equal images give equal lists.
    package var changes: [AccessChange] {
        var changes = rules.all.map { AccessChange.rule($0, exists: true) }
        for (user, known) in credentials.sorted {
            for mechanism in ScramMechanism.allCases where known[mechanism] != nil {
                changes.append(.credential(user: user, mechanism, known[mechanism]))
            }
        }
        changes += roles.sorted.map { .roles(user: $0.user, $0.value) }
        changes += allQuotas.map { .quota($0.key, perSecond: $0.limit) }
        if let saltKey { changes.append(.saltKey(saltKey)) }
        return changes
    }

    /// Returns every principal by which an ACL can match the user.
    package func principals(of user: String) -> [String] {
        ["User:" + user, "User:*"] + (roles[user] ?? []).map { "Role:" + $0 }
    }

    /// All quotas, ordered by key, so that those of one entity are adjacent.
    package var allQuotas: [(key: QuotaKey, limit: QuotaLimit)] {
        quotas.flatMap { key, limits in
            limits.sorted.map { (key: key.withUser($0.user), limit: $0.value) }
        }.sorted { $0.key < $1.key }
    }

    /// The limit on new connections from an IP address: its own, or else the default.
    func connectionQuota(of host: String) -> QuotaLimit? {
        guard !quotas.isEmpty else { return nil }
        let spelling = IPAddress(host).flatMap { addressSpellings[$0]?.min() }
        return quotas[QuotaKey(.connections, ip: spelling ?? "*")]?[""]
    }

    /// The most specific quota of that kind for a client, in Kafka's order (KIP-55).
    package func quota(_ kind: QuotaKind, for client: ClientName) -> (
        key: QuotaKey, perSecond: QuotaLimit
    )? {
        guard !quotas.isEmpty else { return nil }
        for user in [client.user, "*", ""] {
            for id in client.id.isEmpty ? ["*", ""] : [client.id, "*", ""] {
                let key = QuotaKey(kind, clientID: id)
                if let limit = quotas[key]?[user] { return (key.withUser(user), limit) }
            }
        }
        return nil
    }
}
