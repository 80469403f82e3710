import Essentials
import Records

/// Finds out what a log consists of when it is opened, and ends what a crash has interrupted.
struct LogRecovery {
    let directory: String
    let config: LogConfig
    let fileSystem: any FileSystem
    private(set) var checkpoint: LogCheckpoint
    let isClean: Bool
    /// The folder was just made, and there is nothing in it but whose it is; that may wait for the first flush.
    let isNew: Bool
    /// All that is there is durable.
    let isSynced: Bool
    /// Whether to check the whole log and end it at the first unreadable batch; otherwise a failed read throws.
    ///
    /// S15: either way no conclusion is drawn from a failed read. Nothing is truncated because of it, and
    /// neither the damage marker nor the epoch file is written, so the next recovery starts from the same facts.
    var locatesUnreadable = false

    // What it finds.
    var report = RecoveryReport()
    private(set) var segments: [Segment] = []
    var epochs = EpochCache()
    private(set) var logStartOffset = Offset(0)
    private(set) var logEndOffset = Offset(0)
    var lastBatchEpoch = LeaderEpoch.none
    /// Segments above damage: left as they are, and no part of the log.
    private(set) var setAside: [SegmentName] = []

    /// What the name of a segment ends in, after its usual name, that is to replace all others.
    static let anewSuffix = ".anew"

    /// The log start that was noted lies above the log, and must not be found when that has grown.
    private(set) var isLogStartUntrue = false

    /// What is known of producers.
    var producers: LogProducers
    /// The names of the files that tell of them.
    private(set) var producerFiles: [String] = []
    /// No batch from there on has a producer.
    private(set) var quietFrom = Offset.max

    private var damageMarker: DamageMarker?
    var hasDamageMarker: Bool { damageMarker != nil }
    /// Nothing but zeros follows the last good batch.
    private var endsInZeros = false
    /// See `findUncutSegment`.
    private var uncutSegment: Offset?
    private(set) var hasEpochFile = false
    /// What the epoch file said.
    var storedEpochs: EpochCache?
    /// The epoch that only the header of the last batch tells of, as far as headers were read.
    var loneLastEpoch: LeaderEpoch?
    /// Where the search for epochs could not read on, by the segments' base offsets.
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
        if isClean, let closed, try restore(closed) { return try findProducers() }
        try collectFiles()
        let firstBase = segments.first?.baseOffset ?? checkpoint.logStartOffset ?? 0
        if segments.isEmpty {
            try startEmptyLog(at: firstBase)
        } else if isClean, !hasDamageMarker, try openTrusted() {
            report.outcome = .trusted
        } else {
            findUncutSegment()
            try dropCaches()
            try findEpochs(isClean: false)
            try checkSegments()
            if let noted = checkpoint.logStartOffset, noted > logEndOffset, !report.isDamaged {
                // The noted start can't be true, since no log starts above what is durable: the records
                // below it count after all.
                checkpoint.logStartOffset = nil
                isLogStartUntrue = true
                try findEpochs(isClean: false)
                try checkSegments()
            }
        }
        findLogStart(firstBase: firstBase)
        try removeObsoleteSegments()
        finishEpochs()
        try findProducers()
        guard report.isDamaged != hasDamageMarker, report.readError == nil else { return }
        try io { () throws(FileError) in
            if hasDamageMarker {
                try DamageMarker.remove(in: directory, fileSystem)
            } else {
                try DamageMarker().write(in: directory, fileSystem)
            }
        }
    }

    // MARK: Files

    private mutating func collectFiles() throws(LogError) {
        try io { () throws(FileError) in try fileSystem.makeDirectories(directory) }
        let names = try finishChanges()
        var bases: [SegmentName] = []
        for name in names where name.hasSuffix(".log") {
            guard let segment = SegmentName(name) else {
                throw .unexpectedFile(
                    "\(directory)/\(name)", reason: "segments are named by 20 digits")
            }
            bases.append(segment)
        }
        let known = Set(bases)
        for name in names {
            if name == DamageMarker.fileName {
                do throws(FileError) {
                    damageMarker = try DamageMarker(readingIn: directory, fileSystem)
                } catch {
                    // A bad sector in the marker must not prevent the repair that it asks for.
                    guard locatesUnreadable, error.isUnreadable else { throw .io(error) }
                    damageMarker = DamageMarker(logEndOffset: .max)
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
                    interval: config.indexIntervalBytes))
        }
    }

    /// Ends what a crash has interrupted, and returns the names of the files that there are then.
    private mutating func finishChanges() throws(LogError) -> [String] {
        var names = try listFiles()
        if names.contains(where: { $0.hasSuffix(".swap") }) {
            let removed = try io { () throws(FileError) in
                try LogFolder.finishSwaps(in: directory, fileSystem)
            }
            report.removedFiles += removed
            names = try listFiles()
        }
        guard names.contains(where: { $0.hasSuffix(Self.anewSuffix) }) else { return names }
        try finishStartingAnew(names)
        return try listFiles()
    }

    private func listFiles() throws(LogError) -> [String] {
        try io { () throws(FileError) in try fileSystem.contents(of: directory) }
    }

    /// Goes on with a start anew that was interrupted once it was in force, or forgets it.
    private mutating func finishStartingAnew(_ names: [String]) throws(LogError) {
        let prepared = names.filter { $0.hasSuffix(".log\(Self.anewSuffix)") }
        guard !prepared.isEmpty else { return }
        let old = names.filter { $0.hasSuffix(".log") }
        // Without any other segment it is all there is, whatever became of the note.
        let chosen = prepared.compactMap { SegmentName($0) }.first { name in
            name.baseOffset == checkpoint.logStartOffset || old.isEmpty
        }
        try io { () throws(FileError) in
            for name in prepared
            where name != chosen.map({ $0.log + Self.anewSuffix }) {
                try fileSystem.remove("\(directory)/\(name)")
            }
            if let chosen {
                for name in old.reversed() { try fileSystem.remove("\(directory)/\(name)") }
                // First: old segments that a crash brings back would be taken for the log, and not the new
                // one.
                try fileSystem.syncDirectory(directory)
                try fileSystem.rename(
                    "\(directory)/\(chosen.log)\(Self.anewSuffix)",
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
                    interval: config.indexIntervalBytes)
            ]
            if !isNew { try fileSystem.syncDirectory(directory) }
        }
        try end(RecoveredEnd(offset: start, cause: .endOfFiles), in: 0, at: 0, nil)
    }

    // MARK: After a clean stop

    /// Takes the log to be what it was when it was closed, without a look into its files; false if
    /// anything speaks against that.
    private mutating func restore(_ closed: ClosedLog) throws(LogError) -> Bool {
        guard let first = closed.segments.first, let last = closed.segments.last,
            closed.logEndOffset >= checkpoint.floor,
            closed.logStartOffset == max(checkpoint.logStartOffset ?? 0, first.baseOffset)
        else { return false }
        let path = "\(directory)/\(SegmentName(last.baseOffset).log)"
        let size = try io { () throws(FileError) in try fileSystem.size(of: path) }
        guard size == last.size else { return false }
        segments = closed.segments.map { segment in
            Segment(
                baseOffset: segment.baseOffset, directory: directory, size: segment.size,
                durableSize: segment.size, fileSystem: fileSystem,
                interval: config.indexIntervalBytes)
        }
        epochs = EpochCache(closed.epochs)
        hasEpochFile = !closed.epochs.isEmpty
        logStartOffset = closed.logStartOffset
        logEndOffset = closed.logEndOffset
        lastBatchEpoch = closed.lastBatchEpoch
        if !closed.producerFiles.isEmpty {
            // These files may have changed since; their names say for which offsets they are true.
            producerFiles = try listFiles().filter {
                $0.hasSuffix(ProducerSnapshots.suffix) || $0.hasSuffix(TransactionIndexes.suffix)
            }
        }
        report.outcome = .trusted
        return true
    }

    /// Finds the end of the last segment; false if it is not what a clean stop leaves.
    private mutating func openTrusted() throws(LogError) -> Bool {
        guard let last = segments.last else { return false }
        do throws(LogError) {
            try findEpochs(isClean: true)
            var walk = SegmentWalk(last, epochs: epochs, checksCRC: false)
            walk.start = try last.loadIndex().lastPlace
            try walk.run()
            guard walk.flaw == nil, walk.nextOffset >= checkpoint.floor else { return false }
            logEndOffset = walk.nextOffset
            return true
        } catch {
            guard case .corruptBatch = error else { throw error }
            return false
        }
    }

    // MARK: After anything else

    /// The number of the first segment that has to be checked: the one with the recovery point.
    var firstToCheck: Int {
        // Below the log start there may be any of the segments whose removal was interrupted.
        // What was found damaged is looked through from its start: the damage may be anywhere.
        let known = max(
            hasDamageMarker || locatesUnreadable ? 0 : uncutSegment ?? checkpoint.recoveryPoint,
            checkpoint.logStartOffset ?? 0)
        return segments.lastIndex { $0.baseOffset <= known } ?? 0
    }

    /// Looks whether zeros may follow the batches of the segment that ends with the recovery point.
    ///
    /// It may have been the last one when that was noted. When it was cut, its index was written.
    private mutating func findUncutSegment() {
        let end = checkpoint.recoveryPoint
        guard let index = segments.firstIndex(where: { $0.baseOffset == end }), index > 0,
            end > checkpoint.logStartOffset ?? 0, !segments[index - 1].hasFittingIndexFiles
        else { return }
        uncutSegment = segments[index - 1].baseOffset
    }

    /// Makes the next reads come from the disk: after a failed sync memory may still hold what the disk
    /// never got.
    private func dropCaches() throws(LogError) {
        for segment in segments[firstToCheck...] where segment.size > 0 {
            try io { () throws(FileError) in try segment.open() }.dropCache()
        }
    }

    /// Checks every batch from the segment with the recovery point on, and ends the log where they do.
    private mutating func checkSegments() throws(LogError) {
        let first = firstToCheck
        var expected = segments[first].baseOffset
        quietFrom = expected
        let logStart = checkpoint.logStartOffset ?? 0
        var liveEpochs = epochs
        liveEpochs.advanceStart(to: logStart)
        for index in first..<segments.count {
            let segment = segments[index]
            guard segment.baseOffset == expected else {
                // The first one starts where it is expected to, so that there is one before.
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
            if walk.hasProducers { quietFrom = .max }
            segment.install(walk.index)
            expected = walk.nextOffset
            var flaw = walk.flaw
            let isLast = index == segments.count - 1
            var isZeroFilled = false
            do throws(FileError) {
                if flaw != nil { isZeroFilled = try segment.open().hasOnlyZeros(from: walk.end) }
            } catch {
                guard error.isUnreadable else { throw .io(error) }
                unreadable = .io(error)
            }
            if let unreadable, !locatesUnreadable { throw unreadable }
            if isZeroFilled {
                // The log writes zeros ahead of its batches. They are corruption only where records are known to
                // have been: below the end in the marker, or below the floor, which `end` checks.
                if expected < damageMarker?.logEndOffset ?? 0 {
                    endsInZeros = isLast
                } else {
                    try io { () throws(FileError) in
                        try segment.leaveOutZeros(from: walk.end, isLast: isLast)
                    }
                    flaw = nil
                }
            }
            if let reason = unreadable ?? flaw {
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

    /// Lets the log end in the segment at `index`, at `position`, and does what that means for what follows.
    ///
    /// - Parameter reason: what is wrong with what follows; `nil` if nothing does.
    private mutating func end(
        _ end: RecoveredEnd, in index: Int, at position: Int, _ reason: LogError?
    ) throws(LogError) {
        logEndOffset = end.offset
        let last = segments[index]
        let rest = segments[(index + 1)...]
        segments.removeLast(rest.count)
        let verdict = end.verdict(
            floor: checkpoint.floor, wasFoundDamaged: hasDamageMarker,
            logStart: checkpoint.logStartOffset ?? 0)
        switch verdict {
        case .whole:
            report.outcome = .recovered(truncatedBytes: 0)
        case .cut:
            let torn = last.size - position
            if torn > 0 { try last.truncate(to: position) }
            try remove(rest, alsoTruncated: torn)
        case .damaged:
            setAside = rest.map(\.name)
            if position < last.size || last.hasReserve { last.limit(to: position) }
            report.lacksOnlyItsEnd = reason == nil || endsInZeros
            report.outcome = .damaged(
                at: end.offset, reason ?? .missingRecords(from: end.offset, to: checkpoint.floor))
        }
    }

    private mutating func remove(
        _ rest: ArraySlice<Segment>, alsoTruncated torn: Int
    ) throws(LogError) {
        // The newest first: a crash in between leaves no gap.
        try io { () throws(FileError) in
            for segment in rest.reversed() { try segment.remove() }
            try fileSystem.syncDirectory(directory)
        }
        report.outcome = .recovered(truncatedBytes: rest.reduce(torn) { $0 + $1.size })
    }

    // MARK: What is kept beside the batches

    private mutating func findLogStart(firstBase: Offset) {
        let start = RecoveredStart(
            first: firstBase, noted: checkpoint.logStartOffset, end: logEndOffset,
            isEndDamaged: report.isDamaged)
        logStartOffset = start.offset
        if start.isNoteUntrue { isLogStartUntrue = true }
        if start.isDamaged, let noted = checkpoint.logStartOffset {
            report.outcome = .damaged(at: noted, .missingRecords(from: noted, to: firstBase))
        }
    }

    /// Goes on with a removal that was interrupted.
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
