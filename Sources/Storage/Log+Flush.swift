package import Essentials
import Glibc
package import NIOCore

/// The syncs that make a log durable up to some offset; may be performed on any thread.
package struct FlushTicket: Sendable {
    struct SegmentSync: Sendable {
        let file: any File
        let segment: Offset
        /// The bytes to make durable; earlier bytes already are.
        var range: Range<Int>

        /// Whether the segment was sealed or trimmed since its last sync.
        var isTrimmed: Bool
        /// Whether the older pages stay in the page cache after a bulk write.
        let keepsCache: Bool

        var size: Int { range.upperBound }

        func sync() throws(FileError) {
            if isTrimmed { return try file.sync() }
            if range.count > FlushTicket.largeBytes {
                // Start the next chunk before waiting for this one, so that the disk never idles.
                for start in stride(from: range.lowerBound, to: size, by: FlushTicket.chunkBytes) {
                    let end = min(start + FlushTicket.chunkBytes, size)
                    let next = end..<min(end + FlushTicket.chunkBytes, size)
                    if !next.isEmpty { try file.writeBack(next, waits: false) }
                    try file.writeBack(start..<end, waits: true)
                }
            }
            try file.syncData()
        }

        /// Drops a bulk write from the page cache, except for the segment's tail; call it after the sync.
        ///
        /// The next appends then reuse these pages, which costs far less than new ones and evicts nothing that
        /// consumers need.
        func dropCacheAfterBulkWrite() {
            let end = size - FlushTicket.cachedTailBytes
            guard !keepsCache, range.count >= FlushTicket.bulkBytes, end > 0 else { return }
            // The acknowledgement waits for this call, so it must not walk a whole cached segment.
            file.dropCache(in: max(0, range.lowerBound - FlushTicket.dropOverlapBytes)..<end)
        }
    }

    /// Larger ranges are written in chunks, so that other syncs need not wait for all of it.
    private static let largeBytes = 1 << 20
    private static let chunkBytes = 1 << 20
    /// The smallest flush that counts as a bulk write.
    fileprivate static let bulkBytes = 64 << 10
    /// The end of a segment that always stays cached, for the consumers and followers that a new leader takes over.
    private static let cachedTailBytes = 1 << 20
    /// How far before a flush pages are dropped: the previous tail, and a large folio that straddled its start.
    private static let dropOverlapBytes = 4 << 20

    /// The log's generation; a truncation invalidates the ticket.
    var generation: UInt64
    /// The durable offset once the ticket is performed.
    package let end: Offset
    let folder: LogFolder
    let health: StorageHealth
    var work: [SegmentSync]
    /// The count of folder changes that the ticket makes durable; `nil` if all already are.
    var directoryChanges: UInt64?
    /// The leader epochs, if their file needs updating.
    var epochs: (bytes: [UInt8], version: UInt64)?
    /// The error from opening a file that must be synced, if any.
    var failure: FileError?
    /// Whether a power loss could restore rolled-back bytes in the active segment.
    var hasUnsyncedRollback = false
    /// The batches of a small flush, if the tail cache has them; saves the journal a read.
    package var cachedBatches: ByteBuffer?

    /// Whether the flush is so large that small ones should not wait for it.
    package var isLarge: Bool { work.reduce(0) { $0 + $1.range.count } > Self.largeBytes }

    /// Whether there is nothing to sync.
    package var isEmpty: Bool {
        work.isEmpty && directoryChanges == nil && epochs == nil && failure == nil
    }

    /// Performs the syncs, blocking.
    ///
    /// - Throws: `LogError.offline` on any failure except a missing folder, which affects only this log.
    package func perform() throws(LogError) {
        try health.check()
        do throws(FileError) {
            if let failure { throw failure }
            if let (bytes, version) = epochs {
                try folder.writeEpochs(bytes, version: version)
            }
            // S7: a segment counts only once its directory entry is durable.
            if directoryChanges != nil { try folder.sync() }
            for work in work {
                try work.sync()
                work.dropCacheAfterBulkWrite()
            }
        } catch {
            // Only this log's folder was removed.
            if error.code == ENOENT { throw .io(error) }
            // S6: a failed sync takes the log directory offline, so it is never retried as if it were good.
            health.fail("\(error)")
            try health.check()
        }
    }

    /// Flushes several logs of one directory with one or two volume syncs, blocking.
    ///
    /// - Returns: the errors that concern a single log, by its `folder`.
    /// - Throws: `LogError.offline` if the directory has failed.
    @discardableResult
    package static func perform(
        _ tickets: [FlushTicket], on volume: any Volume
    ) throws(LogError) -> [ObjectIdentifier: LogError] {
        for ticket in tickets { try ticket.health.check() }
        var shared: [FlushTicket] = []
        var failures: [ObjectIdentifier: LogError] = [:]
        for ticket in tickets where !ticket.isEmpty {
            // A partition's folder may be a link to another disk.
            if ticket.folder.isOn(volume) {
                shared.append(ticket)
                continue
            }
            // S21: a missing folder must not keep the other logs from being synced.
            do throws(LogError) { try ticket.perform() } catch {
                failures[ObjectIdentifier(ticket.folder)] = error
            }
        }
        if !shared.isEmpty { try sync(volume, for: shared) }
        return failures
    }

    private static func sync(_ volume: any Volume, for tickets: [FlushTicket]) throws(LogError) {
        do throws(FileError) {
            var staged: [FlushTicket] = []
            for ticket in tickets {
                if let failure = ticket.failure { throw failure }
                guard let (bytes, version) = ticket.epochs else { continue }
                do throws(FileError) {
                    if try ticket.folder.stageEpochs(bytes, version: version) {
                        staged.append(ticket)
                    }
                } catch {
                    // A missing folder is detected when its log is next used alone.
                    guard error.code == ENOENT else { throw error }
                }
            }
            if !staged.isEmpty {
                // S7: a replacement file is durable before it is renamed.
                try volume.sync()
                for ticket in staged { try ticket.folder.installEpochs() }
            }
            try volume.sync()
            for ticket in tickets {
                ticket.folder.markSynced()
                for work in ticket.work { work.dropCacheAfterBulkWrite() }
            }
        } catch {
            // It is unknown which log lost data.
            for ticket in tickets { ticket.health.fail("\(error)") }
        }
        // The kernel may have reported an error to another thread instead.
        for ticket in tickets { try ticket.health.check() }
    }

    /// Adds the work of an earlier submitted ticket for the same log.
    package mutating func merge(_ older: FlushTicket) {
        var earlier: [SegmentSync] = []
        for old in older.work {
            guard let index = work.firstIndex(where: { $0.segment == old.segment }) else {
                earlier.append(old)
                continue
            }
            // The journal may submit a ticket after a newer one, and a truncation may have replaced the file since.
            guard older.generation == generation else {
                if older.generation > generation { work[index] = old }
                continue
            }
            let range = work[index].range
            work[index].range =
                min(range.lowerBound, old.range.lowerBound)..<max(range.upperBound, old.size)
            if old.isTrimmed { work[index].isTrimmed = true }
        }
        if !earlier.isEmpty { work = earlier + work }
        directoryChanges = directoryChanges ?? older.directoryChanges
        if epochs == nil { epochs = older.epochs }
        if failure == nil { failure = older.failure }
        generation = max(generation, older.generation)
    }
}

extension Log {
    /// Returns a ticket for the pending syncs, to be performed on another thread and passed to `completeFlush`.
    ///
    /// - Parameters:
    ///   - withEpochs: whether to update the epoch file even if that could wait.
    ///   - keepsCache: pass false if no reader is expected; a flush of 64 KiB or more then drops the new records
    ///     from the page cache, except for the last 1 MiB of the segment.
    package func prepareFlush(withEpochs: Bool = false, keepsCache: Bool = true) -> FlushTicket {
        guard !isUnwritten else {
            return FlushTicket(
                generation: generation, end: logEndOffset, folder: files, health: health, work: [])
        }
        var work: [FlushTicket.SegmentSync] = []
        var failure: FileError?
        // A truncation syncs only one segment, not those before it. The previous segment may also have been rolled
        // since, and need its trimmed size synced.
        let first = max(0, segmentIndex(for: durableOffset) - 1)
        for segment in segments[first...] where !segment.isDurable {
            do throws(FileError) {
                work.append(
                    FlushTicket.SegmentSync(
                        file: try segment.open(), segment: segment.baseOffset,
                        range: min(segment.durableSize, segment.size)..<segment.size,
                        isTrimmed: segment.isTrimUnsynced, keepsCache: keepsCache))
            } catch {
                failure = error
            }
        }
        let changes = directoryChanges
        return FlushTicket(
            generation: generation, end: logEndOffset, folder: files, health: health, work: work,
            directoryChanges: changes.made > changes.durable ? changes.made : nil,
            epochs: needsEpochFile || withEpochs && epochsVersion > files.epochFileVersion
                ? (epochs.encoded, epochsVersion) : nil,
            failure: failure, hasUnsyncedRollback: active.hasUnsyncedRollback,
            cachedBatches: work.count == 1
                ? cachedUnsyncedBatches(byteCount: work[0].range.count) : nil)
    }

    /// Returns the batches above the durable offset, if they are small, cached and exactly `byteCount` long.
    private func cachedUnsyncedBatches(byteCount: Int) -> ByteBuffer? {
        guard byteCount <= FlushTicket.bulkBytes,
            let read = tailCache.read(
                from: durableOffset, below: logEndOffset, maxBytes: byteCount),
            read.end == logEndOffset, read.bytes.readableBytes == byteCount
        else { return nil }
        return read.bytes
    }

    /// Records that `ticket` was performed, and returns the durable offset.
    ///
    /// A ticket from before a truncation is ignored, because its bytes may be gone.
    @discardableResult
    package func completeFlush(_ ticket: FlushTicket) -> Offset {
        guard ticket.generation == generation else { return durableOffset }
        for work in ticket.work {
            let index = segments.lastIndex { $0.baseOffset == work.segment }
            // A segment that was compacted meanwhile is smaller, and durable.
            if let index, work.size <= segments[index].size {
                segments[index].durableSize = max(segments[index].durableSize, work.size)
                if work.isTrimmed { segments[index].markTrimSynced() }
            }
        }
        if let changes = ticket.directoryChanges {
            directoryChanges.durable = max(directoryChanges.durable, changes)
        }
        durableOffset = max(durableOffset, ticket.end)
        return durableOffset
    }

    /// Flushes everything, blocking; for shutdown and tests.
    package func flush() throws(LogError) {
        let ticket = prepareFlush(withEpochs: true)
        try ticket.perform()
        completeFlush(ticket)
    }

    /// Returns the offsets to checkpoint, or `nil` while the log is unavailable.
    ///
    /// S5: recovery points never pass durable data, so both offsets are bounded by `durableOffset`.
    package func checkpoint(highWatermark: Offset) -> LogCheckpoint? {
        guard unavailableReason == nil else { return nil }
        producers.states.forgetEndedTransactions(highWatermark: highWatermark)
        return LogCheckpoint(
            recoveryPoint: recoveryPoint, highWatermark: min(highWatermark, durableOffset),
            generation: generation)
    }
}
