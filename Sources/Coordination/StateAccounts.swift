package import Essentials

/// Who owns each group or transactional id of one coordinator, and what it is charged to a `StateQuota` (X5).
///
/// An entity belongs to the principal that last made it grow. So a client is never refused for another principal's limit,
/// and state whose owner is not stored, which is `User:ANONYMOUS`'s, passes to those who use it.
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

    /// How much of its limit the entity's owner uses; 1 is all of it.
    package func fill(of name: String) -> Double { fill(for: owner(of: name)) }
    package func fill(for principal: Principal) -> Double { quota?.fill(for: principal) ?? 0 }

    /// Lets an entity grow, which makes it the caller's.
    ///
    /// `charge` must follow in the same step.
    ///
    /// - Parameter caller: `nil` if the coordinator acts by itself, for the owner.
    /// - Throws: a failure with `code` if the growth does not fit.
    package mutating func admit(
        _ growth: Int, to name: String, by caller: Principal?, isNew: Bool = false,
        mayOverdraw: Bool = false, else code: ErrorCode
    ) throws(Failure) {
        guard growth > 0 else { return }
        let account = accounts[name] ?? Account()
        let owner = caller?.asOwner ?? account.owner
        try quota?.check(
            growth, adopting: owner == account.owner ? 0 : account.bytes, isNew: isNew,
            mayOverdraw: mayOverdraw, for: owner,
            else: code)
        setOwner(owner, of: name)
    }

    /// Gives an entity to a principal without a check, as when its records are replayed.
    package mutating func setOwner(_ owner: Principal, of name: String) {
        let account = accounts[name] ?? Account()
        guard owner != account.owner else { return }
        quota?.add(-account.bytes, to: account.owner)
        quota?.add(account.bytes, to: owner)
        accounts[name] = Account(owner: owner, bytes: account.bytes)
    }

    /// Records the size of an entity; with 0 it is forgotten.
    package mutating func charge(_ bytes: Int, for name: String) {
        let account = accounts[name] ?? Account()
        quota?.add(bytes - account.bytes, to: account.owner)
        accounts[name] = bytes == 0 ? nil : Account(owner: account.owner, bytes: bytes)
    }

    /// Frees everything, and charges nothing from now on.
    package mutating func close() {
        for account in accounts.values { quota?.add(-account.bytes, to: account.owner) }
        (quota, accounts) = (nil, [:])
    }
}

extension String {
    /// About the memory that the string takes as an element of a collection.
    package var footprint: Int { utf8.count > 15 ? 64 + utf8.count : 16 }
}
