package import Essentials

/// Limits the CPU time that failed authentication attempts cost a node, and the rate of password guesses.
///
/// Each failure is charged to a time budget, which may be overdrawn by `credit`. While a budget is exhausted,
/// connections queue for it in arrival order; a success costs nothing. X10: a client with a wrong password thus delays
/// others at its address but does not lock them out. An attempt waits *before* it is checked, or the delay would tell
/// an attacker that the guess is wrong.
package struct AuthenticationBudget: Sendable {
    /// The key of a budget.
    private enum BudgetKey: Hashable, Sendable {
        case global
        case host(String)
        case user(Principal, host: String)
    }

    private struct Waiter {
        var key: BudgetKey
        var host: String
        var connection: ObjectIdentifier
        var queuedAt: MonotonicTime
        /// When the connection is due to retry.
        var retryAt: MonotonicTime
    }

    private static let credit = Duration.seconds(10)
    /// The most that one failure takes from a budget.
    private static let maxCharge = Duration.seconds(1)
    private static let maxBuckets = 10_000
    private static let maxWaiters = 256
    private static let maxWaitersOfHost = 64
    private static let maxWait = Duration.seconds(10)
    /// The interval between two waiters, if the first one succeeds.
    private static let waiterSpacing = Duration.milliseconds(10)
    /// A waiter that is this late has closed its connection.
    private static let retryGracePeriod = Duration.milliseconds(250)

    private var buckets: [BudgetKey: TokenBucket] = [:]
    /// In the order of their arrival.
    private var waiters: [Waiter] = []

    package init() {}

    /// Admits a password attempt for a user.
    ///
    /// - Throws: `THROTTLING_QUOTA_EXCEEDED`. With `retryDelayMilliseconds`, the connection is queued and must retry
    ///   after that time; without it, the queue is full or the wait has timed out.
    package mutating func admitPasswordAttempt(
        for user: Principal, by caller: Caller, now: MonotonicTime
    ) throws(Failure) {
        let key = BudgetKey.user(user, host: caller.host)
        try admit(caller, to: key, after: debt(of: key, now: now), now: now)
    }

    /// Admits the costly check of a password or a signature; a host without recent failures never waits.
    ///
    /// - Throws: as `admitPasswordAttempt` does.
    package mutating func admitCheck(of caller: Caller, now: MonotonicTime) throws(Failure) {
        let key = BudgetKey.host(caller.host)
        let hasFailed = buckets[key].map { now - $0.fullAt < Self.credit } ?? false
        let wait = max(debt(of: key, now: now), debt(of: .global, now: now))
        try admit(caller, to: key, after: hasFailed ? wait : .zero - Self.credit, now: now)
    }

    /// Returns the time until the budget is within its credit again; negative while credit is left.
    private func debt(of key: BudgetKey, now: MonotonicTime) -> Duration {
        (buckets[key]?.debt(now: now) ?? .zero) - Self.credit
    }

    private mutating func admit(
        _ caller: Caller, to key: BudgetKey, after debt: Duration, now: MonotonicTime
    ) throws(Failure) {
        waiters.removeAll { now - $0.retryAt > Self.retryGracePeriod }
        let index = waiters.firstIndex { $0.connection == caller.connection && $0.key == key }
        let ahead = waiters[..<(index ?? waiters.count)].count { $0.key == key }
        // An attempt whose failure would cause no debt delays no other. If it queued, steady arrivals would keep the
        // queue full.
        let mayProceed = debt + (ahead == 0 ? .zero : Self.maxCharge) <= .zero
        let delay =
            min(max(debt, .zero), .seconds(1)) + Self.waiterSpacing * ahead + .milliseconds(1)
        var failure = Failure(
            status: .resourceExhausted, code: .throttlingQuotaExceeded,
            "too many authentication attempts from this address have failed; check the password or token, and "
                + "try again in a moment", isUnprocessed: true)
        if let index, !mayProceed, now - waiters[index].queuedAt < Self.maxWait {
            waiters[index].retryAt = now + delay
        } else if let index {
            waiters.remove(at: index)
            if mayProceed { return }
            throw failure
        } else {
            if mayProceed { return }
            let host = caller.host
            guard waiters.count < Self.maxWaiters,
                waiters.count(where: { $0.host == host }) < Self.maxWaitersOfHost
            else { throw failure }
            waiters.append(
                Waiter(
                    key: key, host: host, connection: caller.connection, queuedAt: now,
                    retryAt: now + delay))
        }
        failure.retryDelayMilliseconds = Int16(clamping: delay.milliseconds)
        throw failure
    }

    /// Charges a failed check that took `time`; such checks may use 10 % of a core, and 2 % per host.
    package mutating func chargeFailedCheck(
        after time: Duration, host: String, now: MonotonicTime
    ) {
        // A longer check was preempted, which is not the client's fault.
        let time = min(time, Self.maxCharge / 50)
        charge(time * 10, to: .global, now: now)
        charge(time * 50, to: .host(host), now: now)
    }

    /// Charges a wrong password; after a burst of twenty, two per second are admitted.
    package mutating func chargeWrongPassword(user: Principal, host: String, now: MonotonicTime) {
        charge(.milliseconds(500), to: .user(user, host: host), now: now)
    }

    private mutating func charge(_ time: Duration, to key: BudgetKey, now: MonotonicTime) {
        if buckets.count >= Self.maxBuckets {
            // Keeps the largest debts, so that a flood of names cannot clear them.
            let kept = buckets.sorted { $0.value.fullAt > $1.value.fullAt }.prefix(
                Self.maxBuckets / 2)
            buckets = Dictionary(uniqueKeysWithValues: kept.map { ($0.key, $0.value) })
        }
        buckets[key, default: TokenBucket()].take(time, now: now)
    }
}
