internal import Essentials
internal import Logging
internal import NIOCore

/// The state of a `MemoryBudget` and its decisions; used under the budget's lock only.
struct MemoryLedger {
    struct PoolState {
        var used = 0
        /// The number of accounts that hold some of it.
        var holders = 0
        var exhaustedSince: MonotonicTime?
        var nextStallCheck = MonotonicTime.zero
        var evictions = 0
        var refusals = 0
    }

    /// A connection may always hold this much of its requests.
    private static let leastShare = 16 << 10
    /// A connection is stalled if it has moved neither all that it holds nor `progressBytes` in this time.
    private static let stallTime = Duration.seconds(3)
    private static let progressBytes = 256 << 10

    let limits: MemoryLimits
    let logger: Logger?
    var now = MonotonicTime.zero
    /// What has to run once the lock is released. References that may be the last to their object end here, too.
    var effects: [@Sendable () -> Void] = []
    /// By connection.
    var accounts: [ObjectIdentifier: MemoryAccount] = [:]
    /// Reads that wait for the pool `responses`.
    var readers = CircularBuffer<MemoryBudget.Waiter>()
    /// Requests that wait for the pool `requests`; an entry is void once its account has another ticket.
    private var queue = CircularBuffer<(account: MemoryAccount, ticket: Int)>()
    private var pools = MemoryPool.allCases.map { _ in PoolState() }
    private var lastNumber = 0
    private var nextWarning = MonotonicTime.zero

    init(limits: MemoryLimits, logger: Logger?) {
        self.limits = limits
        self.logger = logger
    }

    private(set) subscript(pool: MemoryPool) -> PoolState {
        get { pools[pool.rawValue] }
        set { pools[pool.rawValue] = newValue }
    }

    var isUnderPressure: Bool { !queue.isEmpty || self[.requests].exhaustedSince != nil }

    // MARK: Accounts

    mutating func open(_ account: MemoryAccount) {
        lastNumber += 1
        account.number = lastNumber
        if let id = account.id { accounts[id] = account }
    }

    mutating func authenticate(_ account: MemoryAccount) {
        guard !account.isAuthenticated else { return }
        count(-account[.unauthenticated].bytes, in: .unauthenticated, for: account)
        account.isAuthenticated = true
        for pool in MemoryPool.allCases where pool != .unauthenticated {
            let bytes = account[pool].deferredBytes
            if bytes > 0 { change(by: bytes, in: pool, for: account) }
        }
    }

    mutating func protect(_ account: MemoryAccount) {
        if let evict = account.evict.take() { effects.append { _ = evict } }
        authenticate(account)
    }

    mutating func close(_ account: MemoryAccount) {
        guard !account.isClosed else { return }
        for pool in MemoryPool.allCases { count(-account[pool].bytes, in: pool, for: account) }
        account.isClosed = true
        if let id = account.id, accounts[id] === account { accounts[id] = nil }
        if let evict = account.evict.take() { effects.append { _ = evict } }
        leaveQueue(account)
        admitQueued()
        wakeReaders(isOwnerFree: false)
    }

    // MARK: Counting

    /// Takes or releases memory, and evicts or wakes whoever that concerns.
    mutating func change(by bytes: Int, in pool: MemoryPool, for account: MemoryAccount) {
        let counted = count(bytes, in: pool, for: account)
        if bytes > 0 {
            enforceLimit(of: counted)
        } else if counted == .requests {
            admitQueued()
        } else if counted == .responses {
            wakeReaders(isOwnerFree: account[.responses].bytes == 0)
        }
    }

    /// Returns the pool against which the bytes count.
    @discardableResult
    mutating func count(_ bytes: Int, in wanted: MemoryPool, for account: MemoryAccount)
        -> MemoryPool
    {
        let pool = account.isAuthenticated ? wanted : .unauthenticated
        guard !account.isClosed, bytes != 0 else { return pool }
        if pool != wanted { account[wanted].deferredBytes += bytes }
        var (state, holding) = (self[pool], account[pool])
        if holding.bytes == 0 {
            state.holders += 1
            (holding.progressTime, holding.movedBytes) = (now, 0)
        }
        holding.bytes += bytes
        state.used += bytes
        if holding.bytes == 0 { state.holders -= 1 }
        // Usage hovers just below the level at which clients wait.
        let isExhausted = state.used > limits.backPressureLevel(of: pool) / 8 * 7
        state.exhaustedSince = isExhausted ? state.exhaustedSince ?? now : nil
        (self[pool], account[pool]) = (state, holding)
        if bytes < 0 { recordProgress(-bytes, in: pool, for: account) }
        return pool
    }

    func recordProgress(_ bytes: Int, in pool: MemoryPool, for account: MemoryAccount) {
        // The only progress that an unauthenticated client can make is to authenticate.
        guard pool != .unauthenticated else { return }
        var holding = account[pool]
        holding.movedBytes += bytes
        if holding.movedBytes >= min(holding.bytes, Self.progressBytes) {
            (holding.progressTime, holding.movedBytes) = (now, 0)
        }
        account[pool] = holding
    }

    // MARK: Admission

    mutating func admit(
        _ bytes: Int, to pool: MemoryPool, for account: MemoryAccount,
        onRoom: (@Sendable () -> Void)?
    ) -> Bool {
        guard !account.isClosed else { return false }
        if case .granted = account.admission {
            account.admission = .none
            return true
        }
        // A request that cannot queue is refused later than others begin to wait.
        let fits =
            onRoom == nil
            ? hasRoom(for: bytes, in: pool, below: limits[pool] / 4 * 3)
            : queue.isEmpty && hasRoom(for: bytes, in: pool, below: limits[pool] / 2)
        // The fair shares of all holders add up to a quarter of the pool.
        let share = max(Self.leastShare, limits[pool] / 4 / (self[pool].holders + 1))
        if fits || account[pool].bytes + bytes <= share || !account.isAuthenticated
            || isExempt(account, in: pool)
        {
            if charge(bytes, to: pool, for: account) {
                if case .granted = account.admission {
                    // The evictions for this charge have let the same request in from the queue.
                    count(-bytes, in: pool, for: account)
                }
                leaveQueue(account)
                admitQueued()
                return true
            }
        } else if evictStalled(in: pool) {
            return admit(bytes, to: pool, for: account, onRoom: onRoom)
        } else if onRoom == nil {
            self[pool].refusals += 1
        }
        if let onRoom, !account.isClosed, case .none = account.admission {
            lastNumber += 1
            account.admission = .waiting(bytes: bytes, ticket: lastNumber, onRoom: onRoom)
            queue.append((account, lastNumber))
        }
        return false
    }

    mutating func charge(_ bytes: Int, to pool: MemoryPool, for account: MemoryAccount) -> Bool {
        guard account.isAuthenticated else {
            change(by: bytes, in: pool, for: account)
            return !account.isClosed
        }
        count(bytes, in: pool, for: account)
        if isExempt(account, in: pool)
            || account[pool].bytes <= limits[pool] && enforceLimit(of: pool, sparing: account)
        {
            return !account.isClosed
        }
        count(-bytes, in: pool, for: account)
        self[pool].refusals += 1
        return false
    }

    /// X2: what a proven node sends for replication or the quorum is never refused.
    private func isExempt(_ account: MemoryAccount, in pool: MemoryPool) -> Bool {
        pool == .nodes && account.evict == nil
    }

    /// Stalled connections keep at most a quarter of the pool, so every request up to `largestRequest` gets its turn.
    private func hasRoom(for bytes: Int, in pool: MemoryPool, below level: Int) -> Bool {
        let (used, limit) = (self[pool].used, limits[pool])
        return used + bytes <= level || used <= limit / 4 && used + bytes <= limit
    }

    private mutating func leaveQueue(_ account: MemoryAccount) {
        if case .waiting(_, _, let onRoom) = account.admission { effects.append { _ = onRoom } }
        account.admission = .none
    }

    private mutating func admitQueued() {
        while let (account, ticket) = queue.first {
            if case .waiting(let bytes, ticket, let onRoom) = account.admission {
                guard hasRoom(for: bytes, in: .requests, below: limits.requests / 2) else { return }
                count(bytes, in: .requests, for: account)
                // The time in the queue was no stall of the client.
                account[.requests].progressTime = now
                account.admission = .granted
                effects.append(onRoom)
            }
            queue.removeFirst()
        }
    }

    // MARK: Eviction

    /// Evicts connections until the pool is below its limit.
    ///
    /// - Returns: `false` if `spared` would be next, and the pool is still above its limit.
    @discardableResult
    private mutating func enforceLimit(of pool: MemoryPool, sparing spared: MemoryAccount? = nil)
        -> Bool
    {
        let limit = limits[pool]
        guard self[pool].used > limit, !pool.isOptional else { return true }
        let holders = accounts.values.filter {
            $0[pool].bytes > 0 && ($0.evict != nil || $0 === spared)
        }
        // It frees more than is needed, so that not every new byte sorts all connections.
        for account in ranked(holders, in: pool) where self[pool].used > limit - limit / 16 {
            if account === spared { break }
            evict(account, from: pool)
        }
        return self[pool].used <= limit
    }

    /// Evicts stalled connections while they hold more than a quarter of the pool; returns whether there were any.
    private mutating func evictStalled(in pool: MemoryPool) -> Bool {
        guard now >= self[pool].nextStallCheck else { return false }
        self[pool].nextStallCheck = now + .milliseconds(100)
        let (start, evictions) = (now - Self.stallTime, self[pool].evictions)
        let stalled = accounts.values.filter {
            $0[pool].bytes > 0 && $0[pool].progressTime <= start && $0.evict != nil
                && !$0.hasPendingWrites
        }
        var excess = stalled.reduce(0) { $0 + $1[pool].bytes } - limits[pool] / 4
        guard excess > 0 else { return false }
        // An eviction may admit a queued request, whose connection is then stalled no longer.
        let sizes = ranked(stalled, in: pool).map { ($0, $0[pool].bytes) }
        for (account, bytes) in sizes where excess > 0 {
            excess -= bytes
            if account[pool].progressTime <= start { evict(account, from: pool) }
        }
        return self[pool].evictions > evictions
    }

    /// Sorts accounts by the order of their eviction: by size, weighted by the time without progress.
    private func ranked(_ holders: [MemoryAccount], in pool: MemoryPool) -> [MemoryAccount] {
        // An address that floods the port loses its own connections first.
        let counts =
            pool == .unauthenticated
            ? Dictionary(holders.map { ($0.host, 1.0) }, uniquingKeysWith: +) : [:]
        let scores = holders.map { account in
            let seconds = (now - account[pool].progressTime) / .seconds(1)
            // The weight of an authenticated client is bounded, because its streams may be idle for days.
            let weight = counts[account.host].map { $0 * (0.05 + seconds) } ?? 1 + min(seconds, 7)
            return (account: account, score: Double(account[pool].bytes) * weight)
        }
        return scores.sorted { ($0.score, $1.account.number) > ($1.score, $0.account.number) }
            .map(\.account)
    }

    private mutating func evict(_ account: MemoryAccount, from pool: MemoryPool) {
        guard let evict = account.evict else { return }
        effects.append(evict)
        self[pool].evictions += 1
        if now >= nextWarning {
            nextWarning = now + .seconds(10)
            let metadata: Logger.Metadata = [
                "pool": "\(pool.name)", "host": "\(account.host)",
                "bytes": "\(account[pool].bytes)", "setting": "\(pool.setting)",
            ]
            effects.append { [logger] in
                logger?.warning(
                    "closed a connection to free memory; stop that client, or raise the setting",
                    metadata: metadata)
            }
        }
        close(account)
    }
}
