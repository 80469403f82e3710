package import Essentials
package import Storage

/// Makes the flushes of one log directory durable, with one sync for the small appends of all its logs.
///
/// An append is written to its segment first. A flush copies it into a write-ahead journal, a recycled file, and syncs
/// only that. `JournalCheckpointer` syncs the segment later, and `JournalReplay` restores it after a crash (S18). Large
/// flushes, those that involve other files, and any that find the journal full go to the `LogFlusher`, which syncs the
/// segment itself. Flushes may complete in any order.
///
/// One frame is in flight at a time, and the next holds all that arrived meanwhile (group commit). On a slow disk up to
/// `threadCount` overlap, so that a steady stream waits for little more than one sync.
package final class Journal: LogJournal, @unchecked Sendable {
    // Sendable: the variables are only touched between `lock` and `unlock` of `condition`, except that the thread that
    // has set `isWriting` uses `writer`. Lock order: before the checkpointer's.
    private let condition = Condition()
    private let flusher: LogFlusher
    private let checkpointer: JournalCheckpointer
    private let health: StorageHealth
    private var threads: [SystemThread] = []

    /// A frame from its placement until its flushes complete.
    private final class InFlight {
        let frame: JournalFrame
        var flushes: [JournalFlush]
        var isWritten = false
        var isFinished = false

        init(_ frame: JournalFrame, _ flushes: [JournalFlush]) {
            self.frame = frame
            self.flushes = flushes
        }
    }

    private var queue: [JournalFlush] = []
    private var inFlight: [InFlight] = []
    private var ring: JournalRing
    private var writer: JournalWriter
    private var isWriting = false
    private var isStopping = false
    private var lastFrameTime = MonotonicTime.zero
    /// A moving average.
    private var syncTime = Duration.zero
    private var histogram: DurationHistogram

    /// The largest flush that is journaled; for more, writing twice costs more than the shared sync saves.
    package static let maxAppendBytes = 64 << 10
    private static let threadCount = 8
    /// Faster syncs do not overlap, because that would save less time than the smaller frames cost.
    private static let slowSyncTime = Duration.milliseconds(5)

    private init(
        file: JournalFile, header: JournalHeader, flusher: LogFlusher, health: StorageHealth,
        syncTimes: DurationHistogram
    ) throws(FileError) {
        self.flusher = flusher
        self.health = health
        histogram = syncTimes
        ring = JournalRing(header)
        checkpointer = try JournalCheckpointer(
            file: file, header: header, flusher: flusher, health: health)
        var descriptors: [any File] = []
        for _ in 0..<Self.threadCount { descriptors.append(try file.open()) }
        writer = JournalWriter(fileSize: try descriptors[0].size())
        // Without threads, all flushes go to the flusher.
        guard checkpointer.start() else { return }
        threads = descriptors.compactMap { descriptor in
            SystemThread(name: "journal") { self.run(descriptor) }
        }
    }

    /// Replays the journal of a directory that has just been opened, empties it, and attaches it to the directory.
    ///
    /// - Parameters:
    ///   - maxBytes: the size to which the file grows, at least 64 KiB; a replay takes twice that much memory.
    ///   - flusher: syncs the segments; stop it after the journal.
    ///   - syncTimes: the histogram to which the durations of the journal's syncs are added.
    /// - Returns: no journal if the disk is too full to create one.
    /// - Throws: `LogError.io` if the replay fails; the journal is then kept for the next attempt.
    package static func open(
        in directory: LogDirectory, maxBytes: Int, flusher: LogFlusher,
        syncTimes: DurationHistogram = DurationHistogram(bounds: [])
    ) throws(LogError) -> (journal: Journal?, replay: JournalReplay) {
        do throws(FileError) {
            let file = JournalFile(in: directory)
            let (old, replay) = try file.replay(in: directory)
            guard let header = try file.reset(from: old, capacity: JournalFrame.padded(maxBytes))
            else { return (nil, replay) }
            let journal = try Journal(
                file: file, header: header, flusher: flusher, health: directory.health,
                syncTimes: syncTimes)
            directory.attach(journal)
            return (journal, replay)
        } catch {
            throw .io(error)
        }
    }

    /// Returns whether a directory that is not in use has a readable journal that the next start will replay.
    package static func needsReplay(in directory: String, fileSystem: any FileSystem = .local)
        -> Bool
    {
        guard let file = try? fileSystem.open("\(directory)/\(JournalFile.name)", .readOnly),
            let header = try? JournalFile.header(of: file)
        else { return false }
        return (try? JournalFile.liveFrames(in: file, header: header))?.isEmpty == false
    }

    /// The durations of the journal's syncs.
    package var syncTimes: DurationHistogram {
        condition.lock()
        defer { condition.unlock() }
        return histogram
    }

    /// Makes each ticket durable, and then calls its completion on another thread; see `LogFlusher.submit`.
    package func submit(_ flushes: [LogFlusher.Flush]) {
        var others: [LogFlusher.Flush] = []
        condition.lock()
        let isOpen = !isStopping && !threads.isEmpty
        let maxBytes = min(Self.maxAppendBytes, ring.maxFrameBytes / 2)
        let wasEmpty = queue.isEmpty
        for (ticket, completion) in flushes {
            if isOpen, let append = ticket.append, append.range.count <= maxBytes {
                queue.append(JournalFlush(ticket: ticket, append: append, completion: completion))
            } else {
                others.append((ticket, completion))
            }
        }
        let wakes = wasEmpty && nextFrameTime != nil
        condition.unlock()
        if wakes { condition.wakeOne() }
        if !others.isEmpty { flusher.submit(others) }
    }

    package func release(_ folder: String, below end: Offset) throws(LogError) {
        func isConcerned(_ flush: JournalFlush) -> Bool {
            flush.append.folder == folder && flush.append.segment < end
        }
        condition.lock()
        let queued = queue.filter(isConcerned)
        queue.removeAll(where: isConcerned)
        condition.unlock()
        syncInPlace(queued)
        try checkpointer.release(folder, below: end)
    }

    /// Completes the submitted flushes, syncs their segments, and joins the threads; blocks.
    ///
    /// The journal is then empty, unless the directory has failed.
    package func stop() {
        condition.lock()
        let wasStopping = isStopping
        isStopping = true
        condition.wakeAll()
        condition.unlock()
        guard !wasStopping else { return }
        for thread in threads { thread.join() }
        checkpointer.stop()
    }

    // MARK: Writing frames

    /// When the next frame may start; `nil` if there is nothing to write, or another thread must finish first.
    private var nextFrameTime: MonotonicTime? {
        guard !queue.isEmpty, !isWriting else { return nil }
        if inFlight.isEmpty { return .zero }
        return syncTime >= Self.slowSyncTime ? lastFrameTime + syncTime / Self.threadCount : nil
    }

    private func run(_ descriptor: any File) {
        condition.lock()
        while !(isStopping && queue.isEmpty) {
            let now = SystemClock.now
            let time = nextFrameTime
            if let time, time <= now {
                lastFrameTime = now
                writeNextFrame(to: descriptor)
            } else {
                // Always with a timeout, because glibc before 2.41 occasionally loses a signal.
                condition.wait(until: time ?? now + .seconds(1))
            }
        }
        condition.wakeAll()
        condition.unlock()
    }

    /// Writes and syncs one frame; the lock is held before and after.
    private func writeNextFrame(to descriptor: any File) {
        var (count, length) = (0, JournalFrame.headerBytes)
        while count < queue.count, length + queue[count].entryBytes <= ring.maxFrameBytes {
            length += queue[count].entryBytes
            count += 1
        }
        let flushes = Array(queue[..<count])
        queue.removeFirst(count)
        guard health.failure == nil,
            let frame = checkpointer.place(flushes, length: length, in: &ring)
        else { return unlocked { syncInPlace(flushes) } }
        let current = InFlight(frame, flushes)
        inFlight.append(current)
        isWriting = true
        let header = ring.header
        current.isWritten = unlocked {
            attempt { () throws(FileError) in
                try writer.write(frame, of: flushes, to: descriptor, header: header)
            } ?? false
        }
        isWriting = false
        if nextFrameTime != nil { condition.wakeOne() }
        if current.isWritten {
            ring.markWritten(frame)
            sync(descriptor)
        } else {
            current.flushes = []
            unlocked { syncInPlace(flushes) }
        }
        current.isFinished = true
        completeFinishedFrames()
    }

    private func sync(_ descriptor: any File) {
        let start = SystemClock.now
        unlocked { attempt { () throws(FileError) in try descriptor.syncData() } ?? () }
        let time = SystemClock.now - start
        syncTime = syncTime == .zero ? time : (syncTime * 3 + time) / 4
        histogram.add(time)
    }

    /// Completes frames in order, so that what was acknowledged has no gap.
    private func completeFinishedFrames() {
        let finished = Array(inFlight.prefix(while: \.isFinished))
        inFlight.removeFirst(finished.count)
        let result: Result<Void, LogError> = health.failure.map { .failure($0) } ?? .success(())
        if case .success = result, let last = finished.last(where: \.isWritten) {
            ring.markDurable(last.frame)
        }
        unlocked {
            for frame in finished {
                for flush in frame.flushes { flush.completion(result) }
            }
        }
    }

    private func syncInPlace(_ flushes: [JournalFlush]) {
        if !flushes.isEmpty { flusher.submit(flushes.map { ($0.ticket, $0.completion) }) }
    }

    /// Returns the result of `body`, or fails the directory (S6).
    private func attempt<T>(_ body: () throws(FileError) -> T) -> T? {
        do throws(FileError) {
            return try body()
        } catch {
            health.fail("\(error)")
            return nil
        }
    }

    private func unlocked<T>(_ body: () -> T) -> T {
        condition.unlock()
        defer { condition.lock() }
        return body()
    }
}
