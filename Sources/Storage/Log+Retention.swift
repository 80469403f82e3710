package import Essentials
import Records

/// A topic's retention settings.
package struct RetentionPolicy: Sendable, Hashable {
    /// How long records are kept, by their timestamps (`retention.ms`); `nil` for no limit.
    package var maxAge: Duration?
    /// The size below which retention does not shrink the log (`retention.bytes`); `nil` for no limit.
    package var retentionBytes: Int64?

    package init(maxAge: Duration?, retentionBytes: Int64?) {
        self.maxAge = maxAge
        self.retentionBytes = retentionBytes
    }

    /// Whether retention is unlimited.
    package var removesNothing: Bool { maxAge == nil && retentionBytes == nil }
}

/// A snapshot of a log's fully committed segments, from which retention works on any thread.
package struct RetentionSnapshot: Sendable {
    struct SegmentInfo: Sendable {
        let baseOffset: Offset
        /// The next segment's base offset, or the log end offset.
        let endOffset: Offset
        let size: Int
        /// `nil` if not loaded.
        var maxTimestamp: Int64?
    }

    /// In offset order; the last may be the active segment.
    private(set) var items: [SegmentInfo]
    /// The size of the whole log.
    let byteCount: Int
    let generation: UInt64
    let directory: String
    let fileSystem: any FileSystem
    let indexInterval: Int

    /// Whether no segment can be removed.
    package var isEmpty: Bool { items.isEmpty }

    init(
        items: [SegmentInfo], byteCount: Int, generation: UInt64, directory: String,
        fileSystem: any FileSystem, indexInterval: Int
    ) {
        self.items = items
        self.byteCount = byteCount
        self.generation = generation
        self.directory = directory
        self.fileSystem = fileSystem
        self.indexInterval = indexInterval
    }

    /// Returns the new log start offset under `policy`, or `nil` if nothing expires; may read segment indexes.
    ///
    /// A segment expires by age when its newest record and all earlier segments have. S10: a segment without timestamps
    /// expires by its file's modification time, as in Kafka.
    ///
    /// - Parameter now: milliseconds since 1970.
    package mutating func logStartOffset(
        by policy: RetentionPolicy, now: Int64
    ) throws(LogError) -> Offset? {
        var obsolete = 0
        if let maxAge = policy.maxAge {
            for index in items.indices {
                let newest = try maxTimestamp(of: index)
                let time = newest >= 0 ? newest : try modificationTime(of: index) ?? now
                let (age, overflow) = now.subtractingReportingOverflow(time)
                if !overflow, age > 0, .milliseconds(age) > maxAge {
                    obsolete = index + 1
                    continue
                }
                // A segment that compaction has emptied has a new file, and must not hold back later ones.
                guard newest < 0, try !hasRecords(index) else { break }
            }
        }
        if let retentionBytes = policy.retentionBytes {
            var left = Int64(clamping: byteCount)
            for (index, item) in items.enumerated() {
                left -= Int64(clamping: item.size)
                // Keep the segment if removing it would leave less than `retention.bytes`.
                guard left >= retentionBytes else { break }
                obsolete = max(obsolete, index + 1)
            }
        }
        return obsolete > 0 ? items[obsolete - 1].endOffset : nil
    }

    private mutating func maxTimestamp(of index: Int) throws(LogError) -> Int64 {
        if let known = items[index].maxTimestamp { return known }
        let found = try segment(index).readMaxTimestamp()
        items[index].maxTimestamp = found
        return found
    }

    private func modificationTime(of index: Int) throws(LogError) -> Int64? {
        try io { () throws(FileError) in try fileSystem.modificationTime(of: segment(index).path) }
    }

    /// Whether the segment holds anything but empty batches.
    private func hasRecords(_ index: Int) throws(LogError) -> Bool {
        let segment = self.segment(index)
        var scanner = try segment.scanner(from: segment.start, checksCRC: false, window: 4_096)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .batch(let header, _): if header.recordCount > 0 { return true }
            case .invalid: return true
            case .end: return false
            }
        }
    }

    /// Returns a copy of the segment for this thread.
    private func segment(_ index: Int) -> Segment {
        let item = items[index]
        return Segment(
            baseOffset: item.baseOffset, directory: directory, size: item.size,
            durableSize: item.size, fileSystem: fileSystem, indexInterval: indexInterval)
    }
}

/// A new log start offset to be checkpointed, on any thread.
package struct LogStartTicket: Sendable {
    package let start: Offset
    let folder: String
    let generation: UInt64
    let store: (any LogCheckpointStore)?
    let files: LogFolder
    let health: StorageHealth
    /// The count of folder changes that must be durable first; `nil` if all are.
    let directoryChanges: UInt64?

    /// Checkpoints the log start offset durably, so that no crash can restore the records below it.
    package func perform() throws(LogError) {
        // The segment at the new start must be durable before earlier ones are removed.
        if directoryChanges != nil {
            try health.performIO { () throws(FileError) in try files.sync() }
        }
        // `completeLogStartAdvance` detects a concurrent truncation.
        _ = try store?.raiseLogStart(folder, to: start, generation: generation)
    }
}

/// Segments dropped from a log, whose files are renamed and then removed on any thread.
package struct RetiredSegments: Sendable {
    let names: [SegmentName]
    let folder: LogFolder
    let health: StorageHealth
    package let byteCount: Int

    package var count: Int { names.count }

    /// Renames the files to `.deleted`.
    ///
    /// If that fails, the next start finds them below the log start offset and removes them.
    package func rename() throws(LogError) {
        _ = try health.performIO { () throws(FileError) in try folder.renameRetired() }
    }

    /// Renames and removes the files, and waits until that is durable.
    package func removeDurably() throws(LogError) {
        try rename()
        try remove()
        try health.performIO { () throws(FileError) in try folder.sync() }
    }

    /// Removes the renamed files.
    package func remove() throws(LogError) {
        try health.performIO { () throws(FileError) in
            for name in names { try folder.removeRetired(name) }
        }
    }
}

/// Retention and record deletion.
///
/// `retentionSnapshot` and, on any thread, `RetentionSnapshot.logStartOffset` yield a new log start offset. Apply it with
/// `prepareLogStartAdvance`, `LogStartTicket.perform` on any thread, and `completeLogStartAdvance`, and remove the
/// returned segments on any thread.
extension Log {
    /// Rolls the active segment after `segment.ms` if its first batch has no timestamp.
    ///
    /// Appends roll by timestamps, so such a segment would stay active until it is full, and every append
    /// would renew its modification time. As in Kafka, the age starts again after a restart.
    /// - Parameter now: milliseconds since 1970.
    package func rollByWallClock(now: Int64) throws(LogError) {
        guard let maxAge = config.segmentAge, active.isAppendable,
            let first = active.cachedFirstTimestamp, first < 0
        else { return }
        let since = active.wallClockRollStart ?? now
        active.wallClockRollStart = since
        if CompactionSnapshot.age(of: since, now) > maxAge { try roll() }
    }

    /// Returns a snapshot of the segments that lie entirely below `limit`, possibly including the active one.
    ///
    /// S10: retention removes only whole segments below the high watermark, which `limit` must not exceed.
    package func retentionSnapshot(below limit: Offset) -> RetentionSnapshot {
        var items: [RetentionSnapshot.SegmentInfo] = []
        for (index, segment) in segments.enumerated() {
            let isLast = index == segments.count - 1
            let end = isLast ? logEndOffset : segments[index + 1].baseOffset
            guard end <= limit, !isLast || segment.size > 0 else { break }
            items.append(
                RetentionSnapshot.SegmentInfo(
                    baseOffset: segment.baseOffset, endOffset: end, size: segment.size,
                    maxTimestamp: segment.maxTimestamp))
        }
        return RetentionSnapshot(
            items: items, byteCount: byteCount, generation: generation, directory: directory,
            fileSystem: fileSystem, indexInterval: config.indexIntervalBytes)
    }

    /// Revalidates the log start offset that a snapshot yielded, and returns the offset to use or `nil` if it is stale.
    ///
    /// If all records have expired, the active segment is rolled first, so that an idle topic empties too.
    package func revalidateLogStart(_ start: Offset, by snapshot: RetentionSnapshot)
        throws(LogError)
        -> Offset?
    {
        // The log was truncated since the snapshot.
        guard snapshot.generation == generation else { return nil }
        for item in snapshot.items {
            guard let found = item.maxTimestamp else { continue }
            // The active segment may have grown since.
            for segment in segments.dropLast() where segment.baseOffset == item.baseOffset {
                if segment.maxTimestamp == nil { segment.cache(maxTimestamp: found) }
            }
        }
        guard start > active.baseOffset else { return start }
        guard start == logEndOffset else { return active.baseOffset }
        try roll()
        return start
    }

    /// Whether the snapshot's files may have been removed or replaced.
    package func isOutdated(_ snapshot: RetentionSnapshot) -> Bool {
        unavailableReason != nil || snapshot.generation != generation
            || snapshot.items.first?.baseOffset != segments.first?.baseOffset
    }

    /// Prepares to advance the log start offset to `start`, which must be committed; `nil` if it is already there.
    ///
    /// - Throws: `LogError.offsetOutOfRange` above the durable offset.
    package func prepareLogStartAdvance(_ start: Offset) throws(LogError) -> LogStartTicket? {
        try checkWritable()
        guard start <= durableOffset else {
            throw .offsetOutOfRange(start, valid: durableOffsets)
        }
        // P18: log start offsets never fall.
        guard start > logStartOffset else { return nil }
        // No record of the active segment would remain.
        if start == logEndOffset { try roll() }
        pendingLogStart = max(pendingLogStart ?? start, start)
        let changes = directoryChanges
        return LogStartTicket(
            start: start, folder: folder, generation: generation, store: store, files: files,
            health: health, directoryChanges: changes.made > changes.durable ? changes.made : nil)
    }

    /// The valid log start offsets; the durable offset is below the start until a log that starts mid-batch is flushed.
    var durableOffsets: ClosedRange<Offset> {
        logStartOffset...max(logStartOffset, durableOffset)
    }

    /// Advances the log start offset as a performed ticket says, and returns the segments entirely below it.
    package func completeLogStartAdvance(_ ticket: LogStartTicket) -> RetiredSegments? {
        // A truncation or close has invalidated the ticket.
        guard ticket.generation == generation, unavailableReason == nil else { return nil }
        if let changes = ticket.directoryChanges {
            directoryChanges.durable = max(directoryChanges.durable, changes)
        }
        if pendingLogStart == ticket.start { pendingLogStart = nil }
        guard ticket.start > logStartOffset else { return nil }
        logStartOffset = ticket.start
        // The epoch file has extra entries now, but no wrong ones.
        if epochs.advanceStart(to: ticket.start) { epochsChanged(from: .max) }
        let obsolete = segments[..<segmentIndex(for: ticket.start)]
        guard !obsolete.isEmpty else { return nil }
        let retired = RetiredSegments(
            names: obsolete.map(\.name), folder: files, health: health,
            byteCount: obsolete.reduce(0) { $0 + $1.size })
        recentlyRead.removeAll { read in obsolete.contains { $0 === read } }
        segments.removeFirst(obsolete.count)
        producers.transactions.removeAll(before: segments[0].baseOffset)
        files.retire(retired.names)
        return retired
    }

    /// Advances the log start offset to `offset`, which must be committed, and removes the segments below it.
    ///
    /// Blocks until that is durable; for opening a log, and for tests.
    package func advanceLogStart(to offset: Offset) throws(LogError) {
        guard let ticket = try prepareLogStartAdvance(offset) else { return }
        try ticket.perform()
        try completeLogStartAdvance(ticket)?.removeDurably()
    }
}
