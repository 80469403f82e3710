import Configuration
package import Essentials

/// A topic's compaction settings.
package struct CompactionPolicy: Sendable, Hashable {
    /// The fraction of dirty bytes above which compaction is due (`min.cleanable.dirty.ratio`).
    package var minDirtyRatio = NodeConfiguration.defaults.minCleanableDirtyRatio
    /// The minimum age of a record before it is compacted (`min.compaction.lag.ms`).
    package var minLag = NodeConfiguration.defaults.minCompactionLag
    /// A dirty record older than this makes compaction due at any ratio (`max.compaction.lag.ms`).
    package var maxLag = NodeConfiguration.defaults.maxCompactionLag
    /// How long tombstones and transaction markers outlive the records they refer to (`delete.retention.ms`).
    ///
    /// A consumer that lags further misses them. A replica that was offline for longer refetches the whole log (P24).
    package var deleteRetention = NodeConfiguration.defaults.deleteRetention

    package init() {}
}

/// A snapshot of a log's segments, from which compaction works on any thread.
package struct CompactionSnapshot: Sendable {
    struct SegmentInfo: Sendable {
        let baseOffset: Offset
        /// The next segment's base offset, or the log end offset.
        let endOffset: Offset
        let size: Int
        let isActive: Bool
        /// `nil` if not loaded.
        var maxTimestamp: Int64?
    }

    /// In offset order; the last is the active segment.
    var items: [SegmentInfo]
    /// The log start offset.
    let start: Offset
    /// The end of the last compaction.
    let firstDirty: Offset
    /// Everything below is committed, durable, and part of no open transaction.
    let limit: Offset
    /// Everything below is committed; transaction markers are read up to here.
    let committedEnd: Offset
    let generation: UInt64
    let epochs: EpochCache
    let config: LogConfig
    let directory: String
    let fileSystem: any FileSystem
    let files: LogFolder
    let health: StorageHealth
    let store: (any LogCheckpointStore)?
    /// The producers that the log has state for.
    let producers: Set<Int64>
    /// The `LogFolder.swapGeneration` that must still be current to replace segments.
    let swapGeneration: UInt64

    package var folder: String { String(directory.split(separator: "/").last ?? "") }
}

/// The compaction work that a log has.
package struct CompactionBacklog: Sendable, Hashable {
    package var firstDirtyOffset: Offset
    /// The end of the cleanable range.
    package var endOffset: Offset
    /// The size of the compacted segments.
    package var cleanBytes: Int
    /// The size of the dirty, cleanable segments.
    package var dirtyBytes: Int
    /// Whether a record has exceeded `max.compaction.lag.ms`.
    package var isOverdue: Bool

    package var dirtyRatio: Double {
        dirtyBytes == 0 ? 0 : Double(dirtyBytes) / Double(cleanBytes + dirtyBytes)
    }

    /// Whether compaction should run now.
    package func isDue(by policy: CompactionPolicy) -> Bool {
        dirtyBytes > 0 && (isOverdue || dirtyRatio > policy.minDirtyRatio)
    }
}

extension CompactionSnapshot {
    /// Returns the work to do under `policy`; may read segment indexes.
    ///
    /// - Parameter now: milliseconds since 1970.
    package mutating func backlog(
        by policy: CompactionPolicy, now: Int64
    ) throws(LogError) -> CompactionBacklog {
        var need = CompactionBacklog(
            firstDirtyOffset: firstDirty, endOffset: firstDirty, cleanBytes: 0, dirtyBytes: 0,
            isOverdue: false)
        var hasSeenOldest = false
        for index in items.indices {
            let item = items[index]
            guard item.endOffset > firstDirty else {
                need.cleanBytes += item.size
                continue
            }
            // S9: compaction stays off the active segment and below the LSO, which bounds `limit`.
            guard !item.isActive, item.endOffset <= limit else { break }
            if policy.minLag > .zero {
                let newest = try maxTimestamp(of: index)
                guard newest < 0 || Self.age(of: newest, now) >= policy.minLag else { break }
            }
            if let maxLag = policy.maxLag, !hasSeenOldest,
                let oldest = segment(item).firstTimestamp, oldest >= 0
            {
                hasSeenOldest = true
                need.isOverdue = Self.age(of: oldest, now) > maxLag
            }
            need.dirtyBytes += item.size
            need.endOffset = item.endOffset
        }
        return need
    }

    /// Returns the age of `timestamp`, which is negative if its clock was ahead.
    static func age(of timestamp: Int64, _ now: Int64) -> Duration {
        let (age, overflow) = now.subtractingReportingOverflow(timestamp)
        return .milliseconds(overflow ? .max : age)
    }

    /// Returns a copy of the segment for this thread.
    func segment(_ item: SegmentInfo) -> Segment {
        Segment(
            baseOffset: item.baseOffset, directory: directory, size: item.size,
            durableSize: item.size, fileSystem: fileSystem,
            indexInterval: config.indexIntervalBytes,
            copyOf: Segment.Identity())
    }

    private mutating func maxTimestamp(of index: Int) throws(LogError) -> Int64 {
        if let known = items[index].maxTimestamp { return known }
        let found = try segment(items[index]).readMaxTimestamp()
        items[index].maxTimestamp = found
        return found
    }
}
