package import Configuration
package import Essentials
import NodeCore
package import Port
package import Storage

extension ReplicaManager {
    /// What the replicas of a broker start with.
    package struct Options: Sendable {
        var clusterID: String
        package var nodeID: NodeID
        /// The `log.dirs` that can be used: new partitions go to the one with the fewest.
        var logDirectories: [String]
        /// Others that are configured and can't be used.
        package var unusableDirectories: [LogDirectorySurvey.Unusable] = []
        /// The one of them that the broker can't do without.
        package var requiredDirectory: String?
        /// The broker's own configuration, which also holds for topics without configs of their own.
        var node: NodeConfiguration
        /// The node's memory budget.
        package var memory: MemoryBudget
        package var cleaner: LogCleaner.Options
        var scrubber: LogScrubber.Options
        /// How often high watermarks are noted.
        var checkpointInterval = Duration.seconds(5)
        package var onLimitRefusal: StateLimits.RefusalHandler = { _, _ in }
        /// Milliseconds since 1970.
        var wallClock: @Sendable () -> Int64 = ReplicaEnvironment.systemWallClock

        package init(clusterID: String, node: NodeConfiguration, logDirectories: [String]) {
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
