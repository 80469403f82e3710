package import Coordination
package import Essentials

/// The producer ids that have lately written to one partition at its leader, and who is charged for each (X5, KIP-936).
///
/// A producer id costs memory from its first batch in a partition on, whether a broker gave it out or a client invented it.
/// While it is active, its state is needed to recognize retries, so principals are limited in those. The state of idle ones
/// can be evicted instead. Nothing here is stored: a new leader charges each producer with its next batch.
package struct ActiveProducers: Sendable {
    private struct Entry: Sendable {
        let owner: Principal
        var lastWrite: MonotonicTime
    }

    /// About the memory for one producer in one partition.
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

    /// Refuses so many producers that the partition does not know, if they do not fit.
    ///
    /// - Parameter areTransactional: a marker clears a producer's batches, so after a failover established transactional
    ///   producers look new. They may overdraw the limit, which leaves room for all those of a failed broker.
    /// - Throws: `NOT_ENOUGH_REPLICAS`, which every client retries in the order of its batches. librdkafka does not retry
    ///   `THROTTLING_QUOTA_EXCEEDED`.
    package func check(new count: Int, areTransactional: Bool = false, of principal: Principal)
        throws(Failure)
    {
        guard count > 0 else { return }
        try quota.check(
            count * Self.footprint, mayOverdraw: areTransactional, for: principal.asOwner,
            else: .notEnoughReplicas)
    }

    package mutating func wrote(_ id: Int64, as principal: Principal, now: MonotonicTime) {
        if let index = entries.index(forKey: id) {
            entries.values[index].lastWrite = now
        } else {
            let entry = Entry(owner: principal.asOwner, lastWrite: now)
            entries[id] = entry
            quota.add(Self.footprint, to: entry.owner)
        }
    }

    /// Frees what is charged for producers that have been idle for `idleTime`.
    package mutating func expire(now: MonotonicTime) {
        remove { now - $0.lastWrite >= Self.idleTime }
    }

    package mutating func removeAll() { remove { _ in true } }

    private mutating func remove(where isIdle: (Entry) -> Bool) {
        var counts: [Principal: Int] = [:]
        for entry in entries.values where isIdle(entry) { counts[entry.owner, default: 0] += 1 }
        guard !counts.isEmpty else { return }
        for (owner, count) in counts { quota.add(-count * Self.footprint, to: owner) }
        // A new dictionary, because one never gives back its capacity.
        entries = entries.filter { !isIdle($0.value) }
    }
}
