import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// A snapshot of a log that could be compacted.
struct CompactionCandidate: Sendable {
    let replica: Replica
    var snapshot: CompactionSnapshot
    let policy: CompactionPolicy
    /// See `CompactionOptions.purgeLimit`.
    let purgeLimit: Offset
}

/// Compaction: each replica compacts its own log, so replicas may differ in superseded records.
extension Replica {
    /// Returns the work for the cleaner; `nil` if the topic is not compacted or the log is unavailable.
    ///
    /// - Parameter wallClock: milliseconds since 1970.
    func compactionCandidate(wallClock: Int64) -> CompactionCandidate? {
        eventLoop.preconditionInEventLoop()
        guard let log, let policy = settings.compaction, appends.isReady(log) else { return nil }
        do throws(LogError) {
            try log.rollForCompaction(policy, now: wallClock)
        } catch {
            storageFailed(error)
            guard self.log != nil else { return nil }
            environment.logger.warning(
                "failed to roll a segment for compaction; retrying later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
        // Only durable records supersede others, and the topic may have no other reason to flush.
        if log.durableOffset < highWatermark { flusher.schedule() }
        // S9: compaction stays below the last stable offset.
        let snapshot = log.compactionSnapshot(
            below: log.lastStableOffset(highWatermark: highWatermark),
            committedEnd: highWatermark)
        return CompactionCandidate(
            replica: self, snapshot: snapshot, policy: policy,
            purgeLimit: leader?.purgeGuard.limit(brokers: shard.brokers, now: shard.now) ?? .max)
    }

    /// Swaps a compacted segment into the log; returns `nil` if the segment is obsolete.
    func install(_ segment: CompactedSegment) -> RetiredSegments? {
        eventLoop.preconditionInEventLoop()
        guard let log else { return nil }
        if let end = segment.purgedEnd { leader?.purgeGuard.purged(below: end) }
        do throws(LogError) {
            return try log.install(segment)
        } catch {
            storageFailed(error)
            environment.logger.error(
                "failed to install a compacted segment; retrying later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
            return nil
        }
    }

    func compacted(to offset: Offset, _ snapshot: CompactionSnapshot) {
        eventLoop.preconditionInEventLoop()
        log?.markCompacted(to: offset, snapshot)
    }

    /// Handles a compaction error, and returns whether it should be reported and retried.
    func compactionFailed(_ snapshot: CompactionSnapshot, _ error: LogError) -> Bool {
        eventLoop.preconditionInEventLoop()
        // The files may have been truncated or removed meanwhile.
        guard let log, !log.isOutdated(snapshot) else { return false }
        storageFailed(error)
        return offlineReason == nil
    }
}
