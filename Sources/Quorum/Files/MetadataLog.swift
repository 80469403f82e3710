import Essentials
import NIOCore
import Raft
import Records
import Storage

/// The metadata log on disk: a partition log in `__cluster_metadata-0`, with snapshots for its removed prefix.
///
/// A controller's directory is locked and has a recovery point, which distinguishes corruption from a torn write. An
/// observer's log can be refetched, so it needs neither.
final class MetadataLog {
    static let folder = LogDirectory.metadataFolder

    private let directory: LogDirectory?
    private let log: Log
    /// The last checkpoint that this process wrote.
    private var lastCheckpoint: LogCheckpoint?
    /// The checkpointed high watermark.
    private(set) var committedOffset: Offset
    /// The epoch of the record before the log's start.
    private(set) var epochBeforeStart: LeaderEpoch

    private init(directory: LogDirectory?, log: Log, epochBeforeStart: LeaderEpoch) {
        self.directory = directory
        self.log = log
        self.epochBeforeStart = epochBeforeStart
        committedOffset = directory?.checkpoint(of: Self.folder).highWatermark ?? 0
    }

    /// The state loaded from disk.
    struct Loaded {
        var log: MetadataLog
        var state: LogState
        /// The newest snapshot; the log starts at or before its end.
        var snapshot: SnapshotID?
        var voters: VoterHistory
        /// The records of the bootstrap snapshot.
        var bootstrapRecords: [[UInt8]] = []
        /// Whether any snapshot exists, including the bootstrap snapshot.
        var hasSnapshot = false
    }

    /// Opens the log, and verifies that the log and its snapshots together cover all records.
    ///
    /// - Parameter directory: a controller's log directory; `nil` for an observer.
    static func open(
        directory: LogDirectory?, path: String, segmentBytes: Int, fileSystem: any FileSystem
    ) throws(QuorumError) -> Loaded {
        var config = LogConfig()
        config.segmentBytes = segmentBytes
        config.tracksProducers = false
        let folder = "\(path)/\(Self.folder)"
        do throws(FileError) {
            try SnapshotFile.removePartialFiles(in: folder, fileSystem)
        } catch {
            throw .storage(.io(error))
        }
        guard directory == nil else {
            return try open(directory, folder, config, fileSystem)
        }
        do throws(QuorumError) {
            return try open(nil, folder, config, fileSystem)
        } catch {
            // An observer's log is only a copy: delete it if it is corrupt, and refetch it.
            guard error.requiresRefetch else { throw error }
            do throws(FileError) {
                try fileSystem.removeRecursively(folder)
            } catch {
                throw .storage(.io(error))
            }
            return try open(nil, folder, config, fileSystem)
        }
    }

    private static func open(
        _ directory: LogDirectory?, _ folder: String, _ config: LogConfig,
        _ fileSystem: any FileSystem
    ) throws(QuorumError) -> Loaded {
        let log: Log
        let ids: [SnapshotID]
        do throws(LogError) {
            let report: RecoveryReport
            if let directory {
                (log, report) = try directory.openLog(Self.folder, config: config)
            } else {
                (log, report) = try Log.open(
                    at: folder, config: config, fileSystem: fileSystem, afterCleanShutdown: false)
            }
            if case .corrupt(let offset, _) = report.outcome {
                try? log.close(clean: false)
                throw LogError.corrupt(at: offset)
            }
            ids = try Self.snapshots(in: folder, fileSystem)
        } catch {
            if case .corrupt(let offset) = error { throw .corruptLog(path: folder, at: offset) }
            throw error.isCorruption ? .corruptLog(path: folder, at: 0) : .storage(error)
        }
        let opened = MetadataLog(directory: directory, log: log, epochBeforeStart: .none)
        do throws(QuorumError) {
            return try opened.load(ids, in: folder, fileSystem)
        } catch {
            try? log.close(clean: false)
            throw error
        }
    }

    private static func snapshots(
        in folder: String, _ fileSystem: any FileSystem
    ) throws(LogError) -> [SnapshotID] {
        do throws(FileError) {
            return try SnapshotFile.all(in: folder, fileSystem)
        } catch {
            throw .io(error)
        }
    }

    /// Reconciles the log with the snapshots.
    private func load(
        _ ids: [SnapshotID], in folder: String, _ fileSystem: any FileSystem
    ) throws(QuorumError) -> Loaded {
        let path = { (id: SnapshotID) in "\(folder)/\(SnapshotFile.name(of: id))" }
        var records: [[UInt8]] = []
        let newest = ids.last { $0.endOffset > 0 }
        switch LogCoverage(
            newest: newest, logStart: log.logStartOffset, logEnd: log.logEndOffset,
            epoch: { self.log.epoch(at: $0) })
        {
        case .complete:
            // Detect a corrupt snapshot header now, before the snapshot is loaded.
            if let newest { _ = try SnapshotReader(path: path(newest), fileSystem: fileSystem) }
        case .incomplete:
            throw .missingSnapshot(folder: folder, logStart: log.logStartOffset)
        case .replaceLog(let id):
            // R21: verify the whole snapshot before the log is discarded.
            var reader = try SnapshotReader(path: path(id), fileSystem: fileSystem)
            try reader.finish()
            do throws(LogError) {
                try reset(to: id)
            } catch {
                throw .storage(error)
            }
        }
        try alignStart(ids)
        // The base voter set comes from the snapshot at the log start offset, or else from the newest one.
        let base = ids.last { $0.endOffset <= log.logStartOffset } ?? newest
        var voters = VoterHistory(base: nil, baseOffset: nil)
        if let base {
            var reader = try SnapshotReader(path: path(base), fileSystem: fileSystem)
            voters = VoterHistory(
                base: reader.voters, baseOffset: base.endOffset > 0 ? base.endOffset : nil)
            if base.endOffset == 0 {
                while let record = try reader.next() {
                    guard records.count < Self.maxBootstrapRecords else {
                        throw .corruptSnapshot(
                            path: path(base), reason: "too many records for a bootstrap snapshot")
                    }
                    records.append(record)
                }
            }
        }
        guard let state else { throw .corruptLog(path: folder, at: log.logEndOffset) }
        try readVoters(into: &voters, folder)
        return Loaded(
            log: self, state: state, snapshot: newest, voters: voters, bootstrapRecords: records,
            hasSnapshot: !ids.isEmpty)
    }

    /// Advances a nonzero log start offset to the end of a snapshot.
    ///
    /// An observer's log starts with its first segment, which may start below the snapshot's end.
    private func alignStart(_ ids: [SnapshotID]) throws(QuorumError) {
        guard log.logStartOffset > 0,
            let id = ids.first(where: { $0.endOffset >= log.logStartOffset })
        else { return }
        do throws(LogError) {
            try log.advanceLogStart(to: id.endOffset)
        } catch {
            throw .storage(error)
        }
        epochBeforeStart = id.epoch
    }

    private static let maxBootstrapRecords = 10_000

    /// Finds the voter sets in the log's control batches.
    private func readVoters(
        into voters: inout VoterHistory, _ folder: String
    ) throws(QuorumError) {
        var offset = log.logStartOffset
        while offset < log.logEndOffset {
            let bytes: ByteBuffer
            do throws(LogError) {
                bytes = try log.read(from: offset, below: log.logEndOffset, maxBytes: 1 << 20)
            } catch {
                throw error.isCorruption ? .corruptLog(path: folder, at: offset) : .storage(error)
            }
            let spans: [BatchSpan]
            do throws(QuorumRecordError) {
                spans = try QuorumBatches.spans(of: bytes)
            } catch {
                throw .corruptLog(path: folder, at: offset)
            }
            for span in spans {
                if let set = span.voters, span.baseOffset >= offset {
                    voters.append(set, at: span.baseOffset)
                }
            }
            guard let next = spans.last.map({ $0.lastOffset + 1 }), next > offset else {
                throw .corruptLog(path: folder, at: offset)
            }
            offset = next
        }
    }

    /// The log's offsets and epochs for the state machine; `nil` if they are inconsistent.
    private var state: LogState? {
        var epochs: [EpochStart] = []
        var offset = log.logStartOffset
        while offset < log.logEndOffset {
            let epoch = log.epoch(at: offset)
            let end = log.endOffset(for: epoch).endOffset
            guard epoch != .none, end > offset else { return nil }
            epochs.append(EpochStart(epoch: epoch, startOffset: offset))
            offset = end
        }
        return LogState(
            startOffset: log.logStartOffset, epochBeforeStart: epochBeforeStart,
            endOffset: log.logEndOffset, epochs: epochs)
    }

    /// Discards the log, and restarts it at the snapshot's end offset.
    func reset(to id: SnapshotID) throws(LogError) {
        try log.truncateFully(andStartAt: id.endOffset)
        epochBeforeStart = id.epoch
    }

    /// Prepares to advance the log start offset; `nil` if it is already at or above `offset`.
    ///
    /// The ticket blocks, so it must be performed on another thread.
    func prepareLogStartAdvance(at offset: Offset) throws(LogError) -> LogStartTicket? {
        try log.prepareLogStartAdvance(offset)
    }

    /// Applies a performed ticket, unless the log was truncated since; returns the segments to delete.
    func completeLogStartAdvance(_ ticket: LogStartTicket) -> RetiredSegments? {
        log.completeLogStartAdvance(ticket)
    }

    var startOffset: Offset { log.logStartOffset }
    var endOffset: Offset { log.logEndOffset }
    var durableOffset: Offset { log.durableOffset }

    func append(_ batch: ByteBuffer, epoch: LeaderEpoch, at offset: Offset) throws(LogError) {
        let headers: [RecordBatchHeader]
        do throws(RecordError) {
            headers = try RecordBatches.headers(of: batch)
        } catch {
            throw .offline("a batch created by this node is malformed: \(error)")
        }
        let range = try log.appendAsLeader(batch, headers: headers, leaderEpoch: epoch)
        invariant(
            range.lowerBound == offset, "appended at \(range.lowerBound) instead of \(offset)")
    }

    func appendFetched(_ batches: ByteBuffer) throws(LogError) {
        _ = try log.appendAsFollower(batches)
    }

    func truncate(to offset: Offset) throws(LogError) {
        try log.truncate(to: offset)
    }

    func read(from offset: Offset, below end: Offset, maxBytes: Int) throws(LogError) -> ByteBuffer
    {
        try log.read(from: offset, below: end, maxBytes: maxBytes)
    }

    /// Returns the flush to perform; `nil` if everything is durable.
    func prepareFlush() -> FlushTicket? {
        // R7: flush the epoch file too. It exposes a batch epoch corrupted by bit rot, which could win an election.
        let ticket = log.prepareFlush(withEpochs: true)
        return ticket.isEmpty ? nil : ticket
    }

    func completeFlush(_ ticket: FlushTicket) {
        log.completeFlush(ticket)
    }

    /// Returns the checkpoint for another thread to write; `nil` if it is unchanged.
    func newCheckpoint(highWatermark: Offset) -> (LogDirectory, LogCheckpoint)? {
        guard let directory, let checkpoint = log.checkpoint(highWatermark: highWatermark),
            checkpoint != lastCheckpoint
        else { return nil }
        return (directory, checkpoint)
    }

    /// Records that the checkpoint was written.
    func completeCheckpoint(_ checkpoint: LogCheckpoint) {
        lastCheckpoint = checkpoint
        committedOffset = max(committedOffset, checkpoint.highWatermark)
    }

    /// - Parameter committed: the high watermark to checkpoint for the next start.
    func close(clean: Bool, committed: Offset = 0) throws(LogError) {
        if clean, let directory {
            try log.flush()
            if let checkpoint = log.checkpoint(highWatermark: max(committed, committedOffset)) {
                // If this fails, the next start uses an older checkpoint, which is safe.
                try? directory.checkpoint([Self.folder: checkpoint])
            }
            try directory.closeLog(log)
        } else {
            try log.close(clean: clean)
        }
    }
}
