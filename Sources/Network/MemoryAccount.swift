import Essentials
import Synchronization

/// One connection's usage of the `MemoryBudget`.
///
/// Until `authenticate` is called, everything counts against the pool `unauthenticated`. Closing the account releases
/// all its memory. Later calls do nothing: that race is expected, since any thread may evict.
///
/// `@unchecked Sendable`: the variables are guarded by the budget's lock.
package final class MemoryAccount: @unchecked Sendable {
    /// The account's usage of one pool.
    struct Holding {
        var bytes = 0
        /// When the account last made progress with this memory.
        var progressTime = MonotonicTime.zero
        /// Bytes that were received or released since then.
        var bytesSinceProgress = 0
        /// Bytes that move to this pool when the client authenticates.
        var deferredBytes = 0
    }

    /// A request that waits for memory.
    enum Admission {
        case none
        case waiting(bytes: Int, ticket: Int, onAvailable: @Sendable () -> Void)
        /// The bytes are charged; the connection has yet to call `admit` again.
        case granted
    }

    package let budget: MemoryBudget
    let id: ObjectIdentifier?
    let host: String
    /// A sequence number in order of opening.
    var sequenceNumber = 0
    /// `nil` if the account is never evicted.
    var evict: (@Sendable () -> Void)?
    var isAuthenticated: Bool
    var isClosed = false
    var admission = Admission.none
    /// The request bytes that bypassed the queue through the express lane.
    var expressBytes = 0
    /// Whether this connection abandoned a request, or another from its address did shortly before it was opened.
    var isSuspect = false
    private var holdings = MemoryPool.allCases.map { _ in Holding() }
    private let pendingWrites = Atomic(0)

    init(
        in budget: MemoryBudget, id: ObjectIdentifier?, host: String,
        evict: (@Sendable () -> Void)?
    ) {
        self.budget = budget
        self.id = id
        self.host = host
        self.evict = evict
        isAuthenticated = evict == nil
    }

    subscript(pool: MemoryPool) -> Holding {
        get { holdings[pool.rawValue] }
        set { holdings[pool.rawValue] = newValue }
    }

    var hasPendingWrites: Bool { pendingWrites.load(ordering: .relaxed) > 0 }

    /// Whether the connection should read no more than it needs, because its requests may have to wait.
    package var isUnderPressure: Bool {
        budget.update { !isAuthenticated || $0.isUnderPressure }
    }

    /// Charges a new connection to the pool `unauthenticated`, or closes it if the pool is full.
    func accept(bytes: Int) { budget.update { $0.accept(self, bytes: bytes) } }

    /// Records that a large request was admitted and never arrived.
    package func recordAbandonedRequest() { budget.update { $0.markSuspect(self) } }

    /// Moves the connection's memory from the pool `unauthenticated` to the regular pools.
    package func authenticate() { budget.update { $0.authenticate(self) } }

    /// Exempts the connection from eviction (X2: an authenticated node is never evicted).
    package func exemptFromEviction() { budget.update { $0.exemptFromEviction(self) } }

    /// Reserves memory for a request that has yet to arrive, if it is available now.
    ///
    /// X1: an admitted request never waits for memory again, so partial requests cannot deadlock.
    package func admit(_ bytes: Int, to pool: MemoryPool = .requests) -> Bool {
        budget.update { $0.admit(bytes, to: pool, for: self, onAvailable: nil) }
    }

    /// Reserves memory for a request that has yet to arrive, or queues for it.
    ///
    /// After `false`, call again with the same size once `onAvailable` is called (on any thread), and about once a
    /// second. The request keeps its position in the queue.
    package func admit(_ bytes: Int, orQueue onAvailable: @escaping @Sendable () -> Void) -> Bool {
        budget.update { $0.admit(bytes, to: .requests, for: self, onAvailable: onAvailable) }
    }

    /// Charges more memory to an admitted request; returns `false` if the request must be rejected.
    package func charge(_ bytes: Int, to pool: MemoryPool = .requests) -> Bool {
        budget.update { $0.chargeDecoded(bytes, to: pool, for: self) }
    }

    /// Takes memory only if it fits below the pool's limit.
    package func reserve(_ bytes: Int, in pool: MemoryPool) -> Bool {
        budget.update { ledger in
            guard ledger[pool].used + bytes <= ledger.limits[pool] else { return false }
            ledger.change(by: bytes, in: pool, for: self)
            return true
        }
    }

    /// Counts memory that cannot be refused, which may evict connections, this one included.
    package func take(_ bytes: Int, from pool: MemoryPool = .requests) {
        guard bytes != 0 else { return }
        budget.update { $0.change(by: bytes, in: pool, for: self) }
    }

    package func release(_ bytes: Int, to pool: MemoryPool = .requests) { take(-bytes, from: pool) }

    /// Records that more of an admitted request has arrived, so that the connection does not count as stalled.
    package func received(_ bytes: Int, in pool: MemoryPool = .requests) {
        budget.update { $0.recordProgress(bytes, in: pool, for: self) }
    }

    /// Records that the socket has accepted more response bytes.
    func sent(_ bytes: Int) {
        budget.update { $0.recordProgress(bytes, in: .responses, for: self) }
    }

    /// Records that a produce request waits for disks or replicas, which does not count as a client stall.
    package func beginWrite() { pendingWrites.add(1, ordering: .relaxed) }

    package func endWrite() { pendingWrites.subtract(1, ordering: .relaxed) }

    package func close() { budget.update { $0.close(self) } }
}
