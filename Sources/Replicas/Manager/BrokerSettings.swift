import Configuration
import Essentials
import Metadata

/// The settings of a broker that its fetchers and leaders follow while it runs.
struct BrokerSettings: Equatable, Sendable {
    /// How long a follower may lag.
    let maxReplicaLag: Duration
    /// How long a write may wait for a few followers alone.
    let maxWriteWait: Duration
    /// How long a fetch from a leader waits for new records.
    let maxFetchWait: Duration
    /// The most that a leader is asked for at once.
    let maxFetchBytes: Int
    /// The most bytes a second that are copied for replicas that are being added: here, and from here by others.
    let copyRateToHere: Int64?
    let copyRateFromHere: Int64?
    /// Log directories that get no new replicas.
    let cordonedDirectories: Set<String>

    /// - Parameter node: the broker's own configuration.
    init(image: MetadataImage, node: NodeConfiguration) {
        let settings = image.settings(of: .broker(node.nodeID), node: node)
        maxFetchWait = settings.replicaFetchMaxWait
        maxWriteWait = settings.maxWriteWait
        maxFetchBytes = settings.replicaFetchMaxBytes
        copyRateToHere = settings.followerThrottledRate
        copyRateFromHere = settings.leaderThrottledRate
        cordonedDirectories = Set(settings.cordonedLogDirectories)
        // A broker's own file is refused if it contradicts itself, but configs are set one at a time: a
        // follower that is merely told to wait must not count as one that lags.
        maxReplicaLag = max(maxFetchWait, settings.maxReplicaLag)
    }
}
