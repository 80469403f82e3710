package import Essentials

/// The append-only log of one partition: segments of record batches in one folder.
///
/// One thread or event loop at a time owns a log and makes every call. Only flushes run elsewhere, between
/// `prepareFlush` and `completeFlush`. Appending never waits for a sync; opening, truncating, advancing the log start
/// offset and closing do.
///
/// Guarantees:
/// - An append is atomic, and takes one write per segment.
/// - Records are durable once they are below `durableOffset`.
/// - Offsets are contiguous, epochs never fall, and reads return what was appended.
/// - After a crash the log ends at a complete, valid batch (S3), and recovery reports any loss below the recovery point
///   as corruption (S4).
package final class Log {
    /// The partition's folder.
    package private(set) var directory: String
    package var config: LogConfig
    let fileSystem: any FileSystem
    let health: StorageHealth
    let store: (any LogCheckpointStore)?

    /// In offset order, ending with the active segment; never empty.
    var segments: [Segment]
    var epochs: EpochCache
    let files: LogFolder
    /// The newest epoch, if at opening only the last batch's header had it, where no checksum covers it.
    ///
    /// The epoch file confirms it unless the log was marked corrupt, because the file may derive from that header.
    package let unconfirmedEpoch: LeaderEpoch?
    /// Whether recovery ended at a failed read, and has not checked the rest.
    let wasOpenedUnreadable: Bool
    /// Whether the epoch file existed when the log was opened.
    private let hadEpochFile: Bool
    /// Counts the changes of `epochs`.
    private(set) var epochsVersion: UInt64 = 0
    /// While the epoch file is stale, the offset below which it is still correct; -1 if none of it is.
    private var epochFileValidEnd = Offset(-1)
    /// The next flush writes the epoch file unless it already has this version.
    private var requestedEpochsVersion: UInt64 = 0
    var tailCache = RecentBatches()
    var producers: LogProducers

    /// The offset of the first readable record.
    package internal(set) var logStartOffset: Offset
    /// The offset that the next record will get.
    package internal(set) var logEndOffset: Offset
    /// Everything below is on stable storage.
    package internal(set) var durableOffset: Offset
    /// The epoch of the last batch; `none` if there has been none since the log was last emptied.
    package internal(set) var lastBatchEpoch: LeaderEpoch

    /// Incremented by each truncation, to invalidate operations that started before it.
    var generation: UInt64
    /// The number of changes to the folder, and the number of those that are durable.
    var directoryChanges: (made: UInt64, durable: UInt64) = (0, 0)
    /// Segments above corruption, which are removed when the log is truncated below them.
    var quarantinedSegments: [SegmentName]
    /// Why the log rejects writes; `nil` while it accepts them.
    var unavailableReason: LogError?
    /// A log start offset whose checkpoint is pending or has failed; not yet in effect.
    var pendingLogStart: Offset?
    /// The last checkpointed end of compaction.
    var compactedTo: Offset?
    /// The most recently read sealed segments, which keep their indexes in memory.
    var recentlyRead: [Segment] = []
    var readLocations = ReadLocationCache()

    private init(
        recovered recovery: LogRecovery, health: StorageHealth,
        store: (any LogCheckpointStore)?
    ) {
        directory = recovery.directory
        config = recovery.config
        fileSystem = recovery.fileSystem
        self.health = health
        self.store = store
        segments = recovery.segments
        epochs = recovery.epochs
        hadEpochFile = recovery.hasEpochFile
        wasOpenedUnreadable = recovery.report.readError != nil
        producers = recovery.producers
        // A log that was closed before its first write was never made durable; see `isUnwritten`.
        let isDurable =
            recovery.isSynced
            && (recovery.hasEpochFile || recovery.segments.contains { $0.size > 0 })
        files = LogFolder(
            path: recovery.directory, fileSystem: recovery.fileSystem, isDurable: isDurable)
        // Have the first flush sync the folder and its contents.
        if !isDurable { directoryChanges.made = 1 }
        logStartOffset = recovery.logStartOffset
        logEndOffset = recovery.logEndOffset
        durableOffset = recovery.logEndOffset
        lastBatchEpoch = recovery.lastBatchEpoch
        quarantinedSegments = recovery.quarantinedSegments
        generation = recovery.checkpoint.generation
        compactedTo = recovery.checkpoint.compactedTo
        if case .corrupt(let offset, _) = recovery.report.outcome {
            unavailableReason = .corrupt(at: offset)
        }
        let latest = recovery.epochs.latest
        let isInFile = recovery.storedEpochs?.latest == latest && !recovery.hasCorruptionMarker
        unconfirmedEpoch = recovery.unconfirmedLastEpoch == latest && !isInFile ? latest : nil
        guard recovery.report.rebuiltEpochs else { return }
        epochsVersion += 1
        epochFileValidEnd = recovery.storedEpochs?.firstAddedEpochStart(of: recovery.epochs) ?? -1
    }

    /// Opens the log in a folder, creating and recovering it as needed.
    ///
    /// `LogDirectory.openLog` supplies the last three parameters for the logs of a log directory.
    ///
    /// - Parameters:
    ///   - isNew: the folder was just created and has only `partition.metadata`; it need not be durable yet.
    ///   - isSynced: all existing files are durable.
    ///   - checkpoint: the log's checkpointed offsets; without them the whole log is checked.
    ///   - store: where the log checkpoints its offsets.
    ///   - health: fails when the disk does.
    package static func open(
        at directory: String, config: LogConfig = LogConfig(),
        fileSystem: any FileSystem = .local, afterCleanShutdown: Bool, isNew: Bool = false,
        isSynced: Bool = false, checkpoint: LogCheckpoint = LogCheckpoint(),
        store: (any LogCheckpointStore)? = nil, health: StorageHealth = StorageHealth()
    ) throws(LogError) -> (Log, RecoveryReport) {
        try open(
            at: directory, config: config, fileSystem: fileSystem,
            afterCleanShutdown: afterCleanShutdown, isNew: isNew, isSynced: isSynced, closed: nil,
            checkpoint: checkpoint, store: store, health: health, options: RecoveryOptions())
    }

    /// - Parameter closed: the log's summary from a clean shutdown, if nothing has changed since.
    static func open(
        at directory: String, config: LogConfig, fileSystem: any FileSystem,
        afterCleanShutdown: Bool, isNew: Bool, isSynced: Bool, closed: ClosedLog?,
        checkpoint: LogCheckpoint, store: (any LogCheckpointStore)?, health: StorageHealth,
        options: RecoveryOptions
    ) throws(LogError) -> (Log, RecoveryReport) {
        try health.check()
        var abandoned = options.abandoned
        var checkpoint = checkpoint
        // S16: raise `minLogEndOffset`, so that recovery must find what was known to be durable and may not truncate it.
        checkpoint.highWatermark = max(checkpoint.highWatermark, abandoned?.durableEnd ?? 0)
        let isSynced = (isSynced || afterCleanShutdown) && abandoned == nil
        var recovery = LogRecovery(
            directory: directory, config: config, fileSystem: fileSystem, checkpoint: checkpoint,
            isClean: afterCleanShutdown, isNew: isNew, isSynced: isSynced)
        var isRewritten = false
        do throws(LogError) {
            do throws(LogError) {
                try abandoned?.rewriteKeptRecords(in: directory, fileSystem)
                isRewritten = true
                try recovery.run(closed: closed)
            } catch {
                guard error.isUnreadable, !options.failsIfUnreadable else { throw error }
                // S15: the unsynced records are dropped only if they themselves are still unreadable.
                do throws(LogError) {
                    if !isRewritten { try abandoned?.rewriteKeptRecords(in: directory, fileSystem) }
                } catch {
                    guard error.isUnreadable else { throw error }
                    abandoned?.keepsUnsynced = false
                }
                recovery = LogRecovery(
                    directory: directory, config: config, fileSystem: fileSystem,
                    checkpoint: checkpoint, isClean: false, isSynced: isSynced)
                recovery.stopsAtUnreadableBatch = true
                try recovery.run()
            }
        } catch {
            throw health.escalate(error)
        }
        let log = Log(recovered: recovery, health: health, store: store)
        // Persist an unconfirmed epoch, so that it is validated only at this start.
        if log.unconfirmedEpoch != nil { log.requestedEpochsVersion = log.epochsVersion }
        // The recovered records are served from now on, so they and their leader epochs must be durable.
        if log.needsEpochFile || (!log.files.isDurable && log.byteCount > 0) { try log.flush() }
        // Clear it before any append, or a later start would treat records below the checkpointed start as deleted.
        if recovery.isLogStartInvalid { try store?.setLogStart(log.folder, to: nil) }
        if let compactedTo = log.compactedTo, compactedTo > log.logEndOffset {
            log.compactedTo = nil
            _ = try store?.setCompacted(log.folder, to: nil, generation: log.generation)
        }
        var report = recovery.report
        if let abandoned, !abandoned.keepsUnsynced, case .recovered(let torn) = report.outcome {
            let end = max(checkpoint.minLogEndOffset, log.logStartOffset)
            let size = log.byteCount
            if end < log.logEndOffset { try log.truncate(to: end) }
            report.outcome = .recovered(truncatedBytes: torn + size - log.byteCount)
        }
        return (log, report)
    }

    /// The name of the log's folder, which identifies it in a log directory.
    package var folder: String { Self.name(of: directory) }

    static func name(of directory: String) -> String {
        String(directory.split(separator: "/").last ?? "")
    }

    /// The bytes of all segments.
    package var byteCount: Int { segments.reduce(0) { $0 + $1.size } }

    package var segmentCount: Int { segments.count }

    /// Whether the log is not known to have been written to, and its folder may not be durable.
    ///
    /// Closing such a log needs no sync. The first flush after an append makes the folder durable.
    var isUnwritten: Bool {
        !hadEpochFile && files.epochFileVersion == 0 && directoryChanges == (1, 0)
            && logEndOffset == 0 && segments.count == 1 && active.size == 0
    }

    var active: Segment {
        invariant(!segments.isEmpty, "the log in \(directory) has no segment")
        return segments[segments.count - 1]
    }

    func checkWritable() throws(LogError) {
        if let unavailableReason { throw unavailableReason }
        try health.check()
    }

    /// Takes the log offline until it is reopened, because the state of its files is unknown.
    ///
    /// The whole log directory fails with it, so that other replicas take over every partition on the disk.
    func goOffline(_ error: LogError) -> LogError {
        let reason = if case .offline(let reason) = error { reason } else { "\(error)" }
        if unavailableReason != .closed { unavailableReason = .offline(reason) }
        health.fail(reason)
        return .offline(reason)
    }

    /// Returns the index of the segment that would contain `offset`.
    func segmentIndex(for offset: Offset) -> Int {
        max(0, segments.partitioningIndex { $0.baseOffset > offset } - 1)
    }

    /// Marks `segment` as recently read, and releases the least recently read one.
    func markRecentlyRead(_ segment: Segment) {
        guard segment !== active else { return }
        if let index = recentlyRead.firstIndex(where: { $0 === segment }) {
            recentlyRead.remove(at: index)
        }
        recentlyRead.append(segment)
        guard recentlyRead.count > 4 else { return }
        let oldest = recentlyRead.removeFirst()
        // A truncation may have made it the active segment.
        if oldest !== active { oldest.release() }
    }

    // MARK: Leader epochs

    /// The epoch of the last batch, or of a newer leader that has not appended yet.
    package var latestEpoch: LeaderEpoch { epochs.latest }

    /// Records that `epoch` starts at `startOffset`, the log end offset.
    package func assignEpoch(_ epoch: LeaderEpoch, startOffset: Offset) {
        if epochs.assign(epoch, startOffset: startOffset) { epochsChanged(from: startOffset) }
    }

    /// Drops trailing empty leader epochs, which a follower must do because no other log has them.
    package func forgetEmptyEpochs() {
        if epochs.truncate(to: logEndOffset) { epochsChanged(from: logEndOffset) }
    }

    /// Records that the epochs changed at and above `offset`; -1 invalidates the whole epoch file.
    func epochsChanged(from offset: Offset) {
        epochFileValidEnd =
            isEpochFileCurrent ? offset : min(epochFileValidEnd, offset)
        epochsVersion += 1
    }

    private var isEpochFileCurrent: Bool { files.epochFileVersion >= epochsVersion }

    /// Whether the next flush must write the epoch file.
    ///
    /// Recovery finds missing epochs in the active segment's headers, so a new leader epoch, of which there may be
    /// thousands at once, costs no extra sync. The file must exist, though: a folder without it counts as never
    /// written.
    var needsEpochFile: Bool {
        guard !isEpochFileCurrent else { return false }
        return epochFileValidEnd < active.baseOffset
            || files.epochFileVersion < requestedEpochsVersion
            || !(hadEpochFile || files.epochFileVersion > 0)
    }

    /// Requests an epoch file write with the next flush, and returns true, if the file holds back the recovery point.
    ///
    /// Above that point recovery takes corruption for a torn write, and a corrupt epoch for a valid one (S4).
    package func requestEpochFile() -> Bool {
        guard recoveryPoint < durableOffset else { return false }
        requestedEpochsVersion = epochsVersion
        return true
    }

    /// The offset below which all records are durable and the epoch file is correct.
    var recoveryPoint: Offset {
        isEpochFileCurrent ? durableOffset : max(0, min(durableOffset, epochFileValidEnd))
    }

    /// Returns the largest epoch in this log not above `epoch`, and its end offset (KIP-101, KIP-279).
    ///
    /// The epoch is `none` if the log is empty or has only newer epochs.
    package func endOffset(for epoch: LeaderEpoch) -> (epoch: LeaderEpoch, endOffset: Offset) {
        epochs.end(for: epoch, logEnd: logEndOffset) ?? (.none, logStartOffset)
    }

    /// Returns the epoch of the record at `offset`, or `none` if unknown.
    package func epoch(at offset: Offset) -> LeaderEpoch {
        offset >= logEndOffset ? .none : epochs.epoch(at: offset)
    }

    // MARK: Closing and deletion

    /// Closes the log.
    ///
    /// - Parameter clean: whether to flush first, so that the next start can skip recovery.
    package func close(clean: Bool) throws(LogError) {
        guard unavailableReason != .closed else { return }
        defer {
            unavailableReason = .closed
            tailCache.removeAll()
        }
        guard clean else { return files.cancelSwaps() }
        if let unavailableReason {
            // Corruption has its own marker; any other failure needs recovery at the next opening.
            guard case .corrupt = unavailableReason else { throw unavailableReason }
        }
        try flush()
        try health.performIO { () throws(FileError) in try files.resolveSwap() }
        // Preallocated space that survives a failure or power loss is not corruption.
        if active.hasPreallocatedSpace { try? active.trim() }
        active.writeIndex()
        closeProducers()
    }

    /// Deletes the log, renaming its folder first so that a crash leaves no partial log.
    package func delete() throws(LogError) {
        let renamed = try markDeleted()
        try io { () throws(FileError) in
            try fileSystem.syncDirectory(parentDirectory(of: renamed))
            try fileSystem.removeRecursively(renamed)
        }
    }

    /// Renames the folder to `.delete` and returns its new path, for removal on another thread.
    ///
    /// A power loss may undo the rename until the parent directory is synced.
    package func markDeleted() throws(LogError) -> String {
        unavailableReason = .closed
        tailCache.removeAll()
        files.cancelSwaps()
        try store?.releaseJournal(folder, below: .max)
        let name = RenamedFolder.deleted.name(for: folder)
        let renamed = "\(parentDirectory(of: directory))/\(name)"
        try health.performIO { () throws(FileError) in try files.delete(renamedTo: renamed) }
        directory = renamed
        return renamed
    }
}

// Sendable: one owner at a time makes every call, and completes its calls before handing the log over.
extension Log: @unchecked Sendable {}
