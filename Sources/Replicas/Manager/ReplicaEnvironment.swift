package import Essentials
package import Logging
package import Network
import Storage

/// The immutable dependencies that all replicas of a broker share.
package final class ReplicaEnvironment: Sendable {
    package let nodeID: NodeID
    let throttles: ReplicationThrottles
    let fetchers: ReplicaFetchers
    let alterPartitionManager: AlterPartitionManager
    let reporter: ReplicaReporter
    package let lostRecords = LostRecords()
    package let unreadableLogs = UnreadableLogs()
    package let memory: MemoryBudget
    package let servedBytes = ServedBytes()
    package let workers: RecordWorkers
    /// Returns milliseconds since 1970; may step in either direction.
    package let wallClock: @Sendable () -> Int64
    package let limits: StateLimits
    package let logger: Logger
    private let pool: WorkerPool

    init(
        nodeID: NodeID, throttles: ReplicationThrottles, fetchers: ReplicaFetchers,
        alterPartitionManager: AlterPartitionManager,
        reporter: ReplicaReporter, memory: MemoryBudget, workers: RecordWorkers,
        pool: WorkerPool, limits: StateLimits,
        wallClock: @escaping @Sendable () -> Int64, logger: Logger
    ) {
        self.memory = memory
        self.workers = workers
        self.pool = pool
        self.limits = limits
        self.wallClock = wallClock
        self.nodeID = nodeID
        self.throttles = throttles
        self.fetchers = fetchers
        self.alterPartitionManager = alterPartitionManager
        self.reporter = reporter
        self.logger = logger
    }

    @Sendable static func systemWallClock() -> Int64 {
        SystemClock.unixMilliseconds
    }

    /// Runs `body` on a storage thread, unless the broker stops first; the next start completes skipped work.
    func onStorageThread(_ body: @escaping @Sendable () -> Void) {
        pool.run(body)
    }
}
