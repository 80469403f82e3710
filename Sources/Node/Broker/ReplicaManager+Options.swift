import Configuration
import Essentials
import Port
import Storage

extension ReplicaManager {
    /// What the replicas of a broker start with.
    struct Options: Sendable {
        var clusterID: String
        var nodeID: NodeID
        /// The `log.dirs` that can be used: new partitions go to the one with the fewest.
        var logDirectories: [String]
        /// Others that are configured and can't be used.
        var unusableDirectories: [LogDirectorySurvey.Unusable] = []
        /// The one of them that the broker can't do without.
        var requiredDirectory: String?
        /// The broker's own configuration, which also holds for topics without configs of their own.
        var node: NodeConfiguration
        /// The node's memory budget.
        var memory: MemoryBudget
        var cleaner: LogCleaner.Options
        var scrubber: LogScrubber.Options
        /// How often high watermarks are noted.
        var checkpointInterval = Duration.seconds(5)
        var onLimitRefusal: StateLimits.RefusalHandler = { _, _ in }
        /// Milliseconds since 1970.
        var wallClock: @Sendable () -> Int64 = ReplicaEnvironment.systemWallClock

        init(clusterID: String, node: NodeConfiguration, logDirectories: [String]) {
            self.clusterID = clusterID
            self.node = node
            self.logDirectories = logDirectories
            nodeID = node.nodeID
            memory = MemoryBudget(MemoryLimits(node))
            cleaner = LogCleaner.Options(node)
            scrubber = LogScrubber.Options(maxBytesPerSecond: node.scrubMaxBytesPerSecond)
        }

        /// Threads that open, close and delete logs.
        var storageThreads: Int { node.recoveryThreads * max(1, node.logDirectories.count) }
    }
}
