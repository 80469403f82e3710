package import Essentials
import Replication

/// Notices brokers whose copies for a reassignment come no closer to this leader's log end.
///
/// A broker copies a few partitions at a time, so it is stalled only if none of its copies makes progress.
package struct StalledCopies {
    /// The records that each copy lacks, by the broker that copies.
    package typealias Lags = [NodeID: [TopicPartition: Int64]]

    private struct Follower {
        var lowestLags: [TopicPartition: Int64]
        var lastProgress: MonotonicTime
    }

    package static let timeout = Duration.seconds(60)

    private var followers: [NodeID: Follower] = [:]

    package init() {}

    /// - Parameter lags: of all copies that are under way.
    package mutating func update(_ lags: Lags, now: MonotonicTime) {
        followers = followers.filter { lags[$0.key] != nil }
        for (id, current) in lags {
            var follower = followers[id] ?? Follower(lowestLags: [:], lastProgress: now)
            // A copy that is not listed any more has completed.
            if follower.lowestLags.contains(where: { (current[$0.key] ?? 0) < $0.value }) {
                follower.lastProgress = now
            }
            follower.lowestLags = follower.lowestLags.filter { current[$0.key] != nil }
                .merging(current) { min($0, $1) }
            followers[id] = follower
        }
    }

    /// The stalled brokers by id, and what they copy.
    package func stalled(now: MonotonicTime) -> [(broker: NodeID, partitions: [TopicPartition])] {
        followers.filter { now - $0.value.lastProgress >= Self.timeout }
            .sorted { $0.key < $1.key }.map { ($0.key, $0.value.lowestLags.keys.sorted()) }
    }
}

extension ReplicaShard {
    /// The lags of the replicas that are being added to those of `partitions` that are led here.
    package func copyLags(of partitions: some Sequence<TopicPartition>) -> StalledCopies.Lags {
        var lags: StalledCopies.Lags = [:]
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
