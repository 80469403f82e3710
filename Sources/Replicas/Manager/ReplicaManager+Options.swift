package import Configuration
package import Essentials
import NodeCore
package import Network
package import Storage

extension ReplicaManager {
    package struct Options: Sendable {
        var clusterID: String
        package var nodeID: NodeID
        /// The usable `log.dirs`.
        var logDirectories: [String]
        package var unusableDirectories: [LogDirectoryScan.Unusable] = []
        /// The directory without which the broker cannot run.
        package var requiredDirectory: String?
        /// The broker's configuration, which also provides the defaults for topics.
        var node: NodeConfiguration
        package var memory: MemoryBudget
        package var cleaner: LogCleaner.Options
        var scrubber: LogScrubber.Options
        /// The interval between high watermark checkpoints.
        var checkpointInterval = Duration.seconds(5)
        package var onLimitRejection: StateLimits.RejectionHandler = { _, _ in }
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

        /// The number of threads that open, close and delete logs.
        var storageThreads: Int { node.recoveryThreads * max(1, node.logDirectories.count) }
    }
}
