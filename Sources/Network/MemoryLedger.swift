import Essentials
import Logging
import NIOCore

/// The state of a `MemoryBudget` and its decisions; used under the budget's lock only.
struct MemoryLedger {
    struct PoolState {
        var used = 0
        /// The number of accounts with memory in the pool.
        var holders = 0
        var exhaustedSince: MonotonicTime?
        var nextStallCheck = MonotonicTime.zero
        var evictions = 0
        var refusals = 0
    }

    /// The request memory that a connection may always hold.
    private static let minFairShareBytes = 16 << 10
    /// The minimum transfer that counts as progress, unless the connection holds less.
    private static let progressBytes = 64 << 10
    /// For how long new connections are suspect after one from their address has abandoned a request.
    private static let suspicionTime = Duration.seconds(60)
    private static let maxHosts = 4096

    let limits: MemoryLimits
    let logger: Logger?
    var now = MonotonicTime.zero
    /// Callbacks to run after the lock is released.
    ///
    /// They also drop references that may be the last, so that no `deinit` runs under the lock.
    var effects: [@Sendable () -> Void] = []
    /// The accounts by connection.
    var accounts: [ObjectIdentifier: MemoryAccount] = [:]
    /// Reads that wait for the pool `responses`.
    var responseWaiters = CircularBuffer<MemoryBudget.Waiter>()
    var isWaiterCheckScheduled = false
    /// Since when every connection without response memory has been denied some.
    var waitersStarvedSince: MonotonicTime?
    /// The sum of the accounts' `expressBytes`.
    private var expressBytes = 0
    /// When a connection from each address last abandoned a request.
    private var suspectHosts: [String: MonotonicTime] = [:]
    private var nodeHosts: Set<String> = []
    /// Requests that wait for the pool `requests`; an entry is stale once its account has another ticket.
    private var requestWaiters = CircularBuffer<(account: MemoryAccount, ticket: Int)>()
    private var pools = MemoryPool.allCases.map { _ in PoolState() }
    private var lastSequenceNumber = 0
    private var warnings = TokenBucket()

    init(limits: MemoryLimits, logger: Logger?) {
        self.limits = limits
        self.logger = logger
    }

    private(set) subscript(pool: MemoryPool) -> PoolState {
        get { pools[pool.rawValue] }
        set { pools[pool.rawValue] = newValue }
    }

    var isUnderPressure: Bool { !requestWaiters.isEmpty || self[.requests].exhaustedSince != nil }

    // MARK: Accounts

    mutating func open(_ account: MemoryAccount) {
        lastSequenceNumber += 1
        account.sequenceNumber = lastSequenceNumber
        account.isSuspect =
            suspectHosts[account.host].map { now < $0 + Self.suspicionTime } ?? false
        if let id = account.id { accounts[id] = account }
    }

    /// Counts a new connection, or closes it if the pool is full of handshakes that may still finish.
    mutating func accept(_ account: MemoryAccount, bytes: Int) {
        let (pool, limit) = (MemoryPool.unauthenticated, limits.unauthenticated)
        // The rest is for the messages of the handshakes, and for nodes.
        let level = limit - limit / (nodeHosts.contains(account.host) ? 32 : 16) - bytes
        if self[pool].used > level {
            let holders = accounts.values.filter { $0[pool].bytes > 0 }
            let counts = Dictionary(holders.map { ($0.host, 1) }, uniquingKeysWith: +)
            let own = counts[account.host, default: 0] + 1
            let victims = holders.filter {
                isStalled($0, in: pool) || counts[$0.host, default: 0] > own
            }
            for victim in ranked(victims, in: pool) where self[pool].used > level {
                evict(victim, from: pool)
            }
        }
        if self[pool].used <= level {
            count(bytes, in: pool, for: account)
        } else {
            self[pool].refusals += 1
            if let evict = account.evict { effects.append(evict) }
            close(account)
        }
    }

    mutating func markSuspect(_ account: MemoryAccount) {
        account.isSuspect = true
        if suspectHosts.count == Self.maxHosts { suspectHosts = [:] }
        suspectHosts[account.host] = now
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

    mutating func exemptFromEviction(_ account: MemoryAccount) {
        if nodeHosts.count == Self.maxHosts { nodeHosts = [] }
        nodeHosts.insert(account.host)
        if let evict = account.evict.take() { effects.append { _ = evict } }
        authenticate(account)
    }

    mutating func close(_ account: MemoryAccount) {
        guard !account.isClosed else { return }
        if account.expressBytes > 0 { markSuspect(account) }
        let heldResponses = account[.responses].bytes > 0
        for pool in MemoryPool.allCases { count(-account[pool].bytes, in: pool, for: account) }
        account.isClosed = true
        if let id = account.id, accounts[id] === account { accounts[id] = nil }
        if let evict = account.evict.take() { effects.append { _ = evict } }
        leaveQueue(account)
        admitQueued()
        wakeResponseWaiters(allowsOvertaking: heldResponses)
    }

    // MARK: Counting

    /// Charges or releases memory, then evicts connections or wakes waiters as needed.
    mutating func change(by bytes: Int, in pool: MemoryPool, for account: MemoryAccount) {
        let counted = count(bytes, in: pool, for: account)
        if bytes > 0 {
            enforceLimit(of: counted)
        } else if counted == .requests {
            admitQueued()
        } else if counted == .responses {
            wakeResponseWaiters(allowsOvertaking: account[.responses].bytes == 0)
        }
    }

    /// Returns the pool against which the bytes count.
    @discardableResult
    mutating func count(_ bytes: Int, in requestedPool: MemoryPool, for account: MemoryAccount)
        -> MemoryPool
    {
        // X1: an unauthenticated connection takes nothing from the other pools; every charge passes this line.
        let pool = account.isAuthenticated ? requestedPool : .unauthenticated
        guard !account.isClosed, bytes != 0 else { return pool }
        if pool != requestedPool { account[requestedPool].deferredBytes += bytes }
        var (state, holding) = (self[pool], account[pool])
        if holding.bytes == 0 {
            state.holders += 1
            (holding.progressTime, holding.bytesSinceProgress) = (now, 0)
        }
        holding.bytes += bytes
        state.used += bytes
        if holding.bytes == 0 { state.holders -= 1 }
        // Usage hovers just below the level at which clients wait.
        let isExhausted = state.used > limits.backPressureLevel(of: pool) / 8 * 7
        state.exhaustedSince = isExhausted ? state.exhaustedSince ?? now : nil
        (self[pool], account[pool]) = (state, holding)
        if bytes < 0 { recordProgress(-bytes, in: pool, for: account) }
        if pool == .requests, bytes < 0, account.expressBytes > 0 {
            // Completing a small request frees nothing in the express lane.
            let freed = -bytes > Self.minFairShareBytes ? -bytes : 0
            let left = min(max(0, account.expressBytes - freed), holding.bytes)
            expressBytes -= account.expressBytes - left
            account.expressBytes = left
        }
        return pool
    }

    func recordProgress(_ bytes: Int, in pool: MemoryPool, for account: MemoryAccount) {
        // The only progress that an unauthenticated client can make is to authenticate.
        guard pool != .unauthenticated else { return }
        var holding = account[pool]
        holding.bytesSinceProgress += bytes
        // Announcing a request costs nothing, so a client must transfer a fraction of what it holds.
        let part = pool == .responses ? 0 : holding.bytes / MemoryBudget.minProgressDivisor
        if holding.bytesSinceProgress >= min(holding.bytes, max(Self.progressBytes, part)) {
            (holding.progressTime, holding.bytesSinceProgress) = (now, 0)
        }
        account[pool] = holding
    }

    // MARK: Admission

    mutating func admit(
        _ bytes: Int, to pool: MemoryPool, for account: MemoryAccount,
        onAvailable: (@Sendable () -> Void)?
    ) -> Bool {
        guard !account.isClosed else { return false }
        if case .granted = account.admission {
            account.admission = .none
            return true
        }
        // A request that cannot queue is rejected at a higher level than others wait at, but does not overtake them.
        let level = onAvailable == nil ? limits[pool] / 4 * 3 : limits[pool] / 2
        let fits =
            (requestWaiters.isEmpty || pool != .requests)
            && hasFreeSpace(for: bytes, in: pool, below: level)
        // The fair shares of all holders add up to a quarter of the pool.
        let share = max(Self.minFairShareBytes, limits[pool] / 4 / (self[pool].holders + 1))
        let isDue =
            fits || account[pool].bytes + bytes <= share || !account.isAuthenticated
            || isExempt(account, in: pool)
        if isDue || pool == .requests && fitsExpressLane(bytes, for: account) {
            if charge(bytes, to: pool, for: account) {
                if !isDue {
                    account.expressBytes += bytes
                    expressBytes += bytes
                }
                if case .granted = account.admission {
                    // The evictions for this charge admitted the same request from the queue, so it was counted twice.
                    count(-bytes, in: pool, for: account)
                }
                leaveQueue(account)
                admitQueued()
                return true
            }
        } else if evictStalled(in: pool) {
            return admit(bytes, to: pool, for: account, onAvailable: onAvailable)
        } else if onAvailable == nil {
            self[pool].refusals += 1
        }
        if let onAvailable, !account.isClosed, case .none = account.admission {
            lastSequenceNumber += 1
            account.admission = .waiting(
                bytes: bytes, ticket: lastSequenceNumber, onAvailable: onAvailable)
            requestWaiters.append((account, lastSequenceNumber))
        }
        return false
    }

    /// Returns whether an ordinary-sized request may bypass the queue, using an eighth of the pool reserved for that.
    ///
    /// Suspect connections get half of that, so a client that only announces requests cannot fill it by reconnecting.
    private func fitsExpressLane(_ bytes: Int, for account: MemoryAccount) -> Bool {
        account[.requests].bytes + bytes <= min(2 << 20, limits.requests / 32)
            && expressBytes + bytes <= limits.requests / (account.isSuspect ? 16 : 8)
            && self[.requests].used + bytes <= limits.requests
    }

    /// Charges for decoding, which precedes authorization and so may take only half of `requests`.
    mutating func chargeDecoded(_ bytes: Int, to pool: MemoryPool, for account: MemoryAccount)
        -> Bool
    {
        guard pool != .requests || account[pool].bytes + bytes <= limits.requests / 2 else {
            self[pool].refusals += 1
            return false
        }
        return charge(bytes, to: pool, for: account)
    }

    private mutating func charge(_ bytes: Int, to pool: MemoryPool, for account: MemoryAccount)
        -> Bool
    {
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

    /// X2: clients cannot starve nodes, so an authenticated node's replication and quorum requests are never rejected.
    private func isExempt(_ account: MemoryAccount, in pool: MemoryPool) -> Bool {
        pool == .nodes && account.evict == nil
    }

    /// Stalled connections keep at most a quarter of the pool, so every request up to `largestRequest` is eventually
    /// admitted.
    private func hasFreeSpace(for bytes: Int, in pool: MemoryPool, below level: Int) -> Bool {
        let (used, limit) = (self[pool].used, limits[pool])
        return used + bytes <= level || used <= limit / 4 && used + bytes <= limit
    }

    private mutating func leaveQueue(_ account: MemoryAccount) {
        if case .waiting(_, _, let onAvailable) = account.admission {
            effects.append { _ = onAvailable }
        }
        account.admission = .none
    }

    private mutating func admitQueued() {
        while let (account, ticket) = requestWaiters.first {
            if case .waiting(let bytes, ticket, let onAvailable) = account.admission {
                guard hasFreeSpace(for: bytes, in: .requests, below: limits.requests / 2) else {
                    return
                }
                count(bytes, in: .requests, for: account)
                // Time in the queue does not count as a client stall.
                account[.requests].progressTime = now
                account.admission = .granted
                effects.append(onAvailable)
            }
            requestWaiters.removeFirst()
        }
    }

    /// Charges a response if it fits below the limit, evicting only stalled connections.
    mutating func reserve(response bytes: Int, for account: MemoryAccount) -> Bool {
        let limit = limits[.responses]
        if self[.responses].used + bytes > limit { _ = evictStalled(in: .responses) }
        guard !account.isClosed, self[.responses].used + bytes <= limit || account.evict == nil
        else {
            self[.responses].refusals += 1
            return false
        }
        count(bytes, in: .responses, for: account)
        return true
    }

    // MARK: Eviction

    /// Evicts connections until the pool is below its limit (X1: no pool stays above its limit).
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
        // Free more than needed, so that not every new byte sorts all connections.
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
        let evictions = self[pool].evictions
        var stalled = accounts.values.filter { isStalled($0, in: pool) && !$0.hasPendingWrites }
        for account in stalled
        where pool == .requests && account.expressBytes > Self.minFairShareBytes {
            if isStalled(account, in: pool) { evict(account, from: pool) }
        }
        stalled.removeAll { !isStalled($0, in: pool) }
        var excess = stalled.reduce(0) { $0 + $1[pool].bytes } - limits[pool] / 4
        guard excess > 0 else { return self[pool].evictions > evictions }
        // An eviction may admit a queued request, whose connection is then no longer stalled.
        let sizes = ranked(stalled, in: pool).map { ($0, $0[pool].bytes) }
        for (account, bytes) in sizes where excess > 0 {
            excess -= bytes
            if isStalled(account, in: pool) { evict(account, from: pool) }
        }
        return self[pool].evictions > evictions
    }

    func isStalled(_ account: MemoryAccount, in pool: MemoryPool) -> Bool {
        account[pool].bytes > 0 && account.evict != nil
            && now >= account[pool].progressTime + MemoryBudget.stallTime
    }

    /// Sorts accounts into eviction order: by size, weighted by the time without progress.
    func ranked(_ holders: [MemoryAccount], in pool: MemoryPool) -> [MemoryAccount] {
        // An address that floods the port loses its own connections first.
        let counts =
            pool == .unauthenticated
            ? Dictionary(holders.map { ($0.host, 1.0) }, uniquingKeysWith: +) : [:]
        let scores = holders.map { account in
            let seconds = (now - account[pool].progressTime) / .seconds(1)
            // The weight of an authenticated client is bounded, because its streams may be idle for days.
            let weight = counts[account.host].map { $0 * (0.05 + seconds) } ?? 1 + min(seconds, 7)
            // Clients that read their responses are evicted last.
            let factor: Double = pool == .responses && isStalled(account, in: pool) ? 1e9 : 1
            return (account: account, score: Double(account[pool].bytes) * weight * factor)
        }
        return scores.sorted {
            ($0.score, $1.account.sequenceNumber) > ($1.score, $0.account.sequenceNumber)
        }
        .map(\.account)
    }

    mutating func evict(_ account: MemoryAccount, from pool: MemoryPool) {
        guard let evict = account.evict else { return }
        effects.append(evict)
        self[pool].evictions += 1
        if warnings.admit(oncePer: .seconds(10), now: now) {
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
