package import Essentials
package import Logging
import Synchronization

/// Bounds all memory that a node holds for its clients (X1).
///
/// The budget is divided into pools, and each connection has a `MemoryAccount` in it. As a pool fills:
/// 1. From half of its limit on, large requests and reads wait. Connections that hold little are still served.
/// 2. While requests or reads wait, connections that hold that memory without making progress are closed.
/// 3. At the limit, the connections that have held the most for the longest time are closed.
///
/// `MemoryLedger` makes these decisions. This type adds the lock, the clock and the log.
package final class MemoryBudget: Sendable {
    /// The state of one pool, for monitoring.
    package struct Usage: Sendable {
        package var bytes: Int
        /// How long the pool has been continuously exhausted.
        package var exhaustedTime: Duration
        /// The connections closed, and the requests rejected, since startup.
        package var evictions: Int
        package var refusals: Int
    }

    /// A connection or a request is stalled if it has made no progress for this long.
    package static let stallTime = Duration.seconds(3)
    /// A request makes progress by transferring its size divided by this, so each arrives within 30 seconds.
    package static let minProgressDivisor = 10

    package let limits: MemoryLimits
    private let clock: @Sendable () -> MonotonicTime
    // A lock, because connections and partitions live on all event loops. Nothing is called while it is held.
    private let ledger: Mutex<MemoryLedger>

    package init(
        _ limits: MemoryLimits = MemoryLimits(), logger: Logger? = nil,
        clock: @escaping @Sendable () -> MonotonicTime = { SystemClock.now }
    ) {
        self.limits = limits
        self.clock = clock
        ledger = Mutex(MemoryLedger(limits: limits, logger: logger))
    }

    /// Opens the account of a new connection, which counts as unauthenticated.
    ///
    /// - Parameter evict: closes the connection; called at most once, on any thread.
    package func openAccount(
        for caller: Caller, evict: @escaping @Sendable () -> Void
    ) -> MemoryAccount {
        let account = MemoryAccount(
            in: self, id: caller.connection, host: caller.host, evict: evict)
        update { $0.open(account) }
        return account
    }

    /// Returns an account for the node's own work, which is never evicted.
    package func makeInternalAccount() -> MemoryAccount {
        MemoryAccount(in: self, id: nil, host: "", evict: nil)
    }

    package func usage(of pool: MemoryPool) -> Usage {
        update { ledger in
            let state = ledger[pool]
            return Usage(
                bytes: state.used,
                exhaustedTime: state.exhaustedSince.map { ledger.now - $0 } ?? .zero,
                evictions: state.evictions, refusals: state.refusals)
        }
    }

    /// Returns the address whose connections hold the most of the pool.
    package func largestHolder(of pool: MemoryPool) -> String? {
        let totals = update { ledger in
            Dictionary(
                ledger.accounts.values.map { ($0.host, $0[pool].bytes) }, uniquingKeysWith: +)
        }
        return totals.filter { !$0.key.isEmpty && $0.value > 0 }
            .max { ($0.value, $0.key) < ($1.value, $1.key) }?.key
    }

    /// Updates the ledger under the lock, then runs the resulting callbacks outside it.
    func update<Result: Sendable>(_ body: (inout MemoryLedger) -> Result) -> Result {
        let now = clock()
        let (result, effects) = ledger.withLock { ledger in
            ledger.now = max(ledger.now, now)
            let result = body(&ledger)
            let effects = ledger.effects
            if !effects.isEmpty { ledger.effects = [] }
            return (result, effects)
        }
        for effect in effects { effect() }
        return result
    }
}
