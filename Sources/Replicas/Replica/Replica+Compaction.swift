import Essentials
import Logging
import Metadata
import NIOCore
import Replication
import Storage

/// A log that could be compacted, as it was at some moment.
struct CompactionCandidate: Sendable {
    let replica: Replica
    var survey: CompactionSurvey
    let policy: CompactionPolicy
    /// See `CompactionOptions.purgeLimit`.
    let purgeLimit: Offset
}

/// What a replica does for the compaction of its log.
///
/// Each replica compacts its own log, so that below the high watermark replicas may differ in records that
/// have been superseded.
extension Replica {
    /// What there is to compact; `nil` for a topic that isn't compacted, or while the log can't be.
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
                "can't close a segment for compaction, trying again later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
        // Only durable records take the place of others, and the topic may have no other reason to flush.
        if log.durableOffset < highWatermark { flusher.schedule() }
        let survey = log.compactionSurvey(
            below: log.lastStableOffset(highWatermark: highWatermark),
            committedEnd: highWatermark)
        return CompactionCandidate(
            replica: self, survey: survey, policy: policy,
            purgeLimit: leader?.purges.limit(brokers: shard.brokers, now: shard.now) ?? .max)
    }

    /// Lets the log read from what was compacted; `nil` when that is of no use any more.
    func install(_ segment: CompactedSegment) -> RetiredSegments? {
        eventLoop.preconditionInEventLoop()
        guard let log else { return nil }
        if let end = segment.purgedEnd { leader?.purges.purged(below: end) }
        do throws(LogError) {
            return try log.install(segment)
        } catch {
            storageFailed(error)
            environment.logger.error(
                "can't put a compacted segment in place, trying again later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
            return nil
        }
    }

    /// The log is compacted up to `offset`.
    func compacted(to offset: Offset, _ survey: CompactionSurvey) {
        eventLoop.preconditionInEventLoop()
        log?.compacted(to: offset, survey)
    }

    /// Compaction has met with an error; returns whether the replica is still in use, so that it is worth
    /// reporting and trying again.
    func compactionFailed(_ survey: CompactionSurvey, _ error: LogError) -> Bool {
        eventLoop.preconditionInEventLoop()
        // The files that were read may have been cut or removed meanwhile.
        guard let log, !log.isOutdated(survey) else { return false }
        storageFailed(error)
        return offlineReason == nil
    }
}
