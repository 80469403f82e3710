package import Essentials

/// Keeps followers consistent with a leader whose compaction purges expired tombstones and transaction markers (P24).
///
/// A follower whose log ends below a purged batch may hold a record that the purged one deleted, aborted or committed.
/// It is served past such a batch only if it has copied its whole log from this leader, and nothing above its position
/// was purged meanwhile. Otherwise it must discard its log and start again. So that a slow copy finishes, the leader
/// postpones purges above a follower for as long as that follower is alive and makes progress.
///
/// The state belongs to one leader epoch: other replicas purge at other times, so a partial copy of their logs proves
/// nothing here.
package struct TombstonePurgeGuard: Sendable {
    private struct Follower {
        var brokerEpoch: BrokerEpoch
        var position: Offset
        var advancedAt: MonotonicTime
        /// The end of what was served since the follower's log was empty; `nil` if its log may hold anything else.
        var copiedEnd: Offset?
    }

    /// A follower that has not advanced for this long no longer postpones purges.
    package static let maxStall = Duration.seconds(600)

    /// Only the followers that are below the purgeable end.
    private var followers: [NodeID: Follower] = [:]

    package init() {}

    /// Records a fetch that the leader has accepted.
    ///
    /// - Parameter purgeableEnd: no batch at or above this offset has been purged.
    package mutating func fetched(
        _ fetch: FollowerFetch, purgeableEnd: Offset, now: MonotonicTime
    ) {
        // A corrupt replica probes without a high watermark, for a log that it has not truncated yet.
        guard fetch.position < purgeableEnd, fetch.highWatermark >= 0 else {
            if !followers.isEmpty { followers[fetch.follower] = nil }
            return
        }
        var follower = Follower(
            brokerEpoch: fetch.brokerEpoch, position: fetch.position, advancedAt: now)
        // A restart may have changed the follower's disk, and a truncation its log.
        if let previous = followers[fetch.follower], previous.brokerEpoch == fetch.brokerEpoch,
            previous.position <= fetch.position
        {
            if previous.position == fetch.position { follower.advancedAt = previous.advancedAt }
            if let end = previous.copiedEnd, fetch.position <= end { follower.copiedEnd = end }
        }
        let isEmpty =
            fetch.lastFetchedEpoch == .none && fetch.position <= fetch.logStartOffset ?? 0
        if isEmpty, follower.copiedEnd == nil { follower.copiedEnd = fetch.position }
        followers[fetch.follower] = follower
    }

    /// Decides whether the batches from a follower's position up to `end` may be sent to it.
    ///
    /// - Parameter containsPurge: whether any of these batches is marked as purged.
    /// - Returns: `false` if the follower must discard its log.
    package mutating func admit(
        _ follower: NodeID, upTo end: Offset, containsPurge: () -> Bool
    ) -> Bool {
        // P24: serve past a purge only if the follower copied its whole log from this leader, so that it cannot hold a
        // record whose tombstone or marker it misses.
        guard let copiedEnd = followers[follower]?.copiedEnd else { return !containsPurge() }
        followers[follower]?.copiedEnd = max(copiedEnd, end)
        return true
    }

    /// The offset below which a compaction that starts now may purge.
    package func limit(brokers: [NodeID: BrokerStatus], now: MonotonicTime) -> Offset {
        followers.filter { id, follower in
            brokers[id] == BrokerStatus(epoch: follower.brokerEpoch, isActive: true)
                && now - follower.advancedAt < Self.maxStall
        }.map(\.value.position).min() ?? .max
    }

    /// Records that the leader's log now lacks tombstones or markers below `end`.
    ///
    /// Safety rests on this and not on `limit`, which may be out of date when a compaction ends.
    package mutating func purged(below end: Offset) {
        for (id, follower) in followers where follower.position < end {
            followers[id]?.copiedEnd = nil
        }
    }
}
