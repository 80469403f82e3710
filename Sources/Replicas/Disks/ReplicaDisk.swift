import Essentials
import Glibc
package import Storage
import Synchronization

/// One log directory, what flushes the logs in it, and what reads from them and may wait.
///
/// A failure is final for this object; `ReplicaDisks.reopen` replaces it.
package final class ReplicaDisk: Sendable {
    package let directory: LogDirectory
    let flusher: LogFlusher
    /// What every write to `directory` goes through.
    let fence: FencedFileSystem
    /// The bytes of the directory's `meta.properties`, which tell it from whatever else may be mounted there later.
    let properties: [UInt8]?
    let openedAt = SystemClock.now
    /// How many attempts to reopen the directory have led up to this one; 0 at the start.
    let reopeningAttempts: Int
    let reads: DiskReads
    /// Runs the I/O other than reads and syncs, so that a hung disk does not block other disks.
    package let threads: WorkerPool
    let removals = ReplicaRemovals()
    private let reserve: SpaceReserve
    private let full = Atomic<Bool>(false)
    /// Called with the reason when the disk becomes full, and with `nil` when it has room again.
    private let roomObserver = Mutex<(@Sendable (ReplicaDisk, String?) -> Void)?>(nil)

    /// Small writes to many partitions, such as groups' offsets, wait for the disk's latency and not for its throughput:
    /// 17 logs take 11 ms in turn by two threads, and 2 ms by eight.
    private static let flushThreads = 8

    /// - Parameter failed: the disk that this one replaces, and whose threads it takes over.
    init(
        directory: LogDirectory, fence: FencedFileSystem, properties: [UInt8]?,
        replacing failed: ReplicaDisk? = nil, reopeningAttempts: Int = 0
    ) {
        self.directory = directory
        self.fence = fence
        self.properties = properties
        self.reopeningAttempts = reopeningAttempts
        reads = failed?.reads ?? DiskReads()
        threads = failed?.threads ?? WorkerPool(name: "disk-io", threads: 2)
        reserve = SpaceReserve(in: directory)
        // Without a volume the flusher syncs each log on its own, which is always correct.
        flusher = LogFlusher(
            volume: (try? directory.fileSystem.volume(of: directory.path)) ?? nil,
            threads: Self.flushThreads)
    }

    package var hasFailed: Bool { directory.health.failure != nil }

    /// What an operator is told while the directory is failed.
    package var failureFinding: String? {
        guard let failure = directory.health.failure else { return nil }
        let next =
            directory.health.needsRestart
            ? "then restart the broker"
            : "the broker keeps trying to reopen the directory; replace the disk if that does not succeed"
        return "log directory \(directory.path) failed: \(failure) with `dmesg`; \(next)"
    }

    /// Whether there is no room for records: from the first write that fails so, or when next to nothing is
    /// left, until there is enough again.
    package var isFull: Bool { full.load(ordering: .acquiring) }

    /// Throws while no records are written here.
    func checkHasRoom() throws(LogError) {
        if isFull { throw .io(FileError("write to", directory.path, code: ENOSPC)) }
    }

    func onRoomChange(_ body: @escaping @Sendable (ReplicaDisk, String?) -> Void) {
        roomObserver.withLock { $0 = body }
        if isFull { body(self, "it was full at the start") }
    }

    /// Looks whether there is room; waits for the disk.
    func checkRoom() {
        let wasFull = isFull
        // An error here means nothing yet: the next read or write finds out what is wrong with the disk.
        guard !hasFailed, let hasRoom = try? reserve.hasRoom(wasFull: wasFull) else { return }
        if !hasRoom { becameFull("next to nothing is left") }
        if hasRoom, wasFull, full.exchange(false, ordering: .acquiringAndReleasing) {
            roomObserver.withLock { $0 }?(self, nil)
        }
    }

    private func becameFull(_ reason: String) {
        guard !full.exchange(true, ordering: .acquiringAndReleasing) else { return }
        roomObserver.withLock { $0 }?(self, reason)
    }

    /// Finds out what an error means, and carries out what concerns the whole directory.
    func judge(_ error: LogError, during work: StorageVerdict.Work) -> StorageVerdict {
        let verdict = StorageVerdict(error, during: work, directoryHasFailed: hasFailed)
        switch verdict {
        case .directoryOffline:
            // The first reason stays.
            directory.health.fail("\(error)")
        case .noRoom:
            becameFull("\(error)")
        case .refused, .tryAgain, .unreadable, .replicaDamaged, .replicaOffline, .brokerStops:
            break
        }
        return verdict
    }
}
