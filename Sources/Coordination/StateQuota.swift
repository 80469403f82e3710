package import Essentials
import Synchronization

/// A broker's memory limit for one kind of client-created state, in total and per principal (X5).
///
/// Thread-safe and shared by all coordinators or replicas of a broker. They call `check` before their state grows, and
/// `add` even above the limit, so that stored state always loads. Sizes are estimates of resident memory.
package final class StateQuota: Sendable {
    package struct Limit: Equatable, Sendable {
        package var bytes: Int
        /// How much of `bytes` one principal may use.
        package var percentPerPrincipal: Int
        /// Whether the per-principal limit applies to `User:ANONYMOUS`, which is every client when security is off.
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
        /// The sum of `countedBytes(of:)`.
        var totalCountedBytes = 0

        /// Returns the bytes of a principal that count against the broker's limit.
        ///
        /// X5: a failover can push a principal over its own limit, and that must not block others. `User:ANONYMOUS`
        /// counts in full, because it inherits all state without a stored owner.
        func countedBytes(of principal: Principal) -> Int {
            let bytes = byPrincipal[principal] ?? 0
            return principal == .anonymous ? bytes : min(bytes, limit.bytes(of: principal))
        }
    }

    /// The name of the setting that holds the limit.
    package let setting: String
    /// A plural noun for the state, such as "groups".
    package let subject: String
    private let reservesHeadroom: Bool
    private let onRejection: @Sendable (Failure) -> Void
    // A lock, because coordinators and replicas live on different event loops.
    private let usage: Mutex<Usage>

    /// - Parameter reservesHeadroom: rejects new entities at two thirds of the limit. The rest is reserved for existing
    ///   entities and for the state taken over when one of three brokers fails.
    package init(
        _ subject: String, setting: String, limit: Limit, reservesHeadroom: Bool = false,
        onRejection: @escaping @Sendable (Failure) -> Void = { _ in }
    ) {
        self.subject = subject
        self.setting = setting
        self.reservesHeadroom = reservesHeadroom
        self.onRejection = onRejection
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
            usage.totalCountedBytes = usage.byPrincipal.keys.map(usage.countedBytes(of:)).reduce(
                0, +)
        }
    }

    /// Charges a principal; a negative amount releases bytes.
    package func add(_ bytes: Int, to principal: Principal) {
        guard bytes != 0 else { return }
        usage.withLock { usage in
            let (before, sum) = (
                usage.countedBytes(of: principal), usage.byPrincipal[principal] ?? 0
            )
            usage.byPrincipal[principal] = sum + bytes == 0 ? nil : sum + bytes
            usage.totalCountedBytes += usage.countedBytes(of: principal) - before
        }
    }

    /// Rejects growth that exceeds the quota.
    ///
    /// - Parameters:
    ///   - adopted: bytes transferred from another principal to this one.
    ///   - isNew: whether the growth creates an entity.
    ///   - mayOverdraw: doubles the limit, for growth whose rejection would break already admitted clients.
    /// - Throws: a failure with `code` that names the setting.
    package func check(
        _ growth: Int, adopting adopted: Int = 0, isNew: Bool = false, mayOverdraw: Bool = false,
        for principal: Principal, else code: ErrorCode
    ) throws(Failure) {
        let (limit, own, all) = snapshot(of: principal)
        let (ownLimit, allLimit) = (limit.bytes(of: principal), limit.bytes)
        let factor = mayOverdraw ? 2 : 1
        let reason: String
        if all + growth > factor * rejectionThreshold(allLimit, isNew: isNew) {
            reason = describe(all, of: nil, limit: allLimit)
        } else if own + adopted + growth > factor * rejectionThreshold(ownLimit, isNew: isNew) {
            reason = describe(own, of: principal, limit: ownLimit)
        } else {
            return
        }
        let failure = Failure(
            status: .resourceExhausted, code: code,
            "\(principal) can't add \(adopted + growth) bytes: \(reason)")
        onRejection(failure)
        throw failure
    }

    /// Returns the used fraction of the principal's limit or of the broker's, whichever is larger.
    package func utilization(for principal: Principal) -> Double {
        let (limit, own, all) = snapshot(of: principal)
        return max(
            Double(own) / Double(max(1, limit.bytes(of: principal))),
            Double(all) / Double(max(1, limit.bytes)))
    }

    /// A finding for `millrace cluster health` once usage reaches 90% of the rejection threshold.
    package var problem: String? {
        let usage = usage.withLock { $0 }
        let isNear = { (used: Int, limit: Int) in
            used >= self.rejectionThreshold(limit, isNew: true) / 10 * 9
        }
        if isNear(usage.totalCountedBytes, usage.limit.bytes) {
            return describe(usage.totalCountedBytes, of: nil, limit: usage.limit.bytes)
        }
        return usage.byPrincipal.filter { isNear($1, usage.limit.bytes(of: $0)) }
            .max { ($0.value, $0.key.name) < ($1.value, $1.key.name) }
            .map { describe($1, of: $0, limit: usage.limit.bytes(of: $0)) }
    }

    private func snapshot(of principal: Principal) -> (Limit, own: Int, all: Int) {
        usage.withLock { ($0.limit, $0.byPrincipal[principal] ?? 0, $0.totalCountedBytes) }
    }

    private func rejectionThreshold(_ limit: Int, isNew: Bool) -> Int {
        isNew && reservesHeadroom ? limit / 3 * 2 : limit
    }

    private func describe(_ used: Int, of principal: Principal?, limit: Int) -> String {
        let owner = principal.map { " of \($0)" } ?? ""
        let reserve =
            reservesHeadroom
            ? ", and new ones are rejected at \(rejectionThreshold(limit, isNew: true))" : ""
        let settings = principal == nil ? setting : "\(setting) or max.percent.per.principal"
        return "the \(subject)\(owner) use \(used) of \(limit) bytes at this broker\(reserve); "
            + "reduce their number, or raise \(settings)"
    }
}

extension Principal {
    /// The principal with its name truncated, because an owner is repeated in every record.
    package var asQuotaOwner: Principal {
        guard name.utf8.count > 200 else { return self }
        return Principal(name: String(String.UnicodeScalarView(name.unicodeScalars.prefix(200))))
    }
}
