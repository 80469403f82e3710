package import Essentials
import NIOCore
import Records

/// The parameters of a compaction other than the topic's policy.
package struct CompactionOptions: Sendable {
    /// Milliseconds since 1970.
    package var now: Int64
    /// The size of the offset map in bytes (`log.cleaner.dedupe.buffer.size`).
    package var offsetMapBytes = 128 << 20
    /// How long producer state is kept after a producer's last batch.
    package var producerRetention = Duration.seconds(86_400)
    /// Expired tombstones and markers are purged only below this offset, because a follower still copies the rest.
    package var purgeLimit = Offset.max
    /// Called with the bytes read or about to be written, and the progress from 0 to 1; may block, or throw to cancel.
    package var throttle: @Sendable (Int, Double) throws(LogError) -> Void = { _, _ in }

    package init(now: Int64) {
        self.now = now
    }
}

/// What a compaction did.
package struct CompactionSummary: Sendable, Hashable {
    package var bytesBefore = 0
    package var bytesAfter = 0
    package var segmentsBefore = 0
    package var segmentsAfter = 0
    package var keptRecords = 0
    /// Records removed because a later record has the same key.
    package var supersededRecords = 0
    package var removedTombstones = 0
    package var removedMarkers = 0
    /// Records removed because their transaction was aborted.
    package var abortedRecords = 0
    /// Records removed because they have no key, from before the topic was compacted.
    package var keylessRecords = 0
    /// Where the next compaction starts.
    package var endOffset: Offset = 0

    package init() {}

    package var removedRecords: Int {
        supersededRecords + removedTombstones + abortedRecords + keylessRecords
    }
}

/// One compaction of one log, run off the log owner's thread.
///
/// Call `prepare`, then `next` repeatedly, installing each segment and concluding its swap, then `finish`. Segments are
/// processed oldest first, so a tombstone is never removed before the records it deletes.
///
/// S9: each key's last record below `endOffset` is kept, as is everything above. Tombstones and markers outlive the
/// records they refer to by `CompactionPolicy.deleteRetention`. Each producer's last batch is kept even if empty, to
/// preserve its sequence. P24: a batch that lost a tombstone or marker is flagged (`RecordBatchHeader.isPurged`).
package struct LogCompaction: ~Copyable {
    package let snapshot: CompactionSnapshot
    package let policy: CompactionPolicy
    package let options: CompactionOptions
    package private(set) var summary = CompactionSummary()
    /// The end of the range to compact.
    package private(set) var endOffset: Offset

    private let backlog: CompactionBacklog
    private let map: OffsetMap
    private var producers = LastProducerOffsets()
    private var outcomes: TransactionOutcomes?
    /// Producers with transactional records kept since their last marker.
    private var producersAwaitingMarker: Set<Int64> = []
    /// The markers removed from the current output segment.
    private var removedMarkers: Set<Offset> = []
    /// The end of the last purged batch in the current output segment.
    private var purgedEnd: Offset?
    /// The index of the next source segment.
    private var nextItem = 0
    private var progress: CompactionProgress

    package init(
        _ snapshot: CompactionSnapshot, policy: CompactionPolicy, options: CompactionOptions
    ) throws(LogError) {
        var snapshot = snapshot
        backlog = try snapshot.backlog(by: policy, now: options.now)
        self.snapshot = snapshot
        self.policy = policy
        self.options = options
        endOffset = backlog.endOffset
        // A record is smaller than a map entry only in a batch that compresses well.
        map = OffsetMap(memory: options.offsetMapBytes)
        progress = CompactionProgress(
            totalBytes: backlog.cleanBytes + 2 * backlog.dirtyBytes, throttle: options.throttle)
    }

    // MARK: The first pass

    /// Builds the offset map from the dirty range; returns false if there is nothing to compact.
    ///
    /// - Throws: `LogError.corruptBatch` or `missingRecords` if the log is corrupt.
    package mutating func prepare() throws(LogError) -> Bool {
        try snapshot.health.check()
        // Conclude a swap that an earlier compaction left unfinished on a full disk.
        try snapshot.health.performIO { () throws(FileError) in try snapshot.files.finalizeSwap() }
        // Only one swap may be in progress.
        try snapshot.health.performIO { () throws(FileError) in
            try snapshot.files.endFailedSwap(swapGeneration: snapshot.swapGeneration)
        }
        let first = snapshot.firstDirty
        var isFirst = true
        for index in snapshot.items.indices {
            let item = snapshot.items[index]
            guard item.baseOffset < endOffset else { break }
            guard item.endOffset > first else { continue }
            var reader = CompactionReader(snapshot.segment(item), epochs: snapshot.epochs)
            while let (header, batch) = try reader.next(&progress) {
                guard header.nextOffset > first else { continue }
                if outcomes == nil, header.isTransactional, !header.isControl {
                    outcomes = try findOutcomes(from: item)
                    if let undecided = outcomes?.firstUndecided {
                        endOffset = min(endOffset, undecided)
                    }
                }
                guard header.baseOffset < endOffset else { break }
                let full =
                    producers.record(header)
                    ? try mapKeys(header, batch, reader) : max(header.baseOffset, first)
                guard let full else { continue }
                // The map is full. Stop at a segment boundary if possible, because a partly done segment is read again.
                endOffset = isFirst ? full : item.baseOffset
            }
            isFirst = false
        }
        summary.endOffset = endOffset
        return endOffset > first
    }

    /// Adds a batch's keys to the map, and returns the offset of the first record that did not fit.
    private func mapKeys(
        _ header: RecordBatchHeader, _ batch: ByteBuffer, _ reader: CompactionReader
    ) throws(LogError) -> Offset? {
        // Consumers never see these records, so they supersede nothing.
        guard !header.isControl, outcomes?.isAborted(header) != true else { return nil }
        var full: Offset?
        let (first, end) = (snapshot.firstDirty, endOffset)
        do throws(RecordError) {
            try RecordBatches.forEachRecord(of: batch, header) { record in
                guard record.offset < end else { return false }
                guard record.offset >= first else { return true }
                guard let key = record.key, !map.put(key, record.offset) else { return true }
                full = record.offset
                return false
            }
        } catch {
            throw reader.corrupt(error)
        }
        return full
    }

    /// Reads ahead to find the outcome of every transaction with records in the range to compact.
    private mutating func findOutcomes(
        from start: CompactionSnapshot.SegmentInfo
    ) throws(LogError) -> TransactionOutcomes {
        var outcomes = TransactionOutcomes()
        for item in snapshot.items where item.baseOffset >= start.baseOffset {
            guard item.baseOffset < snapshot.committedEnd else { break }
            // Past the range, read only until all its transactions are decided.
            if item.baseOffset >= endOffset,
                outcomes.firstUndecided.map({ $0 >= endOffset }) ?? true
            {
                break
            }
            var reader = CompactionReader(snapshot.segment(item), epochs: snapshot.epochs)
            while let (header, batch) = try reader.next(&progress) {
                guard header.nextOffset <= snapshot.committedEnd else { break }
                outcomes.record(
                    header, marker: header.isControl ? TransactionMarker(ofBatch: batch) : nil)
            }
        }
        return outcomes
    }

    // MARK: The second pass

    /// Writes the next segment that differs from its sources, or returns `nil` after the last.
    ///
    /// The segment is durable and its swap committed. Pass it to `Log.install`, and then call
    /// `CompactedSegment.finalizeSwap` regardless of the result.
    /// - Throws: as `prepare`, and `closed` if the log was truncated or closed.
    package mutating func next() throws(LogError) -> CompactedSegment? {
        while nextItem < snapshot.items.count, snapshot.items[nextItem].baseOffset < endOffset {
            let first = snapshot.items[nextItem]
            var writer = CompactionWriter(snapshot, base: first.baseOffset)
            removedMarkers = []
            purgedEnd = nil
            var isCommitting = false
            do throws(LogError) {
                var sources: [CompactedSegment.Source] = []
                var last = first
                while nextItem < snapshot.items.count,
                    snapshot.items[nextItem].baseOffset < endOffset
                {
                    let item = snapshot.items[nextItem]
                    guard sources.isEmpty || writer.hasCapacity(for: item) else { break }
                    try filter(item, into: &writer)
                    sources.append(.init(baseOffset: item.baseOffset, size: item.size))
                    last = item
                    nextItem += 1
                }
                try writer.finish(progress)
                summary.segmentsBefore += sources.count
                summary.segmentsAfter += 1
                summary.bytesBefore += sources.reduce(0) { $0 + $1.size }
                summary.bytesAfter += writer.size
                guard writer.isChanged || sources.count > 1 else {
                    writer.discard()
                    continue
                }
                try writer.sync()
                let segment = CompactedSegment(
                    sources: sources, endOffset: last.endOffset, size: writer.size,
                    index: writer.index, removedMarkers: removedMarkers, purgedEnd: purgedEnd,
                    generation: snapshot.generation,
                    directory: snapshot.directory, fileSystem: snapshot.fileSystem,
                    folder: snapshot.files, health: snapshot.health)
                try snapshot.store?.releaseJournal(snapshot.files.name, below: segment.endOffset)
                isCommitting = true
                let isCommitted = try snapshot.health.performIO { () throws(FileError) in
                    try snapshot.files.commitSwap(
                        segment.name, end: segment.endOffset,
                        swapGeneration: snapshot.swapGeneration)
                }
                isCommitting = false
                guard isCommitted else { throw .closed }
                return segment
            } catch {
                // During the commit, a swap marker may already refer to the file.
                if !isCommitting { writer.discard() }
                throw error
            }
        }
        return nil
    }

    private mutating func filter(
        _ item: CompactionSnapshot.SegmentInfo, into writer: inout CompactionWriter
    ) throws(LogError) {
        var reader = CompactionReader(snapshot.segment(item), epochs: snapshot.epochs)
        while let (header, batch) = try reader.next(&progress) {
            let decision: BatchDecision
            do throws(RecordError) {
                decision = try decide(header, batch)
            } catch {
                throw reader.corrupt(error)
            }
            try writer.add(header, batch, decision, &progress)
        }
        guard reader.nextOffset == item.endOffset else {
            throw .missingRecords(from: reader.nextOffset, to: item.endOffset)
        }
    }

    private mutating func decide(
        _ header: RecordBatchHeader, _ batch: ByteBuffer
    ) throws(RecordError) -> BatchDecision {
        if header.isPlaceholder { return .dropped(isPurged: header.isPurged) }
        guard header.baseOffset < endOffset else {
            track(kept: header)
            return .kept
        }
        if header.isControl { return try decideMarker(header, batch) }
        guard header.recordCount > 0 else {
            return isLast(header) ? .kept : .dropped(isPurged: header.isPurged)
        }
        return try decideRecords(header, batch, mayPurge: header.nextOffset <= options.purgeLimit)
    }

    private mutating func decideRecords(
        _ header: RecordBatchHeader, _ batch: ByteBuffer, mayPurge: Bool
    ) throws(RecordError) -> BatchDecision {
        let before = summary
        var filtered = try filtering(header, batch, mayPurge: mayPurge)
        let purges = summary.removedTombstones > before.removedTombstones
        if purges, case .changed(let rest, let new) = filtered, !new.isPurged {
            filtered = try RecordBatches.filtering(
                rest, new, deleteHorizon: RecordBatchHeader.purgedHorizon, isKept: { _ in true })
            // P24: no purge without its mark. A compressed batch may be too large to take one.
            if case .unchanged = filtered {
                summary = before
                return try decideRecords(header, batch, mayPurge: false)
            }
        }
        if purges { purgedEnd = header.nextOffset }
        switch filtered {
        case .unchanged:
            track(kept: header)
            return .kept
        case .changed(let batch, let new):
            track(kept: new)
            return .replaced(batch, new)
        case .emptied:
            let isPurged = purges || header.isPurged
            guard isLast(header) else { return .dropped(isPurged: isPurged) }
            let (batch, new) = RecordBatches.emptied(header, isPurged: isPurged)
            return .replaced(batch, new)
        }
    }

    /// Whether the batch may be its producer's last, which determines the next sequence.
    private func isLast(_ header: RecordBatchHeader) -> Bool {
        guard header.producerID >= 0 else { return false }
        // For producers without state, the record's age decides, as it did for their expiry.
        let isKnown = snapshot.producers.contains(header.producerID)
        guard
            isKnown
                || header.maxTimestamp >= 0
                    && CompactionSnapshot.age(of: header.maxTimestamp, options.now)
                        < options.producerRetention
        else { return false }
        return producers.isLast(header)
    }

    private mutating func track(kept header: RecordBatchHeader) {
        guard header.isTransactional else { return }
        if header.isControl {
            producersAwaitingMarker.remove(header.producerID)
        } else if header.recordCount > 0 {
            producersAwaitingMarker.insert(header.producerID)
        }
    }

    private mutating func decideMarker(
        _ header: RecordBatchHeader, _ batch: ByteBuffer
    ) throws(RecordError) -> BatchDecision {
        // Keep the marker while records of its transaction remain, because only it says that they were committed.
        guard producersAwaitingMarker.remove(header.producerID) == nil else { return .kept }
        if let horizon = header.deleteHorizon, horizon <= options.now {
            guard !isLast(header), header.nextOffset <= options.purgeLimit else { return .kept }
            summary.removedMarkers += 1
            removedMarkers.insert(header.lastOffset)
            purgedEnd = header.nextOffset
            return .dropped(isPurged: true)
        }
        let filtered = try RecordBatches.filtering(
            batch, header, deleteHorizon: newHorizon, isKept: { _ in true })
        guard case .changed(let batch, let new) = filtered else { return .kept }
        return .replaced(batch, new)
    }

    private var newHorizon: Int64 {
        let (horizon, overflow) = options.now.addingReportingOverflow(
            policy.deleteRetention.wholeMilliseconds)
        return overflow ? .max : max(horizon, RecordBatchHeader.purgedHorizon + 1)
    }

    private mutating func filtering(
        _ header: RecordBatchHeader, _ batch: ByteBuffer, mayPurge: Bool
    ) throws(RecordError) -> FilteredBatch {
        let isAborted = outcomes?.isAborted(header) ?? false
        let isPastHorizon = header.deleteHorizon.map { $0 <= options.now } ?? false
        var counts = summary
        let (map, end) = (map, endOffset)
        // A tombstone above `endOffset` gets no horizon, because the records it deletes may outlive that.
        let horizon = header.nextOffset > end ? nil : newHorizon
        let filtered = try RecordBatches.filtering(batch, header, deleteHorizon: horizon) {
            record in
            if isAborted {
                counts.abortedRecords += 1
                return false
            }
            if record.offset < end {
                guard let key = record.key else {
                    counts.keylessRecords += 1
                    return false
                }
                if let last = map.offset(of: key), last > record.offset {
                    counts.supersededRecords += 1
                    return false
                }
                if record.isTombstone, isPastHorizon, mayPurge {
                    counts.removedTombstones += 1
                    return false
                }
            }
            counts.keptRecords += 1
            return true
        }
        summary = counts
        return filtered
    }

    // MARK: Completion

    /// Durably checkpoints the end of compaction; returns false if the log was truncated meanwhile.
    package func finish() throws(LogError) -> Bool {
        guard let store = snapshot.store else { return true }
        return try store.setCompacted(
            snapshot.folder, to: endOffset, generation: snapshot.generation)
    }
}
