import Storage

/// The worker pools of a broker, which `ReplicaManager.stop` shuts down in order.
///
/// They are separate so that slow or hung work of one kind cannot block another. For the same reason each `ReplicaDisk` has
/// its own threads for syncs (`flusher`), for reads (`reads`) and for other I/O (`threads`). The metadata log has
/// `QuorumThreads`, and the `AuditFile` has one writer thread.
struct BrokerPools: Sendable {
    /// Opens, repairs and closes logs.
    let storage: WorkerPool
    /// Compacts logs.
    let cleaner: WorkerPool
    /// Verifies the checksums of closed segments.
    let scrubber = WorkerPool(name: "log-scrubber", threads: 1)
    /// Copies replicas between log directories, which is slow and throttled.
    let moves = WorkerPool(name: "replica-move", threads: 1)
    /// Compresses, decompresses and converts records.
    let records: RecordWorkers

    init(_ options: ReplicaManager.Options) {
        storage = WorkerPool(name: "storage", threads: options.storageThreads)
        cleaner = WorkerPool(name: "log-cleaner", threads: options.cleaner.threads)
        records = RecordWorkers(memory: options.memory)
        storage.start()
        cleaner.start()
    }
}
