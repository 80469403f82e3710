package import Essentials
import Replication

/// Detects brokers whose adding replicas make no progress towards this leader's log end.
///
/// A broker catches up on a few partitions at a time, so it is stalled only if none of them makes progress.
package struct StalledReassignments {
    /// The lag of each adding replica in records, by broker.
    package typealias Lags = [NodeID: [TopicPartition: Int64]]

    private struct Follower {
        var lowestLags: [TopicPartition: Int64]
        var lastProgress: MonotonicTime
    }

    package static let timeout = Duration.seconds(60)

    private var followers: [NodeID: Follower] = [:]

    package init() {}

    /// - Parameter lags: the lags of all adding replicas.
    package mutating func update(_ lags: Lags, now: MonotonicTime) {
        followers = followers.filter { lags[$0.key] != nil }
        for (id, current) in lags {
            var follower = followers[id] ?? Follower(lowestLags: [:], lastProgress: now)
            // A replica that is no longer listed has caught up.
            if follower.lowestLags.contains(where: { (current[$0.key] ?? 0) < $0.value }) {
                follower.lastProgress = now
            }
            follower.lowestLags = follower.lowestLags.filter { current[$0.key] != nil }
                .merging(current) { min($0, $1) }
            followers[id] = follower
        }
    }

    /// Returns the stalled brokers, ordered by id, with their adding replicas.
    package func stalled(now: MonotonicTime) -> [(broker: NodeID, partitions: [TopicPartition])] {
        followers.filter { now - $0.value.lastProgress >= Self.timeout }
            .sorted { $0.key < $1.key }.map { ($0.key, $0.value.lowestLags.keys.sorted()) }
    }
}

extension ReplicaShard {
    /// Returns the lags of the adding replicas of those `partitions` that this shard leads.
    package func addingReplicaLags(of partitions: some Sequence<TopicPartition>)
        -> StalledReassignments.Lags
    {
        var lags: StalledReassignments.Lags = [:]
        for id in partitions {
            guard let replica = replicas[id], let leader = replica.leader else { continue }
            for lag in leader.core.lags(now: now)
            where replica.assignment?.isCopying(lag.follower) == true {
                lags[lag.follower, default: [:]][id] = lag.records
            }
        }
        return lags
    }
}
