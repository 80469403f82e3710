import Configuration
import Essentials
import Metadata

/// The dynamic broker settings that apply to fetchers and leaders.
struct BrokerSettings: Equatable, Sendable {
    let maxReplicaLag: Duration
    /// How long a write may wait for a minority of the ISR (P23).
    let maxWriteWait: Duration
    let maxFetchWait: Duration
    let maxFetchBytes: Int
    /// The replication throttle for adding replicas, in bytes per second, as follower and as leader.
    let followerThrottledRate: Int64?
    let leaderThrottledRate: Int64?
    /// Log directories that get no new replicas.
    let cordonedDirectories: Set<String>

    init(image: MetadataImage, node: NodeConfiguration) {
        let settings = image.settings(of: .broker(node.nodeID), node: node)
        maxFetchWait = settings.replicaFetchMaxWait
        maxWriteWait = settings.maxWriteWait
        maxFetchBytes = settings.replicaFetchMaxBytes
        followerThrottledRate = settings.followerThrottledRate
        leaderThrottledRate = settings.leaderThrottledRate
        cordonedDirectories = Set(settings.cordonedLogDirectories)
        // Dynamic configs are set one at a time and may conflict. A follower whose fetch is parked must not count as
        // lagging.
        maxReplicaLag = max(maxFetchWait, settings.maxReplicaLag)
    }
}
