internal import Essentials
internal import NIOCore
internal import Raft
internal import Records
internal import Storage

/// The metadata log on disk: record batches in `__cluster_metadata-0`, as in any partition's log, and beside
/// them the snapshots that stand for the batches that were removed.
///
/// A controller's directory is locked, and remembers how far the log was durable, so that damage can be
/// told from the end of a write that a crash has cut short. An observer's log is a copy that can be fetched
/// again, so it needs neither.
final class MetadataLog {
    static let folder = LogDirectory.metadataFolder

    private let directory: LogDirectory?
    private let log: Log
    /// The checkpoint that this process has written last.
    private var noted: LogCheckpoint?
    /// Everything below is known to be committed, as the directory has noted.
    private(set) var committedOffset: Offset
    /// The epoch of the record before the log's start.
    private(set) var epochBeforeStart: LeaderEpoch

    private init(directory: LogDirectory?, log: Log, epochBeforeStart: LeaderEpoch) {
        self.directory = directory
        self.log = log
        self.epochBeforeStart = epochBeforeStart
        committedOffset = directory?.checkpoint(of: Self.folder).highWatermark ?? 0
    }

    /// What was found on disk.
    struct Found {
        var log: MetadataLog
        var state: LogState
        /// The newest snapshot; the log begins at its end or before.
        var snapshot: SnapshotID?
        var voters: VoterHistory
        /// The records of the snapshot that the directory was formatted with.
        var bootstrapRecords: [[UInt8]] = []
        /// Whether there is any snapshot; a new directory has one as well.
        var hasSnapshot = false
    }

    /// Opens the log, and sees to it that the log and its snapshots together hold everything.
    ///
    /// - Parameter directory: that of a controller; `nil` for an observer.
    static func open(
        directory: LogDirectory?, path: String, segmentBytes: Int, fileSystem: any FileSystem
    ) throws(QuorumError) -> Found {
        var config = LogConfig()
        config.segmentBytes = segmentBytes
        config.tracksProducers = false
        let folder = "\(path)/\(Self.folder)"
        do throws(FileError) {
            try SnapshotFile.removeParts(in: folder, fileSystem)
        } catch {
            throw .storage(.io(error))
        }
        guard directory == nil else {
            return try open(directory, folder, config, fileSystem)
        }
        do throws(QuorumError) {
            return try open(nil, folder, config, fileSystem)
        } catch {
            // An observer's log is a copy: what is damaged is removed and fetched again.
            guard error.isOfMetadataFiles else { throw error }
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
    ) throws(QuorumError) -> Found {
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
            if case .damaged(let offset, _) = report.outcome {
                try? log.close(clean: false)
                throw LogError.damaged(at: offset)
            }
            ids = try Self.snapshots(in: folder, fileSystem)
        } catch {
            if case .damaged(let offset) = error { throw .damagedLog(path: folder, at: offset) }
            throw error.isDamage ? .damagedLog(path: folder, at: 0) : .storage(error)
        }
        let opened = MetadataLog(directory: directory, log: log, epochBeforeStart: .none)
        do throws(QuorumError) {
            return try opened.found(ids, in: folder, fileSystem)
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

    /// Puts together what the log and the snapshots say.
    private func found(
        _ ids: [SnapshotID], in folder: String, _ fileSystem: any FileSystem
    ) throws(QuorumError) -> Found {
        let path = { (id: SnapshotID) in "\(folder)/\(SnapshotFile.name(of: id))" }
        var records: [[UInt8]] = []
        let newest = ids.last { $0.endOffset > 0 }
        switch LogCoverage(
            newest: newest, logStart: log.logStartOffset, logEnd: log.logEndOffset,
            epoch: { self.log.epoch(at: $0) })
        {
        case .whole:
            // Damage at the beginning of the snapshot shows now, and not only when it is loaded.
            if let newest { _ = try SnapshotReader(path: path(newest), fileSystem: fileSystem) }
        case .incomplete:
            throw .missingSnapshot(folder: folder, logStart: log.logStartOffset)
        case .replaceLog(let id):
            // The snapshot has to be whole before anything is removed for its sake.
            var reader = try SnapshotReader(path: path(id), fileSystem: fileSystem)
            try reader.finish()
            do throws(LogError) {
                try reset(to: id)
            } catch {
                throw .storage(error)
            }
        }
        try alignStart(ids)
        // The voters before the log's first record are those of the snapshot that the log starts at, or
        // else of the newest one.
        let base = ids.last { $0.endOffset <= log.logStartOffset } ?? newest
        var voters = VoterHistory(base: nil, baseOffset: nil)
        if let base {
            var reader = try SnapshotReader(path: path(base), fileSystem: fileSystem)
            voters = VoterHistory(
                base: reader.voters, baseOffset: base.endOffset > 0 ? base.endOffset : nil)
            if base.endOffset == 0 {
                while let record = try reader.next() {
                    guard records.count < Self.maxBootstrapRecords else {
                        throw .damagedSnapshot(
                            path: path(base), reason: "more records than any new cluster has")
                    }
                    records.append(record)
                }
            }
        }
        guard let state else { throw .damagedLog(path: folder, at: log.logEndOffset) }
        try readVoters(into: &voters, folder)
        return Found(
            log: self, state: state, snapshot: newest, voters: voters, bootstrapRecords: records,
            hasSnapshot: !ids.isEmpty)
    }

    /// Moves the start of a log that lacks its first records to where a snapshot ends.
    ///
    /// An observer's log starts with its first segment, which may begin below the snapshot's end.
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

    /// More records than any new cluster begins with.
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
                throw error.isDamage ? .damagedLog(path: folder, at: offset) : .storage(error)
            }
            let spans: [BatchSpan]
            do throws(QuorumRecordError) {
                spans = try QuorumBatches.spans(of: bytes)
            } catch {
                throw .damagedLog(path: folder, at: offset)
            }
            for span in spans {
                if let set = span.voters, span.baseOffset >= offset {
                    voters.append(set, at: span.baseOffset)
                }
            }
            guard let next = spans.last.map({ $0.lastOffset + 1 }), next > offset else {
                throw .damagedLog(path: folder, at: offset)
            }
            offset = next
        }
    }

    /// The log as the state machine sees it: its ends, and where the records of each epoch start.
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

    /// Drops the whole log; the next record is the one at the snapshot's end.
    func reset(to id: SnapshotID) throws(LogError) {
        try log.truncateFully(andStartAt: id.endOffset)
        epochBeforeStart = id.epoch
    }

    /// Begins to move the log's start to `offset`; `nil` if the log starts there already, or above.
    ///
    /// The ticket blocks, so another thread performs it.
    func prepareStart(at offset: Offset) throws(LogError) -> LogStartTicket? {
        try log.prepareStart(offset)
    }

    /// Lets the log start where `ticket`, which was performed, says, unless the log was truncated meanwhile;
    /// returns the segments whose files another thread has to remove.
    func completeStart(_ ticket: LogStartTicket) -> RetiredSegments? {
        log.completeStart(ticket)
    }

    var startOffset: Offset { log.logStartOffset }
    var endOffset: Offset { log.logEndOffset }
    var durableOffset: Offset { log.durableOffset }

    func append(_ batch: ByteBuffer, epoch: LeaderEpoch, at offset: Offset) throws(LogError) {
        let headers: [RecordBatchHeader]
        do throws(RecordError) {
            headers = try RecordBatches.headers(of: batch)
        } catch {
            throw .offline("a batch that this node has made is malformed: \(error)")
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

    /// What has to be made durable; `nil` when everything is.
    func prepareFlush() -> FlushTicket? {
        // With the epochs at once: by them a voter knows a rotten one, which could win it an election (R7).
        let ticket = log.prepareFlush(withEpochs: true)
        return ticket.isEmpty ? nil : ticket
    }

    func completeFlush(_ ticket: FlushTicket) {
        log.completeFlush(ticket)
    }

    /// What the directory should note, if that has changed; another thread writes it.
    func newCheckpoint(highWatermark: Offset) -> (LogDirectory, LogCheckpoint)? {
        guard let directory, let checkpoint = log.checkpoint(highWatermark: highWatermark),
            checkpoint != noted
        else { return nil }
        return (directory, checkpoint)
    }

    /// The directory has noted the checkpoint.
    func completeCheckpoint(_ checkpoint: LogCheckpoint) {
        noted = checkpoint
        committedOffset = max(committedOffset, checkpoint.highWatermark)
    }

    /// - Parameter committed: everything below is committed, which is noted for the next start.
    func close(clean: Bool, committed: Offset = 0) throws(LogError) {
        if clean, let directory {
            try log.flush()
            if let checkpoint = log.checkpoint(highWatermark: max(committed, committedOffset)) {
                // Without this note the next start knows less, which is safe.
                try? directory.checkpoint([Self.folder: checkpoint])
            }
            try directory.closeLog(log)
        } else {
            try log.close(clean: clean)
        }
    }
}
