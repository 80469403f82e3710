package import Essentials

/// The user and client id that quotas apply to.
package struct ClientName: Hashable, Sendable {
    @BytewiseString package private(set) var user: String
    package let id: String

    package init(user: String, id: String) {
        self.user = user
        self.id = id.truncated
    }
}

/// How long a client has to wait, and for which quota.
package struct Throttle: Equatable, Sendable, CustomStringConvertible {
    package var wait: Duration
    package var quota: QuotaKey
    package var perSecond: QuotaLimit

    package var description: String {
        "\(wait.milliseconds) ms for \(quota), which is \(perSecond)"
            + (quota.kind == .requestTime ? "%" : " per second")
    }
}

/// Tracks clients' usage of one broker, and computes their throttle times (KIP-13).
///
/// Each use costs its amount divided by the quota's rate. A client is throttled once it is more than a second ahead.
package struct QuotaLedger: Sendable {
    package struct Totals: Equatable, Sendable {
        package var producedBytes: Int64 = 0
        package var fetchedBytes: Int64 = 0
        package var requests: Int64 = 0
        var lastUse = MonotonicTime.zero
    }

    /// A quota and the clients that share it.
    private struct Account: Hashable {
        var quota: QuotaKey
        var perSecond: QuotaLimit
        var owner: ClientName
    }

    /// Clients choose their own ids, so beyond this limit all new ones are counted as one.
    package static let maxClients = 10_000
    private static let overflowClient = ClientName(user: "(others)", id: "")
    private static let burst = Duration.seconds(1)
    /// As in Kafka, so that an application can create its topics at once.
    private static let mutationBurst = Duration.seconds(11)
    private static let idleExpiry = Duration.seconds(60)

    package private(set) var totals: [ClientName: Totals] = [:]
    private var buckets: [Account: TokenBucket] = [:]
    private var connectionBuckets: [String: TokenBucket] = [:]
    private var cleanupTimer = TokenBucket()

    package init() {}

    /// Counts bytes, requests, partitions, or nanoseconds of request time.
    package mutating func charge(
        _ amount: Int, _ kind: QuotaKind, to client: ClientName, in image: AccessImage,
        now: MonotonicTime
    ) {
        removeIdleClients(now: now)
        let name =
            totals.count < Self.maxClients || totals[client] != nil ? client : Self.overflowClient
        totals[name, default: Totals()].add(Int64(amount), kind, now: now)
        guard let account = account(kind, of: client, in: image) else { return }
        let ratio = Double(amount) / account.perSecond.value
        // One percent is 10 ms per second. The cap keeps a pause of the process from being charged to a client.
        let seconds = kind == .requestTime ? min(ratio / 1e7, 1) : min(ratio, 86_400)
        buckets[account, default: TokenBucket()].take(.seconds(seconds), now: now)
    }

    /// Counts a new connection from an IP address, or returns `false` if it exceeds the address's quota.
    package mutating func admitConnection(
        from host: String, in image: AccessImage, now: MonotonicTime
    ) -> Bool {
        guard let limit = image.connectionQuota(of: host) else { return true }
        removeIdleClients(now: now)
        if connectionBuckets.count >= Self.maxClients {
            // An address gains at most one burst by this, whereas a shared bucket would reject innocent ones.
            connectionBuckets = [:]
        }
        var bucket = connectionBuckets[host] ?? TokenBucket()
        guard bucket.debt(now: now) <= Self.burst else { return false }
        bucket.take(.seconds(min(1 / limit.value, 1)), now: now)
        connectionBuckets[host] = bucket
        return true
    }

    private mutating func removeIdleClients(now: MonotonicTime) {
        guard cleanupTimer.admit(oncePer: Self.idleExpiry, now: now) else { return }
        totals = totals.filter { now - $0.value.lastUse < Self.idleExpiry }
        buckets = buckets.filter { $0.value.fullAt > now }
        connectionBuckets = connectionBuckets.filter { $0.value.fullAt > now }
    }

    /// How long the client's next request has to wait; `nil` if it need not.
    ///
    /// - Parameter kind: the quota to check in addition to the request rate and request time quotas.
    package func throttle(
        _ kind: QuotaKind, of client: ClientName, in image: AccessImage, now: MonotonicTime
    ) -> Throttle? {
        func throttle(_ kind: QuotaKind) -> Throttle? {
            let burst = kind == .mutations ? Self.mutationBurst : Self.burst
            guard let account = account(kind, of: client, in: image),
                let debt = buckets[account]?.debt(now: now), debt > burst
            else { return nil }
            return Throttle(
                wait: debt - burst, quota: account.quota, perSecond: account.perSecond)
        }
        guard !buckets.isEmpty else { return nil }
        // Changes to topics are checked one by one, after their request has waited for the other quotas.
        if kind == .mutations { return throttle(kind) }
        return [kind, .requests, .requestTime].compactMap(throttle).max { $0.wait < $1.wait }
    }

    private func account(
        _ kind: QuotaKind, of client: ClientName, in image: AccessImage
    ) -> Account? {
        guard let (quota, perSecond) = image.quota(kind, for: client) else { return nil }
        var account = Account(
            quota: quota, perSecond: perSecond,
            owner: ClientName(
                user: quota.user.isEmpty ? "" : client.user,
                id: quota.clientID.isEmpty ? "" : client.id))
        if buckets.count >= Self.maxClients, buckets[account] == nil {
            account.owner = ClientName(user: account.owner.user, id: "")
        }
        return account
    }
}

extension QuotaLedger.Totals {
    fileprivate mutating func add(_ amount: Int64, _ kind: QuotaKind, now: MonotonicTime) {
        lastUse = now
        switch kind {
        case .produce: producedBytes &+= amount
        case .fetch: fetchedBytes &+= amount
        case .requests: requests &+= amount
        case .requestTime, .mutations, .connections: break
        }
    }
}
