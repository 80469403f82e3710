import Essentials
import Logging
import NIOCore
import Records
import Replication
import Storage

/// A leader's fetch response to one follower for one partition.
package struct FollowerResponse: Sendable {
    enum Content: Sendable {
        case batches(ByteBuffer)
        case diverging(EpochEnd)
        /// The follower has missed purged tombstones or markers, and must copy the whole log again.
        case purged
        case failed(ErrorCode)

        var byteCount: Int {
            if case .batches(let bytes) = self { bytes.readableBytes } else { 0 }
        }

        /// Whether the response only updates the high watermark or the log start offset.
        var isEmpty: Bool {
            if case .batches(let bytes) = self { bytes.readableBytes == 0 } else { false }
        }
    }

    var id: TopicPartition
    var leaderEpoch: LeaderEpoch
    var fetchOffset: Offset
    var highWatermark: Offset
    var logStartOffset: Offset
    var hasMore: Bool
    var content: Content
    /// The id of the fetch that this responds to; see `FollowerUpdate`.
    var fetchID: UInt64 = 0
    /// Whether more responses to the same fetch follow these records; see `FollowerCursor`.
    var keepsFetchOpen = false
    /// The offset after the records; known to the leader only.
    var endOffset: Offset = 0

    static func failure(_ id: TopicPartition, _ fetch: FollowerFetch, _ code: ErrorCode) -> Self {
        FollowerResponse(
            id: id, leaderEpoch: fetch.leaderEpoch, fetchOffset: fetch.position,
            highWatermark: 0, logStartOffset: 0, hasMore: false, content: .failed(code))
    }
}

extension Replica {
    /// Records a follower's position; returns a response only if the fetch is rejected or the logs diverge.
    func followerFetched(_ fetch: FollowerFetch) -> FollowerResponse? {
        eventLoop.preconditionInEventLoop()
        guard let log, let leader else {
            return .failure(
                id, fetch, offlineReason == nil ? .notLeaderOrFollower : .kafkaStorageError)
        }
        var decision = FollowerFetchDecision.serve
        withLeader { core in
            let (result, effects) = core.fetched(
                fetch,
                epochEnd: { epoch in
                    let end = log.endOffset(for: epoch)
                    return EpochEnd(epoch: end.epoch, endOffset: end.endOffset)
                }, now: shard.now)
            decision = result
            return effects
        }
        if !leader.deletions.isEmpty { retention.confirmDeletions() }
        switch decision {
        case .serve:
            leader.purgeGuard.fetched(fetch, purgeableEnd: leader.purgeableEnd, now: shard.now)
            return nil
        case .diverging(let end):
            var response = FollowerResponse.failure(id, fetch, .offsetOutOfRange)
            response.content = .diverging(end)
            return response
        case .refused(let rejection):
            let code: ErrorCode =
                switch rejection {
                case .fencedLeaderEpoch: .fencedLeaderEpoch
                case .unknownLeaderEpoch: .unknownLeaderEpoch
                case .notAReplica: .unknownTopicOrPartition
                case .staleBrokerEpoch: .staleBrokerEpoch
                // Kafka has no code for this; the follower retries on any error.
                case .unknownBrokerEpoch: .replicaNotAvailable
                case .offsetOutOfRange: .offsetOutOfRange
                }
            var response = FollowerResponse.failure(id, fetch, code)
            response.logStartOffset = log.logStartOffset
            return response
        }
    }

    /// Returns the response for a waiting follower, or `nil` while there is nothing to send.
    func response(for follower: FollowedPartition, maxBytes: Int) -> FollowerResponse? {
        let fetch = follower.cursor.next
        guard let log, let leader, leader.follower(follower.follower) === follower else {
            return .failure(id, fetch, .notLeaderOrFollower)
        }
        // The core has reset this follower's progress; the error makes the follower report it again.
        guard leader.core.hasProgress(of: follower.follower) else {
            return .failure(id, fetch, .replicaNotAvailable)
        }
        guard leader.core.hasUpdate(for: fetch) else { return nil }
        var response = FollowerResponse(
            id: id, leaderEpoch: leader.leaderEpoch, fetchOffset: fetch.position,
            highWatermark: leader.highWatermark, logStartOffset: log.logStartOffset,
            hasMore: false, content: .batches(ByteBuffer()))
        guard log.logEndOffset > fetch.position else { return response }
        guard repair.failure(at: fetch.position) == nil else {
            return .failure(id, fetch, .kafkaStorageError)
        }
        do throws(LogError) {
            guard let batches = try batches(for: fetch, of: leader, from: log, maxBytes: maxBytes)
            else {
                // The records follow after the disk read; the high watermark need not wait for them.
                return leader.highWatermark > fetch.highWatermark ? response : nil
            }
            guard mayServePastPurge(fetch, with: batches, from: leader) else {
                response.content = .purged
                return response
            }
            response.hasMore = batches.end < log.logEndOffset
            response.content = .batches(batches.bytes)
            response.endOffset = batches.end
            try verifyResentBatches(fetch, batches.bytes, by: leader)
            shard.replicationCounts.sentBytes += batches.bytes.readableBytes
        } catch {
            storageFailed(error, readingAt: fetch.position)
            environment.logger.debug(
                "failed to read for a follower",
                metadata: ["partition": "\(name)", "error": "\(error)"])
            var failure = FollowerResponse.failure(id, fetch, error.code)
            // The follower restarts there if its offset is out of range.
            failure.logStartOffset = log.logStartOffset
            return failure
        }
        return response
    }

    /// P24: a follower passes a purged tombstone or marker only if its log cannot hold the records that it deleted.
    private func mayServePastPurge(
        _ fetch: FollowerFetch, with batches: ReadBatches, from leader: LeadingReplica
    ) -> Bool {
        // A repair probe has no high watermark, and its sender appends nothing before it has fetched again.
        guard fetch.position < leader.purgeableEnd, fetch.highWatermark >= 0,
            !BrokenRule.servePastPurge.isBroken
        else { return true }
        return leader.purgeGuard.admit(fetch.follower, upTo: batches.end) {
            var index = batches.bytes.readerIndex
            while index < batches.bytes.writerIndex,
                let header = try? RecordBatchHeader(batches.bytes, at: index)
            {
                if header.isPurged { return true }
                index += header.totalSize
            }
            return false
        }
    }

    /// Checks the CRCs of batches that are resent to a follower, because it may have rejected them as corrupt.
    private func verifyResentBatches(
        _ fetch: FollowerFetch, _ bytes: ByteBuffer, by leader: LeadingReplica
    ) throws(LogError) {
        guard bytes.readableBytes > 0 else { return }
        let last = leader.lastServedOffsets.updateValue(fetch.position, forKey: fetch.follower)
        // Later responses may have been in flight when the follower rejected this one.
        guard let last, last >= fetch.position else { return }
        let corruption = bytes.withUnsafeReadableBytes { bytes -> RecordError? in
            var rest = bytes[...]
            do throws(RecordError) {
                while !rest.isEmpty {
                    let start = UnsafeRawBufferPointer(rebasing: rest)
                    let header = try RecordBatchHeader(parsing: start)
                    guard header.totalSize <= start.count else { break }
                    try header.checkCRC(
                        UnsafeRawBufferPointer(rebasing: start[..<header.totalSize]))
                    rest = rest.dropFirst(header.totalSize)
                }
                return nil
            } catch {
                return error
            }
        }
        guard let corruption else { return }
        throw .corruptBatch(
            segment: "\(name) from offset \(fetch.position)", position: 0, corruption)
    }

    /// Returns the batches at the follower's position; `nil` while they have to be read from the disk.
    private func batches(
        for fetch: FollowerFetch, of leader: LeadingReplica, from log: Log, maxBytes: Int
    ) throws(LogError) -> ReadBatches? {
        let earlier = leader.followerReads[fetch.follower]
        let suspended = earlier?.position == fetch.position ? earlier?.suspended : nil
        if suspended?.isReady == false { return nil }
        discardRead(for: fetch.follower, of: leader)
        let step: LogRead<ReadBatches>
        if let resumed = try suspended?.resume(on: self) {
            step = resumed
        } else {
            step = try log.readCached(
                from: fetch.position, below: log.logEndOffset,
                maxBytes: min(maxBytes, FollowerRead.maxBytes))
        }
        if case .found(let batches) = step { return batches ?? ReadBatches(end: fetch.position) }
        suspend(step, for: fetch, of: leader)
        return nil
    }

    private func suspend(
        _ step: LogRead<ReadBatches>, for fetch: FollowerFetch, of leader: LeadingReplica
    ) {
        let follower = fetch.follower
        guard let opened = inService else { return }
        let read = FollowerRead(
            follower: follower, position: fetch.position, disk: opened.disk,
            isThrottled: leader.core.isCopying(follower))
        guard shard.acquireReadSlot(read) else {
            if let waiting = leader.follower(follower) { shard.awaitSlot(of: read, for: waiting) }
            return
        }
        leader.followerReads[follower] = read
        read.suspended = SuspendedRead(step, from: opened, of: self, queue: ObjectIdentifier(self))
        { _ in
            leader.follower(follower)?.markReady()
            // The follower may never fetch the result.
            self.eventLoop.scheduleTask(in: FollowerRead.retention) {
                if leader.followerReads[follower] === read {
                    self.discardRead(for: follower, of: leader)
                }
            }
        }
    }

    func discardRead(for follower: NodeID, of leader: LeadingReplica) {
        guard let read = leader.followerReads.removeValue(forKey: follower) else { return }
        read.suspended?.cancel()
        shard.releaseReadSlot(read)
    }
}

/// A disk read that is kept until the follower can take its result; used on the replica's event loop only.
final class FollowerRead: @unchecked Sendable {
    let follower: NodeID
    let position: Offset
    let disk: ReplicaDisk
    /// Whether the read is for a replica that is being added.
    let isThrottled: Bool
    var suspended: SuspendedRead<ReadBatches>?

    static let maxBytes = 4 << 20
    /// Bounds memory: the reads per follower, event loop and disk, plus as many for replicas that are being added.
    static let limit = 2
    static let retention = TimeAmount.seconds(10)

    init(follower: NodeID, position: Offset, disk: ReplicaDisk, isThrottled: Bool) {
        self.follower = follower
        self.position = position
        self.disk = disk
        self.isThrottled = isThrottled
    }
}
