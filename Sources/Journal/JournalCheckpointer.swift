import Essentials
import NIOCore
import Storage

/// Frees the journal's space: syncs the segments whose appends it holds, and then advances the start in its header.
///
/// A checkpoint runs when half the ring is in use, when the oldest append has waited `interval`, and for `release`.
final class JournalCheckpointer: @unchecked Sendable {
    // Sendable: the variables are only touched between `lock` and `unlock` of `condition`.
    private let condition = Condition()
    private let file: JournalFile
    private let descriptor: any File
    private let flusher: LogFlusher
    private let health: StorageHealth
    private var thread: SystemThread?

    /// A log with appends in live frames.
    private struct JournaledLog {
        /// Syncs all of those appends in their segments.
        var ticket: FlushTicket
        let firstSegment: Offset
    }

    /// The header as it is durable.
    private var header: JournalHeader
    /// The end of the last frame.
    private var end: Int
    /// The logs of the next checkpoint, by folder, and when that is due.
    private var next: [String: JournaledLog] = [:]
    private var deadline: MonotonicTime?
    /// The logs of the running checkpoint, and the number of them that are not synced yet.
    private var running: [String: JournaledLog] = [:]
    private var pendingSyncs = 0
    /// The start that `release` or `stop` is waiting for.
    private var requestedStart: Int
    private var waitingReleases = 0
    /// Whether the header could not be written for lack of space, as on a full copy-on-write file system.
    private var isOutOfSpace = false
    private var isStopping = false
    private var hasStopped = false

    /// Bounds how long the files of idle logs and of deleted segments stay open.
    private static let interval = Duration.seconds(15)

    init(
        file: JournalFile, header: JournalHeader, flusher: LogFlusher, health: StorageHealth
    ) throws(FileError) {
        self.file = file
        self.header = header
        self.flusher = flusher
        self.health = health
        descriptor = try file.open()
        (end, requestedStart) = (header.start, header.start)
    }

    /// Returns false if the thread cannot be started.
    func start() -> Bool {
        thread = SystemThread(name: "journal-ckpt") { self.run() }
        return thread != nil
    }

    /// Places a frame for `flushes` in `ring`, and includes their segments in the next checkpoint.
    ///
    /// - Returns: `nil` if there is no room.
    func place(_ flushes: [JournalFlush], length: Int, in ring: inout JournalRing) -> JournalFrame?
    {
        condition.lock()
        defer { condition.unlock() }
        ring.advanceStart(to: header.start)
        guard !isOutOfSpace, let frame = ring.place(length: length) else { return nil }
        end = frame.end
        for flush in flushes {
            var ticket = flush.ticket
            ticket.cachedBatches = nil
            let known = next[flush.append.folder]
            if let known { ticket.merge(known.ticket) }
            next[flush.append.folder] = JournaledLog(
                ticket: ticket, firstSegment: known?.firstSegment ?? flush.append.segment)
        }
        if deadline == nil { deadline = SystemClock.now + Self.interval }
        if running.isEmpty, isHalfFull { condition.wakeAll() }
        return frame
    }

    private var isHalfFull: Bool { end - header.start >= header.capacity / 2 }

    /// Blocks until no live frame has an append to a segment of `folder` that starts below `limit` (S19).
    func release(_ folder: String, below limit: Offset) throws(LogError) {
        condition.lock()
        defer { condition.unlock() }
        func isConcerned(_ logs: [String: JournaledLog]) -> Bool {
            logs[folder].map { $0.firstSegment < limit } ?? false
        }
        if isConcerned(next) {
            requestedStart = end
            condition.wakeAll()
        }
        waitingReleases += 1
        defer { waitingReleases -= 1 }
        while isConcerned(next) || isConcerned(running) {
            try health.check()
            guard !hasStopped else { throw .closed }
            waitBriefly()
        }
    }

    /// Runs a last checkpoint, unless the directory has failed, and joins the thread.
    func stop() {
        condition.lock()
        isStopping = true
        if !BrokenRule.noCheckpointAtShutdown.isBroken { requestedStart = end }
        condition.wakeAll()
        condition.unlock()
        thread?.join()
    }

    /// Waits with a timeout, because glibc before 2.41 occasionally loses a signal.
    private func waitBriefly() { condition.wait(until: SystemClock.now + .seconds(1)) }

    private func run() {
        condition.lock()
        while health.failure == nil {
            if let deadline,
                isHalfFull || requestedStart > header.start || SystemClock.now >= deadline
            {
                checkpoint()
                condition.wakeAll()
            } else if isStopping {
                break
            } else {
                waitBriefly()
            }
        }
        hasStopped = true
        condition.wakeAll()
        condition.unlock()
    }

    /// Makes all current frames obsolete, or fails the directory; the lock is held before and after.
    private func checkpoint() {
        var advanced = header
        advanced.start = end
        syncSegments()
        // S21: after a failed sync, the journal may have the only durable copy.
        guard health.failure == nil || BrokenRule.checkpointAfterFailedSync.isBroken else { return }
        var failure = unlocked { () throws(FileError) in try file.write(advanced, to: descriptor) }
        if let error = failure, error.isOutOfSpace, !error.isFailedSync {
            // Deleting logs must work on a full disk. Do without the journal until the directory is next opened.
            isOutOfSpace = true
            advanced.start = end
            syncSegments()
            guard health.failure == nil else { return }
            failure = unlocked { () throws(FileError) in try file.remove() }
        }
        if let failure {
            _ = unlocked { health.fail("\(failure)") }
            return
        }
        header = advanced
        running = [:]
    }

    /// Moves the logs of the next checkpoint to the running one, and syncs their segments.
    private func syncSegments() {
        var tickets =
            BrokenRule.checkpointWithoutSync.isBroken
            ? [] : next.sorted { $0.key < $1.key }.map(\.value.ticket)
        running.merge(next) { first, _ in first }
        (next, deadline) = ([:], nil)
        let completion: LogFlusher.Completion = { [self] result in
            // A failed sync has failed the directory already; `io` means that the log's folder is gone.
            if case .failure(.closed) = result { health.fail("the flusher has stopped") }
            condition.lock()
            pendingSyncs -= 1
            if pendingSyncs == 0 { condition.wakeAll() }
            condition.unlock()
        }
        while !tickets.isEmpty {
            // One log at a time, because the journal's own syncs would wait behind all of that data.
            pendingSyncs = isUrgent ? tickets.count : 1
            let flushes = tickets.suffix(pendingSyncs).map { ($0, completion) }
            tickets.removeLast(pendingSyncs)
            _ = unlocked { flusher.submit(flushes) }
            while pendingSyncs > 0 { waitBriefly() }
        }
    }

    /// Whether something waits for the running checkpoint, or the ring would fill before a slow one ends.
    private var isUrgent: Bool {
        isStopping || waitingReleases > 0 || end - header.start >= header.capacity / 8 * 7
    }

    /// Runs `body` without the lock, and returns its error.
    private func unlocked(_ body: () throws(FileError) -> Void) -> FileError? {
        condition.unlock()
        defer { condition.lock() }
        do throws(FileError) {
            try body()
            return nil
        } catch {
            return error
        }
    }
}
