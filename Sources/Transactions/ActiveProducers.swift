package import Coordination
package import Essentials

/// The producer ids that recently wrote to a partition's leader, and the principal charged for each (X5, KIP-936).
///
/// A producer id costs memory from its first batch, whether a broker allocated it or a client invented it. Active
/// producers need their state for deduplication, so they are limited per principal; idle ones can be evicted instead.
/// Nothing is persisted: a new leader charges each producer on its next batch.
package struct ActiveProducers: Sendable {
    private struct Entry: Sendable {
        let owner: Principal
        var lastWrite: MonotonicTime
    }

    /// The estimated memory of one producer in one partition.
    package static let footprint = 384
    /// Longer than clients retry a batch by default.
    package static let idleTime = Duration.seconds(300)

    private let quota: StateQuota
    private var entries: [Int64: Entry] = [:]

    package init(_ quota: StateQuota) {
        self.quota = quota
    }

    package var isEmpty: Bool { entries.isEmpty }
    package func contains(_ id: Int64) -> Bool { entries[id] != nil }

    /// Rejects `count` new producers if they exceed the quota.
    ///
    /// - Parameter areTransactional: allows overdrawing the quota by enough for a failed broker's producers. A marker
    ///   clears a producer's batches, so established transactional producers look new after a failover.
    /// - Throws: `NOT_ENOUGH_REPLICAS`, which every client retries in batch order. librdkafka does not retry
    ///   `THROTTLING_QUOTA_EXCEEDED`.
    package func check(new count: Int, areTransactional: Bool = false, of principal: Principal)
        throws(Failure)
    {
        guard count > 0 else { return }
        try quota.check(
            count * Self.footprint, mayOverdraw: areTransactional, for: principal.asQuotaOwner,
            else: .notEnoughReplicas)
    }

    package mutating func recordWrite(_ id: Int64, as principal: Principal, now: MonotonicTime) {
        if let index = entries.index(forKey: id) {
            entries.values[index].lastWrite = now
        } else {
            let entry = Entry(owner: principal.asQuotaOwner, lastWrite: now)
            entries[id] = entry
            quota.add(Self.footprint, to: entry.owner)
        }
    }

    /// Releases the charge of producers that have been idle for `idleTime`.
    package mutating func expire(now: MonotonicTime) {
        remove { now - $0.lastWrite >= Self.idleTime }
    }

    package mutating func removeAll() { remove { _ in true } }

    private mutating func remove(where isIdle: (Entry) -> Bool) {
        var counts: [Principal: Int] = [:]
        for entry in entries.values where isIdle(entry) { counts[entry.owner, default: 0] += 1 }
        guard !counts.isEmpty else { return }
        for (owner, count) in counts { quota.add(-count * Self.footprint, to: owner) }
        // Build a new dictionary, because dictionaries never shrink.
        entries = entries.filter { !isIdle($0.value) }
    }
}
