package import Essentials
import Glibc
import Journal
import Logging
package import Storage
import Synchronization
import Telemetry

/// A log directory with its journal, flusher and I/O threads.
///
/// A failure is final for this object; `ReplicaDisks.reopen` replaces it.
package final class ReplicaDisk: Sendable {
    package let directory: LogDirectory
    /// `nil` if the disk was too full to create one.
    private let journal: Journal?
    private let flusher: LogFlusher
    /// What `cluster health` tells the operator about the journal, until the directory is next opened.
    package let journalNotes: [String]
    /// The file system through which all writes to `directory` go.
    let fence: FencedFileSystem
    /// The contents of `meta.properties`, which distinguish the directory from another mount at the same path.
    let properties: [UInt8]?
    let openedAt = SystemClock.now
    /// The number of reopen attempts that led to this object; 0 at startup.
    let reopeningAttempts: Int
    let reads: DiskReads
    /// Runs the I/O other than reads and syncs, so that a hung disk does not block other disks.
    package let threads: WorkerPool
    let removals = ReplicaRemovals()
    private let reserve: SpaceReserve
    private let full = Atomic<Bool>(false)
    /// Called with the reason when the disk becomes full, and with `nil` when it has free space again.
    private let spaceObserver = Mutex<(@Sendable (ReplicaDisk, String?) -> Void)?>(nil)

    /// Syncs of many segments are bound by disk latency: 17 take 11 ms with two threads, and 2 ms with eight.
    private static let flushThreads = 8

    /// Replays the directory's journal and starts its threads; blocks.
    ///
    /// - Parameter failed: the disk that this one replaces, and whose threads it takes over.
    init(
        directory: LogDirectory, fence: FencedFileSystem, properties: [UInt8]?, journalBytes: Int,
        logger: Logger, replacing failed: ReplicaDisk? = nil, reopeningAttempts: Int = 0
    ) throws(LogError) {
        // Without a volume the flusher syncs each log on its own, which is always correct.
        let flusher = LogFlusher(
            volume: (try? directory.fileSystem.volume(of: directory.path)) ?? nil,
            threads: Self.flushThreads, syncTimes: failed?.syncTimes ?? .prometheus)
        do throws(LogError) {
            let (journal, replay) = try Journal.open(
                in: directory, maxBytes: journalBytes, flusher: flusher, syncTimes: .prometheus)
            Self.report(replay, hasJournal: journal != nil, in: directory.path, to: logger)
            self.journal = journal
            journalNotes = Self.notes(on: replay, hasJournal: journal != nil, in: directory.path)
        } catch {
            flusher.stop()
            throw error
        }
        self.flusher = flusher
        self.directory = directory
        self.fence = fence
        self.properties = properties
        self.reopeningAttempts = reopeningAttempts
        reads = failed?.reads ?? DiskReads()
        threads = failed?.threads ?? WorkerPool(name: "disk-io", threads: 2)
        reserve = SpaceReserve(in: directory)
    }

    private static func report(
        _ replay: JournalReplay, hasJournal: Bool, in path: String, to logger: Logger
    ) {
        var logger = logger
        logger[metadataKey: "directory"] = "\(path)"
        if replay.replayedBytes > 0 {
            logger.info("replayed the journal", metadata: ["bytes": "\(replay.replayedBytes)"])
        }
        if let reason = replay.corruption {
            logger.critical(
                "the journal is corrupt; the newest records of any replica may be missing, and are refetched",
                metadata: ["reason": "\(reason)"])
        }
        for segment in replay.mismatchedSegments {
            logger.error(
                "a segment does not match the journal; its newest records may be missing, and are refetched",
                metadata: ["path": "\(segment)"])
        }
        if !hasJournal {
            logger.warning("no space for a journal; small appends are slower until a restart")
        }
    }

    private static func notes(on replay: JournalReplay, hasJournal: Bool, in path: String)
        -> [String]
    {
        var notes: [String] = []
        if replay.corruption != nil || !replay.mismatchedSegments.isEmpty {
            notes.append(
                "note: the journal of log directory \(path) could not be replayed completely, so the newest"
                    + " records that no other replica had are lost; see the broker's log, and check the disk"
            )
        }
        if !hasJournal {
            notes.append(
                "note: log directory \(path) had no space for a journal, so small writes are slower;"
                    + " restart the broker once there is space")
        }
        return notes
    }

    /// Makes each ticket durable, and then calls its completion on another thread, in any order.
    func submit(_ flushes: [LogFlusher.Flush]) {
        if let journal { journal.submit(flushes) } else { flusher.submit(flushes) }
    }

    /// Completes the submitted flushes and empties the journal; blocks.
    func stopFlushing() {
        journal?.stop()
        flusher.stop()
    }

    /// The durations of all syncs.
    package var syncTimes: DurationHistogram {
        var times = flusher.syncTimes
        if let journal { times += journal.syncTimes }
        return times
    }

    package var hasFailed: Bool { directory.health.failure != nil }

    /// The health finding while the directory is failed.
    package var failureFinding: String? {
        guard let failure = directory.health.failure else { return nil }
        let next =
            directory.health.needsRestart
            ? "then restart the broker"
            : "the broker keeps trying to reopen the directory; replace the disk if that does not succeed"
        return "log directory \(directory.path) failed: \(failure) with `dmesg`; \(next)"
    }

    /// Whether the disk is full: from the first `ENOSPC`, or when space is nearly exhausted, until enough is free
    /// again.
    package var isFull: Bool { full.load(ordering: .acquiring) }

    /// Throws `ENOSPC` while the disk is full (S8).
    func checkNotFull() throws(LogError) {
        if isFull { throw .io(FileError("write to", directory.path, code: ENOSPC)) }
    }

    func onFreeSpaceChange(_ body: @escaping @Sendable (ReplicaDisk, String?) -> Void) {
        spaceObserver.withLock { $0 = body }
        if isFull { body(self, "it was full at startup") }
    }

    /// Updates `isFull`; blocks on the disk.
    func checkFreeSpace() {
        let wasFull = isFull
        // Errors are ignored, because the next read or write detects a faulty disk.
        guard !hasFailed, let hasFreeSpace = try? reserve.hasFreeSpace(wasFull: wasFull) else {
            return
        }
        if !hasFreeSpace { becameFull("almost no free space is left") }
        if hasFreeSpace, wasFull, full.exchange(false, ordering: .acquiringAndReleasing) {
            spaceObserver.withLock { $0 }?(self, nil)
        }
    }

    private func becameFull(_ reason: String) {
        guard !full.exchange(true, ordering: .acquiringAndReleasing) else { return }
        spaceObserver.withLock { $0 }?(self, reason)
    }

    /// Classifies an error, and marks the directory as failed or full if necessary.
    func handleError(_ error: LogError, during operation: StorageErrorDecision.Operation)
        -> StorageErrorDecision
    {
        let decision = StorageErrorDecision(error, during: operation, directoryHasFailed: hasFailed)
        switch decision {
        case .directoryOffline:
            // S6: a failed sync takes the directory offline, so it is never retried. The first reason is kept.
            directory.health.fail("\(error)")
        case .diskFull:
            becameFull("\(error)")
        case .rejected, .retry, .unreadable, .replicaCorrupt, .replicaOffline, .brokerStops:
            break
        }
        return decision
    }
}
