package import Essentials

/// Compaction, which runs on another thread and installs its results in the log.
///
/// The steps are `compactionSnapshot`; a `LogCompaction` on any thread; for each segment that it writes, `install` and
/// then `CompactedSegment.finalizeSwap` on any thread; and finally `markCompacted`.
///
/// A compacted log has no gaps: removed batches are replaced by one empty batch per leader epoch
/// (`RecordBatches.placeholder`). Recovery, followers and readers therefore detect missing bytes as in any log, and
/// epochs can still be derived from the batches.
///
/// Replicas compact independently, so below the high watermark they may differ only in superseded records.
extension Log {
    /// Returns the state that a compaction needs.
    ///
    /// - Parameters:
    ///   - limit: the last stable offset.
    ///   - committedEnd: the high watermark.
    package func compactionSnapshot(
        below limit: Offset, committedEnd: Offset? = nil
    ) -> CompactionSnapshot {
        // S9: a key's last value is kept. A record may be removed only in favor of a later one that is durable.
        let limit = min(limit, durableOffset)
        let committedEnd = max(limit, min(committedEnd ?? limit, durableOffset))
        let items = segments.enumerated().map { index, segment in
            let isActive = index == segments.count - 1
            return CompactionSnapshot.SegmentInfo(
                baseOffset: segment.baseOffset,
                endOffset: isActive ? logEndOffset : segments[index + 1].baseOffset,
                size: segment.size, isActive: isActive, maxTimestamp: segment.maxTimestamp)
        }
        return CompactionSnapshot(
            items: items, start: logStartOffset, firstDirty: firstDirtyOffset, limit: limit,
            committedEnd: committedEnd, generation: generation, epochs: epochs,
            config: config, directory: directory, fileSystem: fileSystem, files: files,
            health: health, store: store, producers: Set(producers.states.producers.keys),
            swapGeneration: files.swapGeneration)
    }

    /// Everything below was compacted.
    package var firstDirtyOffset: Offset {
        guard let compactedTo, compactedTo <= logEndOffset else { return logStartOffset }
        return max(compactedTo, logStartOffset)
    }

    /// Rolls the active segment if its first record is overdue, so that an idle topic is compacted too.
    ///
    /// - Parameter now: milliseconds since 1970.
    package func rollForCompaction(_ policy: CompactionPolicy, now: Int64) throws(LogError) {
        let limit = [policy.maxLag, config.segmentAge].compactMap { $0 }.min()
        guard let limit, active.size > 0, let oldest = active.firstTimestamp, oldest >= 0,
            CompactionSnapshot.age(of: oldest, now) > limit
        else { return }
        try roll()
    }

    /// Whether something other than compaction has invalidated the snapshot.
    package func isOutdated(_ snapshot: CompactionSnapshot) -> Bool {
        unavailableReason != nil || snapshot.generation != generation
            || snapshot.start != logStartOffset
    }

    /// Replaces the source segments with `compacted`.
    ///
    /// - Returns: the replaced segments, to be removed after `finalizeSwap`; `nil` if the log has changed since.
    package func install(_ compacted: CompactedSegment) throws(LogError) -> RetiredSegments? {
        guard unavailableReason == nil, compacted.generation == generation,
            let first = segments.firstIndex(where: { $0.baseOffset == compacted.baseOffset }),
            first + compacted.sources.count < segments.count
        else { return nil }
        let old = segments[first..<(first + compacted.sources.count)]
        // Retention may have removed some of the sources.
        guard
            zip(old, compacted.sources).allSatisfy({
                $0.baseOffset == $1.baseOffset && $0.size == $1.size
            }),
            segments[old.endIndex].baseOffset == compacted.endOffset
        else { return nil }
        let segment = Segment(
            baseOffset: compacted.baseOffset, directory: directory, size: compacted.size,
            durableSize: compacted.size, index: compacted.index, fileSystem: fileSystem,
            indexInterval: compacted.index.indexInterval)
        do throws(FileError) {
            guard try files.installSwap(compacted.name) else { return nil }
        } catch {
            // After any other error it is unknown which of the two files has the segment's name.
            guard error.isOutOfSpace else { throw goOffline(.io(error)) }
            throw .io(error)
        }
        let retired = RetiredSegments(
            names: old.dropFirst().map(\.name), folder: files, health: health,
            byteCount: old.reduce(0) { $0 + $1.size } - compacted.size)
        recentlyRead.removeAll { read in old.contains { $0 === read } }
        segments.replaceSubrange(old.indices, with: CollectionOfOne(segment))
        markRecentlyRead(segment)
        tailCache.forget(below: compacted.endOffset)
        files.retire(retired.names)
        // A failure is harmless, and recovery rebuilds the index.
        try? producers.transactions.forget(markers: compacted.removedMarkers)
        return retired
    }

    /// Advances the first dirty offset, which `LogCompaction.finish` has checkpointed.
    package func markCompacted(to offset: Offset, _ snapshot: CompactionSnapshot) {
        guard snapshot.generation == generation else { return }
        compactedTo = offset
    }
}

/// A compacted segment that is not yet installed in its log.
package struct CompactedSegment: Sendable {
    struct Source: Sendable {
        let baseOffset: Offset
        let size: Int
    }

    let sources: [Source]
    let endOffset: Offset
    let size: Int
    let index: SegmentIndex
    let removedMarkers: Set<Offset>
    /// The end of the last batch from which this compaction purged a tombstone or marker; `nil` if there is none.
    package let purgedEnd: Offset?
    let generation: UInt64
    let directory: String
    let fileSystem: any FileSystem
    let folder: LogFolder
    let health: StorageHealth

    var baseOffset: Offset { index.baseOffset }
    var name: SegmentName { SegmentName(baseOffset) }

    /// Completes the swap that `Log.install` started, or cancels it if not installed; blocks, on any thread.
    package func finalizeSwap() throws(LogError) {
        // After a failed sync it is unknown which files are on disk, so all of them stay until the next start.
        try health.check()
        let segment = Segment(
            baseOffset: baseOffset, directory: directory, size: size, durableSize: size,
            index: index, fileSystem: fileSystem, indexInterval: index.indexInterval)
        try health.performIO { () throws(FileError) in
            try folder.finalizeSwap { segment.writeIndex() }
        }
    }
}
