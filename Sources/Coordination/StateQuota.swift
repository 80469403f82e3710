package import Essentials
internal import Synchronization

/// A broker's limit on the memory for one kind of state that clients create, and each principal's part of it (X5).
///
/// All coordinators or replicas of a broker share one, from any thread. They `check` before their state grows, and `add`
/// whatever they hold, also above the limit: stored state always loads. Sizes are estimates of resident memory.
package final class StateQuota: Sendable {
    package struct Limit: Equatable, Sendable {
        package var bytes: Int
        /// How much of `bytes` one principal may use.
        package var percentPerPrincipal: Int
        /// Whether that also holds for `User:ANONYMOUS`, which without security is every client.
        package var restrictsAnonymous: Bool

        package init(bytes: Int, percentPerPrincipal: Int = 100, restrictsAnonymous: Bool = false) {
            self.bytes = bytes
            self.percentPerPrincipal = percentPerPrincipal
            self.restrictsAnonymous = restrictsAnonymous
        }

        fileprivate func bytes(of principal: Principal) -> Int {
            principal == .anonymous && !restrictsAnonymous
                ? bytes : bytes * percentPerPrincipal / 100
        }
    }

    private struct Usage {
        var limit: Limit
        var byPrincipal: [Principal: Int] = [:]
        /// The sum of `counted(of:)`.
        var counted = 0

        /// What a principal's state counts against the broker's limit.
        ///
        /// A failover can take a principal beyond its part, and that must not block the others. `User:ANONYMOUS` counts in
        /// full, because it inherits all state whose owner is not stored.
        func counted(of principal: Principal) -> Int {
            let bytes = byPrincipal[principal] ?? 0
            return principal == .anonymous ? bytes : min(bytes, limit.bytes(of: principal))
        }
    }

    /// The name of the setting that holds the limit.
    package let setting: String
    /// What the state is, in the plural: "groups".
    package let subject: String
    private let keepsReserve: Bool
    private let onRefusal: @Sendable (Failure) -> Void
    // A lock, because coordinators and replicas live on different event loops.
    private let usage: Mutex<Usage>

    /// - Parameter keepsReserve: new entities are refused at two thirds of the limit. The rest is for those that exist,
    ///   and holds what a broker takes over when one of three fails.
    package init(
        _ subject: String, setting: String, limit: Limit, keepsReserve: Bool = false,
        onRefusal: @escaping @Sendable (Failure) -> Void = { _ in }
    ) {
        self.subject = subject
        self.setting = setting
        self.keepsReserve = keepsReserve
        self.onRefusal = onRefusal
        usage = Mutex(Usage(limit: limit))
    }

    package var limit: Limit { usage.withLock { $0.limit } }
    package var usedBytes: Int { usage.withLock { $0.byPrincipal.values.reduce(0, +) } }
    package func usedBytes(of principal: Principal) -> Int {
        usage.withLock { $0.byPrincipal[principal] ?? 0 }
    }

    package func update(_ limit: Limit) {
        usage.withLock { usage in
            guard usage.limit != limit else { return }
            usage.limit = limit
            usage.counted = usage.byPrincipal.keys.map(usage.counted(of:)).reduce(0, +)
        }
    }

    /// Charges a principal; negative bytes are freed.
    package func add(_ bytes: Int, to principal: Principal) {
        guard bytes != 0 else { return }
        usage.withLock { usage in
            let (before, sum) = (usage.counted(of: principal), usage.byPrincipal[principal] ?? 0)
            usage.byPrincipal[principal] = sum + bytes == 0 ? nil : sum + bytes
            usage.counted += usage.counted(of: principal) - before
        }
    }

    /// Refuses growth that does not fit.
    ///
    /// - Parameters:
    ///   - adopted: bytes that pass from another principal to this one.
    ///   - isNew: the growth creates an entity.
    ///   - mayOverdraw: a refusal would harm clients that were admitted before, so it comes only at twice the limit.
    /// - Throws: a failure with `code`, which names the setting.
    package func check(
        _ growth: Int, adopting adopted: Int = 0, isNew: Bool = false, mayOverdraw: Bool = false,
        for principal: Principal, else code: ErrorCode
    ) throws(Failure) {
        let (limit, own, all) = snapshot(of: principal)
        let (ownLimit, allLimit) = (limit.bytes(of: principal), limit.bytes)
        let factor = mayOverdraw ? 2 : 1
        let reason: String
        if all + growth > factor * usable(allLimit, isNew: isNew) {
            reason = describe(all, of: nil, limit: allLimit)
        } else if own + adopted + growth > factor * usable(ownLimit, isNew: isNew) {
            reason = describe(own, of: principal, limit: ownLimit)
        } else {
            return
        }
        let failure = Failure(
            status: .resourceExhausted, code: code,
            "\(principal) can't add \(adopted + growth) bytes: \(reason)")
        onRefusal(failure)
        throw failure
    }

    /// The fraction that is used of the principal's part or of the broker's limit, whichever is larger.
    package func fill(for principal: Principal) -> Double {
        let (limit, own, all) = snapshot(of: principal)
        return max(
            Double(own) / Double(max(1, limit.bytes(of: principal))),
            Double(all) / Double(max(1, limit.bytes)))
    }

    /// A finding for `millrace cluster health`, from nine tenths of the usage at which refusals begin.
    package var problem: String? {
        let usage = usage.withLock { $0 }
        let isNear = { (used: Int, limit: Int) in used >= self.usable(limit, isNew: true) / 10 * 9 }
        if isNear(usage.counted, usage.limit.bytes) {
            return describe(usage.counted, of: nil, limit: usage.limit.bytes)
        }
        return usage.byPrincipal.filter { isNear($1, usage.limit.bytes(of: $0)) }
            .max { ($0.value, $0.key.name) < ($1.value, $1.key.name) }
            .map { describe($1, of: $0, limit: usage.limit.bytes(of: $0)) }
    }

    private func snapshot(of principal: Principal) -> (Limit, own: Int, all: Int) {
        usage.withLock { ($0.limit, $0.byPrincipal[principal] ?? 0, $0.counted) }
    }

    private func usable(_ limit: Int, isNew: Bool) -> Int {
        isNew && keepsReserve ? limit / 3 * 2 : limit
    }

    private func describe(_ used: Int, of principal: Principal?, limit: Int) -> String {
        let owner = principal.map { " of \($0)" } ?? ""
        let reserve =
            keepsReserve ? ", and new ones are refused at \(usable(limit, isNew: true))" : ""
        let settings = principal == nil ? setting : "\(setting) or max.percent.per.principal"
        return "the \(subject)\(owner) use \(used) of \(limit) bytes at this broker\(reserve); "
            + "have clients keep fewer, or raise \(settings)"
    }
}

extension Principal {
    /// The principal as an owner of state, whose name is repeated in records and so is cut off.
    package var asOwner: Principal {
        guard name.utf8.count > 200 else { return self }
        return Principal(name: String(String.UnicodeScalarView(name.unicodeScalars.prefix(200))))
    }
}
