import Configuration
import Essentials
import Logging
import NIOCore
import Records
import Replication
import Storage

/// A leader's fetch response for one partition, together with the fetch that it responds to.
struct FollowerDelivery: Sendable {
    typealias Content = FollowerResponse.Content

    /// The position that was fetched.
    var requested: PartitionFollower.Position
    var leaderEpoch: LeaderEpoch
    var fetchOffset: Offset
    var highWatermark: Offset
    var logStartOffset: Offset
    var content: Content
}

/// The result of applying a `FollowerDelivery`.
enum FollowerAppendResult {
    /// The replica's new position; `isUnsynced` if a flush or an advance of the log start offset is pending.
    case applied(PartitionFollower.Position, isUnsynced: Bool)
    /// Nothing changed, or the replica no longer follows in that epoch.
    case ignored
    /// Fetch again after a backoff.
    case failed
    /// The disk is full.
    case full
}

extension Replica {
    /// Applies a leader's fetch response.
    func receive(_ delivery: FollowerDelivery) -> FollowerAppendResult {
        eventLoop.preconditionInEventLoop()
        switch phase {
        case .offline: return repair.probeCompleted(delivery)
        // The log is being moved or truncated.
        case .paused: return .failed
        case .opening, .closed: return .ignored
        case .open(let opened, .following(let follower)):
            // P9: ignore a response to a fetch of an earlier leader epoch.
            guard follower.leaderEpoch == delivery.requested.leaderEpoch else { return .ignored }
            return receive(delivery, for: follower, opened)
        case .open: return .ignored
        }
    }

    private func receive(
        _ delivery: FollowerDelivery, for follower: FollowingReplica, _ opened: OpenedLog
    ) -> FollowerAppendResult {
        let log = opened.log
        var delivery = delivery
        if case .batches(let bytes) = delivery.content {
            // The leader's log may have been compacted across the end of this one.
            delivery.content = .batches(
                RecordBatches.trimmingPlaceholder(bytes, to: log.logEndOffset))
        }
        if opened.disk.isFull, case .batches(let bytes) = delivery.content,
            bytes.readableBytes > 0
        {
            // Adopting the leader's log start offset frees space.
            _ = retention.follow(leaderStart: delivery.logStartOffset)
            return .full
        }
        guard let content = content(of: delivery) else { return .failed }
        let response = PartitionFollower.Response(
            leaderEpoch: delivery.leaderEpoch, fetchOffset: delivery.fetchOffset,
            lastFetchedEpoch: delivery.requested.lastFetchedEpoch,
            highWatermark: delivery.highWatermark, logStartOffset: delivery.logStartOffset,
            content: content)
        let action = follower.core.received(
            response,
            epochEnd: { epoch in
                let end = log.endOffset(for: epoch)
                return EpochEnd(epoch: end.epoch, endOffset: end.endOffset)
            })
        do throws(LogError) {
            return try perform(action, delivery, for: follower, log)
        } catch {
            if followingFailed(error) == .diskFull { return .full }
            return .failed
        }
    }

    /// Updates the fetcher's throttling, because a new replica can join and leave the ISR within one leader epoch.
    func updateFetcherThrottling() {
        guard let follower, let assignment else { return }
        environment.fetchers.update(
            id, leader: follower.leader, isCopying: assignment.isCopying(environment.nodeID))
    }

    /// Handles a storage error while applying a fetch response.
    @discardableResult
    func followingFailed(_ error: LogError) -> StorageErrorDecision {
        let decision = storageFailed(error)
        // A full disk is logged when it becomes full.
        if offlineReason == nil, decision != .diskFull {
            warnOnce("replication failed; retrying", "\(error)")
        }
        return decision
    }

    private func content(of delivery: FollowerDelivery) -> PartitionFollower.Response.Content? {
        switch delivery.content {
        case .diverging(let end):
            return .diverging(end)
        case .purged, .failed(.offsetOutOfRange):
            return .outOfRange
        case .failed(let code):
            environment.logger.debug(
                "the leader rejected the fetch",
                metadata: ["partition": "\(name)", "error": "\(code.name)"])
            return nil
        case .batches(let bytes):
            guard bytes.readableBytes > 0 else { return .batches(nil) }
            do throws(RecordError) {
                return .batches(try Self.summary(of: bytes))
            } catch {
                reject("\(error)")
                return nil
            }
        }
    }

    /// Summarizes the batches for the core; the log checks their CRCs (P10).
    private static func summary(
        of bytes: ByteBuffer
    ) throws(RecordError) -> PartitionFollower.Batches {
        var index = bytes.readerIndex
        var summary: PartitionFollower.Batches?
        while index < bytes.writerIndex {
            let header = try RecordBatchHeader(bytes, at: index)
            if var seen = summary {
                seen.endOffset = header.nextOffset
                seen.lastEpoch = header.leaderEpoch
                summary = seen
            } else {
                summary = PartitionFollower.Batches(
                    baseOffset: header.baseOffset, endOffset: header.nextOffset,
                    firstEpoch: header.leaderEpoch, lastEpoch: header.leaderEpoch)
            }
            index += header.totalSize
        }
        guard let summary else { throw .noBatches }
        return summary
    }

    private func perform(
        _ action: PartitionFollower.Action, _ delivery: FollowerDelivery,
        for follower: FollowingReplica, _ log: Log
    ) throws(LogError) -> FollowerAppendResult {
        if case .purged = delivery.content, case .restart = action {
            environment.logger.warning(
                """
                the leader has purged tombstones or transaction markers that this replica never received \
                (delete.retention.ms); copying the whole log again
                """,
                metadata: ["partition": "\(name)", "logEndOffset": "\(log.logEndOffset)"])
        } else if let lost = follower.core.committedRecordsLost(by: action) {
            reportLoss(of: lost, to: follower)
        }
        switch action {
        case .ignore:
            return .ignored
        case .refuse(let violation):
            reject("\(violation)")
            return .failed
        case .nothingNew:
            break
        case .append:
            guard case .batches(let bytes) = delivery.content else { return .ignored }
            guard appends.isReady(log) else { return .failed }
            let offsets = try log.appendAsFollower(
                bytes, leaderEpoch: delivery.requested.leaderEpoch)
            shard.replicationCounts.receivedBytes += bytes.readableBytes
            follower.lastWarning = nil
            follower.core.appended(to: offsets.upperBound, lastEpoch: log.latestEpoch)
            timer.arm()
        case .truncate(let end):
            // P24: after an unclean election, compaction may have removed records in favour of those that are lost.
            let mayLackRecords =
                settings.compaction != nil
                && end < max(follower.highWatermark, log.firstDirtyOffset)
            return truncate(mayLackRecords ? .restart(at: log.logStartOffset) : .truncate(to: end))
        // P7: followers truncate where the leader epochs diverge, never to the high watermark.
        case .restart(let start):
            return truncate(.restart(at: start))
        }
        let isUnsynced =
            settings.flushPolicy == .commit
            && follower.core.durableEnd < follower.core.logEndOffset
        if isUnsynced {
            flusher.schedule()
        } else if settings.flushPolicy == .interval {
            flusher.recordsAppended()
        }
        let isMoving = retention.follow(leaderStart: delivery.logStartOffset)
        wakeReaders(below: highWatermark)
        return .applied(follower.position, isUnsynced: isUnsynced || isMoving)
    }

    /// Calls `body` once the appended records are durable, if the leader requires that, and the log start has advanced.
    func whenFlushedAndLogStartAdvanced(_ body: @escaping () -> Void) {
        guard let follower, settings.flushPolicy == .commit,
            follower.core.durableEnd < follower.core.logEndOffset
        else { return retention.whenLogStartAdvanced(body) }
        flusher.whenDurable(to: follower.core.logEndOffset) { [self] in
            retention.whenLogStartAdvanced(body)
        }
    }

    private func reject(_ reason: String) {
        warnOnce("rejected the leader's batches; fetching them again", reason)
    }

    /// Logs a replication failure, once until an append succeeds or the reason changes.
    private func warnOnce(_ message: Logger.Message, _ reason: String) {
        guard follower?.lastWarning != reason else { return }
        follower?.lastWarning = reason
        environment.logger.warning(
            message, metadata: ["partition": "\(name)", "reason": "\(reason)"])
    }
}
