package import Essentials

/// Tracks the owner and the `StateQuota` charge of each group or transactional id of one coordinator (X5).
///
/// An entity belongs to the principal that last grew it, so no client is rejected for another principal's limit. State
/// without a stored owner belongs to `User:ANONYMOUS` until a principal grows it.
package struct StateAccounts: Sendable {
    private struct Account: Sendable {
        var owner = Principal.anonymous
        var bytes = 0
    }

    private var quota: StateQuota?
    private var accounts: [String: Account] = [:]

    /// - Parameter quota: `nil` for no limit.
    package init(_ quota: StateQuota?) {
        self.quota = quota
    }

    package func owner(of name: String) -> Principal { accounts[name]?.owner ?? .anonymous }
    package func bytes(of name: String) -> Int { accounts[name]?.bytes ?? 0 }

    /// The fraction of its limit that the entity's owner uses.
    package func utilization(of name: String) -> Double { utilization(for: owner(of: name)) }
    package func utilization(for principal: Principal) -> Double {
        quota?.utilization(for: principal) ?? 0
    }

    /// Admits growth of an entity and transfers it to the caller; `charge` must follow in the same step.
    ///
    /// - Parameter caller: `nil` if the coordinator acts on the owner's behalf.
    /// - Throws: a failure with `code` if the growth exceeds the quota.
    package mutating func admit(
        _ growth: Int, to name: String, by caller: Principal?, isNew: Bool = false,
        mayOverdraw: Bool = false, else code: ErrorCode
    ) throws(Failure) {
        guard growth > 0 else { return }
        let account = accounts[name] ?? Account()
        let owner = caller?.asQuotaOwner ?? account.owner
        try quota?.check(
            growth, adopting: owner == account.owner ? 0 : account.bytes, isNew: isNew,
            mayOverdraw: mayOverdraw, for: owner,
            else: code)
        setOwner(owner, of: name)
    }

    /// Transfers an entity without a quota check, as during replay.
    package mutating func setOwner(_ owner: Principal, of name: String) {
        let account = accounts[name] ?? Account()
        guard owner != account.owner else { return }
        quota?.add(-account.bytes, to: account.owner)
        quota?.add(account.bytes, to: owner)
        accounts[name] = Account(owner: owner, bytes: account.bytes)
    }

    /// Records the size of an entity; 0 removes its account.
    package mutating func charge(_ bytes: Int, for name: String) {
        let account = accounts[name] ?? Account()
        quota?.add(bytes - account.bytes, to: account.owner)
        accounts[name] = bytes == 0 ? nil : Account(owner: account.owner, bytes: bytes)
    }

    /// Releases all charges and stops charging.
    package mutating func close() {
        for account in accounts.values { quota?.add(-account.bytes, to: account.owner) }
        (quota, accounts) = (nil, [:])
    }
}

extension String {
    /// The estimated memory of the string as a collection element.
    package var footprint: Int { utf8.count > 15 ? 64 + utf8.count : 16 }
}
