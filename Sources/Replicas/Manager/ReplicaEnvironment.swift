package import Essentials
package import Logging
package import Port
import Storage

/// What every replica of a broker shares; immutable.
package final class ReplicaEnvironment: Sendable {
    package let nodeID: NodeID
    let copySpeed: CopySpeed
    let fetchers: ReplicaFetchers
    let proposals: ReplicaProposals
    let reports: ReplicaReports
    package let lostRecords = LostRecords()
    package let unreadableLogs = UnreadableLogs()
    package let memory: MemoryBudget
    /// What clients read from this broker.
    package let servedBytes = ServedBytes()
    /// Unpack and convert records.
    package let workers: RecordWorkers
    /// The time of day in milliseconds since 1970; it may step either way.
    package let wallClock: @Sendable () -> Int64
    /// How long partitions know a producer that sends nothing.
    let producerExpiration: Duration
    package let limits: StateLimits
    package let logger: Logger
    private let pool: WorkerPool

    init(
        nodeID: NodeID, copySpeed: CopySpeed, fetchers: ReplicaFetchers,
        proposals: ReplicaProposals,
        reports: ReplicaReports, memory: MemoryBudget, workers: RecordWorkers,
        pool: WorkerPool, producerExpiration: Duration, limits: StateLimits,
        wallClock: @escaping @Sendable () -> Int64, logger: Logger
    ) {
        self.memory = memory
        self.workers = workers
        self.pool = pool
        self.producerExpiration = producerExpiration
        self.limits = limits
        self.wallClock = wallClock
        self.nodeID = nodeID
        self.copySpeed = copySpeed
        self.fetchers = fetchers
        self.proposals = proposals
        self.reports = reports
        self.logger = logger
    }

    @Sendable static func systemWallClock() -> Int64 {
        SystemClock.unixMilliseconds
    }

    /// Runs `body` on a storage thread, unless the broker stops first; the next start finds what was not done.
    func onPool(_ body: @escaping @Sendable () -> Void) {
        pool.run(body)
    }
}
