import Essentials
import Records

/// Determines a log's contents when it is opened, and completes operations that a crash interrupted.
struct LogRecovery {
    let directory: String
    let config: LogConfig
    let fileSystem: any FileSystem
    private(set) var checkpoint: LogCheckpoint
    let isClean: Bool
    /// Whether the folder was just created and has only `partition.metadata`.
    let isNew: Bool
    /// Whether all existing files are durable.
    let isSynced: Bool
    /// Whether to check the whole log and end it at the first unreadable batch; otherwise a failed read throws.
    ///
    /// S15: neither case draws a conclusion from a failed read. Nothing is truncated, and neither the corruption marker
    /// nor the epoch file is written, so the next recovery starts from the same facts.
    var stopsAtUnreadableBatch = false

    // Results.
    var report = RecoveryReport()
    private(set) var segments: [Segment] = []
    var epochs = EpochCache()
    private(set) var logStartOffset = Offset(0)
    private(set) var logEndOffset = Offset(0)
    var lastBatchEpoch = LeaderEpoch.none
    /// Segments above corruption, left on disk but not part of the log.
    private(set) var quarantinedSegments: [SegmentName] = []

    /// The suffix of the empty segment that replaces all others in a full truncation.
    static let fullTruncationSuffix = ".anew"

    /// Whether the checkpointed log start offset is above the log end, and must be cleared before the log grows.
    private(set) var isLogStartInvalid = false

    var producers: LogProducers
    /// The names of the producer snapshot and transaction index files.
    private(set) var producerFiles: [String] = []
    /// No batch from this offset on has a producer id.
    private(set) var noProducersFrom = Offset.max

    private var corruptionMarker: CorruptionMarker?
    var hasCorruptionMarker: Bool { corruptionMarker != nil }
    /// Whether only zeros follow the last valid batch.
    private var endsInZeros = false
    /// See `findUntrimmedSegment`.
    private var untrimmedSegment: Offset?
    private(set) var hasEpochFile = false
    /// The contents of the epoch file.
    var storedEpochs: EpochCache?
    /// The epoch of the last batch, if no other scanned header has it.
    var unconfirmedLastEpoch: LeaderEpoch?
    /// The failed reads of the epoch scan, by segment base offset.
    var failedReads: [Offset: SegmentWalk.FailedRead] = [:]

    init(
        directory: String, config: LogConfig, fileSystem: any FileSystem,
        checkpoint: LogCheckpoint, isClean: Bool, isNew: Bool = false, isSynced: Bool
    ) {
        self.directory = directory
        self.config = config
        self.fileSystem = fileSystem
        self.checkpoint = checkpoint
        self.isClean = isClean
        self.isNew = isNew
        self.isSynced = isSynced
        producers = LogProducers(directory: directory, fileSystem: fileSystem)
    }

    mutating func run(closed: ClosedLog? = nil) throws(LogError) {
        if isNew { return try startEmptyLog(at: 0) }
        if isClean, let closed, try restore(closed) { return try recoverProducerState() }
        try collectFiles()
        let firstBase = segments.first?.baseOffset ?? checkpoint.logStartOffset ?? 0
        if segments.isEmpty {
            try startEmptyLog(at: firstBase)
        } else if isClean, !hasCorruptionMarker, try openAfterCleanShutdown() {
            report.outcome = .trusted
        } else {
            findUntrimmedSegment()
            try dropCaches()
            try recoverEpochs(isClean: false)
            try checkSegments()
            if let checkpointed = checkpoint.logStartOffset, checkpointed > logEndOffset,
                !report.isCorrupt
            {
                // No log starts above its durable end, so the checkpoint is wrong and the records below it are live.
                checkpoint.logStartOffset = nil
                isLogStartInvalid = true
                try recoverEpochs(isClean: false)
                try checkSegments()
            }
        }
        findLogStart(firstBase: firstBase)
        try removeObsoleteSegments()
        trimEpochs()
        try recoverProducerState()
        guard report.isCorrupt != hasCorruptionMarker, report.readError == nil else { return }
        try io { () throws(FileError) in
            if hasCorruptionMarker {
                try CorruptionMarker.remove(in: directory, fileSystem)
            } else {
                try CorruptionMarker().write(in: directory, fileSystem)
            }
        }
    }

    // MARK: Files

    private mutating func collectFiles() throws(LogError) {
        try io { () throws(FileError) in try fileSystem.makeDirectories(directory) }
        let names = try finishInterruptedOperations()
        var bases: [SegmentName] = []
        for name in names where name.hasSuffix(".log") {
            guard let segment = SegmentName(name) else {
                throw .unexpectedFile(
                    "\(directory)/\(name)", reason: "a segment's name is 20 digits and .log")
            }
            bases.append(segment)
        }
        let known = Set(bases)
        for name in names {
            if name == CorruptionMarker.fileName {
                do throws(FileError) {
                    corruptionMarker = try CorruptionMarker(readingIn: directory, fileSystem)
                } catch {
                    // A bad sector in the marker must not prevent the repair that it asks for.
                    guard stopsAtUnreadableBatch, error.isUnreadable else { throw .io(error) }
                    corruptionMarker = CorruptionMarker(logEndOffset: .max)
                }
            }
            if name == EpochCache.fileName { hasEpochFile = true }
            if name.hasSuffix(ProducerSnapshots.suffix) || name.hasSuffix(TransactionIndexes.suffix)
            {
                producerFiles.append(name)
            }
            let isLeftover = [".tmp", ".deleted", ".cleaned", ".swap"].contains {
                name.hasSuffix($0)
            }
            let isIndex = name.hasSuffix(".index") || name.hasSuffix(".timeindex")
            let isOrphan = isIndex && !(SegmentName(name).map(known.contains) ?? true)
            guard isLeftover || isOrphan else { continue }
            try io { () throws(FileError) in try fileSystem.remove("\(directory)/\(name)") }
            report.removedFiles.append(name)
        }
        for segment in bases {
            let path = "\(directory)/\(segment.log)"
            let size = try io { () throws(FileError) in try fileSystem.size(of: path) }
            segments.append(
                Segment(
                    baseOffset: segment.baseOffset, directory: directory, size: size ?? 0,
                    durableSize: size ?? 0, fileSystem: fileSystem,
                    indexInterval: config.indexIntervalBytes))
        }
    }

    /// Completes interrupted swaps and full truncations, and returns the resulting file names.
    private mutating func finishInterruptedOperations() throws(LogError) -> [String] {
        var names = try listFiles()
        if names.contains(where: { $0.hasSuffix(".swap") }) {
            let removed = try io { () throws(FileError) in
                try LogFolder.finishSwaps(in: directory, fileSystem)
            }
            report.removedFiles += removed
            names = try listFiles()
        }
        guard names.contains(where: { $0.hasSuffix(Self.fullTruncationSuffix) }) else {
            return names
        }
        try finishFullTruncation(names)
        return try listFiles()
    }

    private func listFiles() throws(LogError) -> [String] {
        try io { () throws(FileError) in try fileSystem.contents(of: directory) }
    }

    /// Completes an interrupted full truncation if it was committed, and rolls it back otherwise.
    private mutating func finishFullTruncation(_ names: [String]) throws(LogError) {
        let prepared = names.filter { $0.hasSuffix(".log\(Self.fullTruncationSuffix)") }
        guard !prepared.isEmpty else { return }
        let old = names.filter { $0.hasSuffix(".log") }
        // Without other segments the new one is the log, regardless of the checkpoint.
        let chosen = prepared.compactMap { SegmentName($0) }.first { name in
            name.baseOffset == checkpoint.logStartOffset || old.isEmpty
        }
        try io { () throws(FileError) in
            for name in prepared
            where name != chosen.map({ $0.log + Self.fullTruncationSuffix }) {
                try fileSystem.remove("\(directory)/\(name)")
            }
            if let chosen {
                for name in old.reversed() { try fileSystem.remove("\(directory)/\(name)") }
                // Sync first, or the next recovery could take restored old segments for the log.
                try fileSystem.syncDirectory(directory)
                try fileSystem.rename(
                    "\(directory)/\(chosen.log)\(Self.fullTruncationSuffix)",
                    to: "\(directory)/\(chosen.log)")
            }
            try fileSystem.syncDirectory(directory)
        }
        report.removedFiles += prepared + (chosen == nil ? [] : old)
    }

    private mutating func startEmptyLog(at start: Offset) throws(LogError) {
        try io { () throws(FileError) in
            segments = [
                try Segment.create(
                    baseOffset: start, directory: directory, fileSystem: fileSystem,
                    indexInterval: config.indexIntervalBytes)
            ]
            if !isNew { try fileSystem.syncDirectory(directory) }
        }
        try end(RecoveredEnd(offset: start, cause: .endOfFiles), in: 0, at: 0, nil)
    }

    // MARK: After a clean shutdown

    /// Restores the log from its summary without reading segments; returns false if the summary does not match.
    private mutating func restore(_ closed: ClosedLog) throws(LogError) -> Bool {
        guard let first = closed.segments.first, let last = closed.segments.last,
            closed.logEndOffset >= checkpoint.minLogEndOffset,
            closed.logStartOffset == max(checkpoint.logStartOffset ?? 0, first.baseOffset)
        else { return false }
        let path = "\(directory)/\(SegmentName(last.baseOffset).log)"
        let size = try io { () throws(FileError) in try fileSystem.size(of: path) }
        guard size == last.size else { return false }
        segments = closed.segments.map { segment in
            Segment(
                baseOffset: segment.baseOffset, directory: directory, size: segment.size,
                durableSize: segment.size, fileSystem: fileSystem,
                indexInterval: config.indexIntervalBytes)
        }
        epochs = EpochCache(closed.epochs)
        hasEpochFile = !closed.epochs.isEmpty
        logStartOffset = closed.logStartOffset
        logEndOffset = closed.logEndOffset
        lastBatchEpoch = closed.lastBatchEpoch
        if !closed.producerFiles.isEmpty {
            // These files may have changed since; their names give the offsets for which they are valid.
            producerFiles = try listFiles().filter {
                $0.hasSuffix(ProducerSnapshots.suffix) || $0.hasSuffix(TransactionIndexes.suffix)
            }
        }
        report.outcome = .trusted
        return true
    }

    /// Finds the end of the last segment; returns false if it is inconsistent with a clean shutdown.
    private mutating func openAfterCleanShutdown() throws(LogError) -> Bool {
        guard let last = segments.last else { return false }
        do throws(LogError) {
            try recoverEpochs(isClean: true)
            var walk = SegmentWalk(last, epochs: epochs, checksCRC: false)
            walk.start = try last.loadIndex().lastLocation
            try walk.run()
            guard walk.corruption == nil, walk.nextOffset >= checkpoint.minLogEndOffset else {
                return false
            }
            logEndOffset = walk.nextOffset
            return true
        } catch {
            guard case .corruptBatch = error else { throw error }
            return false
        }
    }

    // MARK: After an unclean shutdown

    /// The index of the first segment to check, normally the one with the recovery point.
    var firstSegmentToCheck: Int {
        // Any segments may remain below the log start after an interrupted removal. A log marked corrupt is checked
        // from its start, because the corruption may be anywhere.
        let known = max(
            hasCorruptionMarker || stopsAtUnreadableBatch
                ? 0 : untrimmedSegment ?? checkpoint.recoveryPoint,
            checkpoint.logStartOffset ?? 0)
        return segments.lastIndex { $0.baseOffset <= known } ?? 0
    }

    /// Finds a segment that ends at the recovery point and may still have preallocated zeros.
    ///
    /// It may have been active at the checkpoint. A trimmed segment has matching index files.
    private mutating func findUntrimmedSegment() {
        let end = checkpoint.recoveryPoint
        guard let index = segments.firstIndex(where: { $0.baseOffset == end }), index > 0,
            end > checkpoint.logStartOffset ?? 0, !segments[index - 1].hasValidIndexFiles
        else { return }
        untrimmedSegment = segments[index - 1].baseOffset
    }

    /// Drops the page cache, which after a failed sync may hold data that never reached the disk.
    private func dropCaches() throws(LogError) {
        for segment in segments[firstSegmentToCheck...] where segment.size > 0 {
            try io { () throws(FileError) in try segment.open() }.dropCache()
        }
    }

    /// Verifies every batch from the first segment to check (S2), and ends the log after the last valid one (S3).
    private mutating func checkSegments() throws(LogError) {
        let first = firstSegmentToCheck
        var expected = segments[first].baseOffset
        noProducersFrom = expected
        let logStart = checkpoint.logStartOffset ?? 0
        var liveEpochs = epochs
        liveEpochs.advanceStart(to: logStart)
        for index in first..<segments.count {
            let segment = segments[index]
            guard segment.baseOffset == expected else {
                // The first segment starts at `expected`, so `index` is positive.
                return try end(
                    RecoveredEnd(offset: expected, cause: .gap), in: index - 1,
                    at: segments[index - 1].size,
                    .missingRecords(from: expected, to: segment.baseOffset))
            }
            var walk = SegmentWalk(segment, epochs: liveEpochs, checksCRC: true)
            walk.logStart = logStart
            walk.failedRead = failedReads[segment.baseOffset]
            var unreadable = try walk.runAsFarAsReadable()
            report.checkedBytes += walk.end
            if walk.hasProducers { noProducersFrom = .max }
            segment.install(walk.index)
            expected = walk.nextOffset
            var corruption = walk.corruption
            let isLast = index == segments.count - 1
            var isZeroFilled = false
            do throws(FileError) {
                if corruption != nil {
                    isZeroFilled = try segment.open().hasOnlyZeros(from: walk.end)
                }
            } catch {
                guard error.isUnreadable else { throw .io(error) }
                unreadable = .io(error)
            }
            if let unreadable, !stopsAtUnreadableBatch { throw unreadable }
            if isZeroFilled {
                // A power loss leaves zeros, and 0.9.0 wrote them ahead. They are corruption only where records
                // are known to have been: below the marker's end, or below `minLogEndOffset`, which `end` checks.
                if expected < corruptionMarker?.logEndOffset ?? 0 {
                    endsInZeros = isLast
                } else {
                    try io { () throws(FileError) in
                        try segment.excludeZeros(from: walk.end, isLast: isLast)
                    }
                    corruption = nil
                }
            }
            if let reason = unreadable ?? corruption {
                return try end(
                    RecoveredEnd(
                        offset: expected, cause: unreadable == nil ? .badBatch : .unreadable),
                    in: index, at: walk.end, reason)
            }
            if !isSynced { try io { () throws(FileError) in try segment.open().sync() } }
            if index < segments.count - 1 {
                segment.writeIndex()
                segment.release()
            }
        }
        if !isSynced { try io { () throws(FileError) in try fileSystem.syncDirectory(directory) } }
        let last = segments.count - 1
        try end(
            RecoveredEnd(offset: expected, cause: .endOfFiles), in: last, at: segments[last].size,
            nil)
    }

    /// Ends the log at `position` of the segment at `index`, and truncates or quarantines the rest.
    ///
    /// - Parameter reason: the problem with what follows; `nil` if nothing does.
    private mutating func end(
        _ end: RecoveredEnd, in index: Int, at position: Int, _ reason: LogError?
    ) throws(LogError) {
        logEndOffset = end.offset
        let last = segments[index]
        let rest = segments[(index + 1)...]
        segments.removeLast(rest.count)
        let decision = end.decision(
            minLogEndOffset: checkpoint.minLogEndOffset, wasFoundCorrupt: hasCorruptionMarker,
            logStart: checkpoint.logStartOffset ?? 0)
        switch decision {
        case .intact:
            report.outcome = .recovered(truncatedBytes: 0)
        case .truncate:
            let torn = last.size - position
            if torn > 0 { try last.truncate(to: position) }
            try remove(rest, alsoTruncated: torn)
        case .corrupt:
            quarantinedSegments = rest.map(\.name)
            if position < last.size || last.hasPreallocatedSpace {
                last.excludeBytes(from: position)
            }
            report.isOnlyTailMissing = reason == nil || endsInZeros
            report.outcome = .corrupt(
                at: end.offset,
                reason ?? .missingRecords(from: end.offset, to: checkpoint.minLogEndOffset))
        }
    }

    private mutating func remove(
        _ rest: ArraySlice<Segment>, alsoTruncated torn: Int
    ) throws(LogError) {
        // Newest first, so that a crash leaves no gap.
        try io { () throws(FileError) in
            for segment in rest.reversed() { try segment.remove() }
            try fileSystem.syncDirectory(directory)
        }
        report.outcome = .recovered(truncatedBytes: rest.reduce(torn) { $0 + $1.size })
    }

    // MARK: The log start

    private mutating func findLogStart(firstBase: Offset) {
        let start = RecoveredStart(
            first: firstBase, checkpointed: checkpoint.logStartOffset, end: logEndOffset,
            isEndCorrupt: report.isCorrupt)
        logStartOffset = start.offset
        if start.isCheckpointInvalid { isLogStartInvalid = true }
        if start.isCorrupt, let checkpointed = checkpoint.logStartOffset {
            report.outcome = .corrupt(
                at: checkpointed, .missingRecords(from: checkpointed, to: firstBase))
        }
    }

    /// Completes an interrupted removal of segments below the log start offset.
    private mutating func removeObsoleteSegments() throws(LogError) {
        guard let kept = segments.lastIndex(where: { $0.baseOffset <= logStartOffset }), kept > 0
        else { return }
        try io { () throws(FileError) in
            for segment in segments[..<kept] { try segment.remove() }
            try fileSystem.syncDirectory(directory)
        }
        report.removedFiles += segments[..<kept].map(\.name.log)
        segments.removeFirst(kept)
    }
}
