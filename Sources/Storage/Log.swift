package import Essentials
import NIOCore
import Records

/// The append-only log of one partition: segments of record batches in a folder of their own.
///
/// A log has one owner at a time, a thread or an event loop, which makes every call. Only flushing
/// happens elsewhere: `prepareFlush` makes a ticket, which may be performed on any thread, and
/// `completeFlush` takes it back. Appending never waits for the disk to have written; opening,
/// truncating, moving the log start and closing do.
///
/// What may be relied on:
/// - an append is there whole or not at all, and one write for each segment it goes to;
/// - what was appended is durable once below `durableOffset`, and not before;
/// - offsets rise without a gap, epochs never fall, and what is read is what was appended;
/// - after a crash the log ends at a whole, valid batch, and nothing below the recovery point is
///   missing without `RecoveryReport.damaged`.
package final class Log {
    /// The partition's folder.
    package private(set) var directory: String
    package var config: LogConfig
    let fileSystem: any FileSystem
    let health: StorageHealth
    let store: (any LogCheckpointStore)?

    /// In the order of their offsets, the last being the one that is written; never empty.
    var segments: [Segment]
    var epochs: EpochCache
    let files: LogFolder
    /// The newest epoch, if only the header of the last batch told of it when the log was opened: a header's
    /// epoch has no checksum.
    ///
    /// The file of the epochs confirms it, unless the log was marked as damaged: the file may have it from
    /// that header.
    package let unconfirmedEpoch: LeaderEpoch?
    /// Whether recovery ended at a failed read, and has not checked the rest.
    let wasOpenedUnreadable: Bool
    /// Whether there was a file with epochs when the log was opened.
    private let hadEpochFile: Bool
    /// Counts the changes of `epochs`.
    private(set) var epochsVersion: UInt64 = 0
    /// While the file of the epochs is out of date: up to where it is right all the same; -1 if nothing in it is to be
    /// relied on.
    private var epochFileIsRightBelow = Offset(-1)
    /// The next flush writes the file of the epochs, unless it has this version already.
    private var askedEpochsVersion: UInt64 = 0
    var recent: RecentBatches
    var producers: LogProducers

    /// The offset of the first record that may be read.
    package internal(set) var logStartOffset: Offset
    /// The offset that the next record will get.
    package internal(set) var logEndOffset: Offset
    /// Everything below is on stable storage.
    package internal(set) var durableOffset: Offset
    /// The epoch of the last batch; `none` while there is none since the log was last emptied.
    package internal(set) var lastBatchEpoch: LeaderEpoch

    /// Counts truncations, so that what was under way before one is recognised after it.
    var generation: UInt64
    /// Counts changes to the folder that are not yet durable, and those that are.
    var directoryChanges: (made: UInt64, durable: UInt64) = (0, 0)
    /// Segments above damage, which are removed when the log is truncated below them.
    var setAside: [SegmentName]
    /// Why the log takes nothing; `nil` while it does.
    var refusal: LogError?
    /// A log start that is being noted, or could not be; it is not in force.
    var startBeingNoted: Offset?
    /// Up to where the log was compacted, as it was noted last.
    var compactedTo: Offset?
    /// The older segments that were read last, and keep their index in memory.
    var recentlyRead: [Segment] = []
    var readPlaces = ReadPlaces()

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
        // A log that was closed before anything was written to it was not made durable; see `isUnwritten`.
        let isDurable =
            recovery.isSynced
            && (recovery.hasEpochFile || recovery.segments.contains { $0.size > 0 })
        files = LogFolder(
            path: recovery.directory, fileSystem: recovery.fileSystem, isDurable: isDurable)
        // So that the first flush makes the folder durable, with what is in it.
        if !isDurable { directoryChanges.made = 1 }
        recent = RecentBatches(maxBytes: recovery.config.tailBytes)
        logStartOffset = recovery.logStartOffset
        logEndOffset = recovery.logEndOffset
        durableOffset = recovery.logEndOffset
        lastBatchEpoch = recovery.lastBatchEpoch
        setAside = recovery.setAside
        generation = recovery.checkpoint.generation
        compactedTo = recovery.checkpoint.compactedTo
        if case .damaged(let offset, _) = recovery.report.outcome {
            refusal = .damaged(at: offset)
        }
        let latest = recovery.epochs.latest
        let isInFile = recovery.storedEpochs?.latest == latest && !recovery.hasDamageMarker
        unconfirmedEpoch = recovery.loneLastEpoch == latest && !isInFile ? latest : nil
        guard recovery.report.rebuiltEpochs else { return }
        epochsVersion += 1
        epochFileIsRightBelow = recovery.storedEpochs?.firstMissing(of: recovery.epochs) ?? -1
    }

    /// Opens the log in a folder, which is made if it isn't there, and recovers what needs it.
    ///
    /// Logs of a `LogDirectory` are opened through that, which knows the last three parameters.
    ///
    /// - Parameters:
    ///   - afterCleanShutdown: whether the last owner closed the log in order.
    ///   - isNew: the folder was just made, and there is nothing in it but whose it is; it need not be durable before
    ///     there are records.
    ///   - isSynced: all that is there was made durable since it was written.
    ///   - checkpoint: what is known about the log; without it, all of it is checked.
    ///   - store: where to note what must not be forgotten.
    ///   - health: turns bad when the disk fails.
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

    /// - Parameter closed: what the log was when it was closed, if nothing has been changed since.
    static func open(
        at directory: String, config: LogConfig, fileSystem: any FileSystem,
        afterCleanShutdown: Bool, isNew: Bool, isSynced: Bool, closed: ClosedLog?,
        checkpoint: LogCheckpoint, store: (any LogCheckpointStore)?, health: StorageHealth,
        options: RecoveryOptions
    ) throws(LogError) -> (Log, RecoveryReport) {
        try health.check()
        var abandoned = options.abandoned
        var checkpoint = checkpoint
        // Raises the floor: recovery must find what was known to be durable, and may not truncate it.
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
                // S15: the unsynced records are given up only if they themselves are unreadable, and still are now.
                do throws(LogError) {
                    if !isRewritten { try abandoned?.rewriteKeptRecords(in: directory, fileSystem) }
                } catch {
                    guard error.isUnreadable else { throw error }
                    abandoned?.keepsUnsynced = false
                }
                recovery = LogRecovery(
                    directory: directory, config: config, fileSystem: fileSystem,
                    checkpoint: checkpoint, isClean: false, isSynced: isSynced)
                recovery.locatesUnreadable = true
                try recovery.run()
            }
        } catch {
            throw health.noting(error)
        }
        let log = Log(recovered: recovery, health: health, store: store)
        // An epoch that only a batch tells of is judged once, at this start.
        if log.unconfirmedEpoch != nil { log.askedEpochsVersion = log.epochsVersion }
        // What was found is served from now on, so that it has to be durable, and its leader epochs too.
        if log.needsEpochFile || (!log.files.isDurable && log.byteCount > 0) { try log.flush() }
        // Before anything is appended: a later start would take records below the noted start for removed.
        if recovery.isLogStartUntrue { try store?.setLogStart(log.folder, to: nil) }
        if let compactedTo = log.compactedTo, compactedTo > log.logEndOffset {
            log.compactedTo = nil
            _ = try store?.noteCompacted(log.folder, to: nil, generation: log.generation)
        }
        var report = recovery.report
        if let abandoned, !abandoned.keepsUnsynced, case .recovered(let torn) = report.outcome {
            let end = max(checkpoint.floor, log.logStartOffset)
            let size = log.byteCount
            if end < log.logEndOffset { try log.truncate(to: end) }
            report.outcome = .recovered(truncatedBytes: torn + size - log.byteCount)
        }
        return (log, report)
    }

    /// The name of the log's folder, under which a log directory knows it.
    package var folder: String {
        String(directory.split(separator: "/").last ?? "")
    }

    /// The bytes of all segments.
    package var byteCount: Int { segments.reduce(0) { $0 + $1.size } }

    package var segmentCount: Int { segments.count }

    /// Whether nothing was ever written to the log, as far as is known, and its folder may not be durable.
    ///
    /// Nobody relies on anything in it then, so that closing it need not wait for the disk, however many such logs
    /// there are. The first flush after an append makes the folder durable.
    var isUnwritten: Bool {
        !hadEpochFile && files.writtenEpochs == 0 && directoryChanges == (1, 0)
            && logEndOffset == 0 && segments.count == 1 && active.size == 0
    }

    /// The segment that is written.
    var active: Segment {
        invariant(!segments.isEmpty, "the log in \(directory) has no segment")
        return segments[segments.count - 1]
    }

    func checkWritable() throws(LogError) {
        if let refusal { throw refusal }
        try health.check()
    }

    /// Takes the log offline, since nobody knows the state of its files any more: it takes no records until
    /// it is opened again.
    ///
    /// The whole log directory goes offline with it, so that other replicas take over from every log on
    /// that disk.
    func goOffline(_ error: LogError) -> LogError {
        let reason = if case .offline(let reason) = error { reason } else { "\(error)" }
        if refusal != .closed { refusal = .offline(reason) }
        health.fail(reason)
        return .offline(reason)
    }

    /// The index of the segment that a batch with `offset` lies in, if there is one.
    func segmentIndex(for offset: Offset) -> Int {
        max(0, segments.partitioningIndex { $0.baseOffset > offset } - 1)
    }

    /// Keeps open what reading `segment` opened, and lets go of the one not read for longest.
    func noteRead(_ segment: Segment) {
        guard segment !== active else { return }
        if let index = recentlyRead.firstIndex(where: { $0 === segment }) {
            recentlyRead.remove(at: index)
        }
        recentlyRead.append(segment)
        guard recentlyRead.count > 4 else { return }
        let oldest = recentlyRead.removeFirst()
        // A truncation may have made it the one that is written.
        if oldest !== active { oldest.release() }
    }

    // MARK: Leader epochs

    /// The epoch of the last batch, or of a leader that has begun and not yet appended.
    package var latestEpoch: LeaderEpoch { epochs.latest }

    /// Notes that the leader of `epoch` begins at `startOffset`, the log end offset.
    package func assignEpoch(_ epoch: LeaderEpoch, startOffset: Offset) {
        if epochs.assign(epoch, startOffset: startOffset) { epochsChanged(from: startOffset) }
    }

    /// Forgets the leader epochs at the end of the log in which nothing was appended.
    ///
    /// A follower has to: no other log has them.
    package func forgetEmptyEpochs() {
        if epochs.truncate(to: logEndOffset) { epochsChanged(from: logEndOffset) }
    }

    /// Takes note that `epochs` tell something else than before of what lies at `offset` and above.
    ///
    /// - Parameter offset: -1 if what the file says must not be relied on any more, wherever the log is checked from.
    func epochsChanged(from offset: Offset) {
        epochFileIsRightBelow =
            isEpochFileCurrent ? offset : min(epochFileIsRightBelow, offset)
        epochsVersion += 1
    }

    private var isEpochFileCurrent: Bool { files.writtenEpochs >= epochsVersion }

    /// Whether the file of the epochs has to be brought up to date with the next flush.
    ///
    /// What it does not say is found in the headers of the batches that recovery reads anyway: those of the segment that
    /// is written. So that a new leader epoch, of which there may be thousands at once, costs no more syncs than any other
    /// append. But a folder without that file counts as one that never held a record.
    var needsEpochFile: Bool {
        guard !isEpochFileCurrent else { return false }
        return epochFileIsRightBelow < active.baseOffset || files.writtenEpochs < askedEpochsVersion
            || !(hadEpochFile || files.writtenEpochs > 0)
    }

    /// Has the next flush write the file of the epochs, if its age holds back the recovery point.
    ///
    /// Above that point recovery takes damage for a torn write, and a rotten epoch for a true one (S4).
    /// - Returns: whether a flush is worth it.
    package func askForEpochFile() -> Bool {
        guard recoveryPoint < durableOffset else { return false }
        askedEpochsVersion = epochsVersion
        return true
    }

    /// Up to where recovery need not look: all below is durable, and the file of the epochs is right there.
    var recoveryPoint: Offset {
        isEpochFileCurrent ? durableOffset : max(0, min(durableOffset, epochFileIsRightBelow))
    }

    /// The largest epoch in this log not above `epoch`, and where it ends (KIP-101, KIP-279).
    ///
    /// The epoch is `none` when everything in the log is newer, or the log is empty.
    package func endOffset(for epoch: LeaderEpoch) -> (epoch: LeaderEpoch, endOffset: Offset) {
        epochs.end(for: epoch, logEnd: logEndOffset) ?? (.none, logStartOffset)
    }

    /// The epoch of the record at `offset`; `none` where that is not known.
    package func epoch(at offset: Offset) -> LeaderEpoch {
        offset >= logEndOffset ? .none : epochs.epoch(at: offset)
    }

    // MARK: The end

    /// Closes the log; nothing works afterwards.
    ///
    /// - Parameter clean: whether all is made durable first, so that the next start can trust it.
    package func close(clean: Bool) throws(LogError) {
        guard refusal != .closed else { return }
        defer {
            refusal = .closed
            recent.removeAll()
        }
        guard clean else { return files.cancelSwaps() }
        if let refusal {
            // Damage has its own marker; anything else is looked at when the log is next opened.
            guard case .damaged = refusal else { throw refusal }
        }
        try flush()
        try health.watch { () throws(FileError) in try files.resolveSwap() }
        // What remains of it after a failure, or a power loss, is no damage.
        if active.hasReserve { try? active.giveBackReserve() }
        active.writeIndex()
        closeProducers()
    }

    /// Removes the log for good: renamed first, so that a crash leaves all of it or a leftover.
    package func delete() throws(LogError) {
        let renamed = try markDeleted()
        try io { () throws(FileError) in
            try fileSystem.syncDirectory(parentDirectory(of: renamed))
            try fileSystem.removeRecursively(renamed)
        }
    }

    /// Renames the folder so that it counts as deleted, and returns its new path; what removes it
    /// can take its time on another thread.
    ///
    /// After a power failure the log may be back, unless the directory of the folder has been synced since.
    package func markDeleted() throws(LogError) -> String {
        refusal = .closed
        recent.removeAll()
        files.cancelSwaps()
        let name = RenamedFolder.deleted.name(for: folder)
        let renamed = "\(parentDirectory(of: directory))/\(name)"
        try health.watch { () throws(FileError) in try files.delete(renamedTo: renamed) }
        directory = renamed
        return renamed
    }
}

// Sendable: one owner at a time makes every call, and whoever hands a log over sees to it that the calls
// before are done.
extension Log: @unchecked Sendable {}
