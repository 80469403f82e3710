import Essentials
import Logging
import NIOCore
import Records
import Replication
import Storage

/// What a leader answers one follower for one partition.
struct FollowerAnswer: Sendable {
    enum Content: Sendable {
        case batches(ByteBuffer)
        case diverging(EpochEnd)
        /// The follower has missed tombstones or markers that are purged, and must copy the whole log again.
        case purged
        case failed(ErrorCode)

        /// The records' bytes.
        var byteCount: Int {
            if case .batches(let bytes) = self { bytes.readableBytes } else { 0 }
        }

        /// Whether there is nothing but a newer high watermark or log start.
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
    /// What the follower had asked; see `FollowerWord`.
    var question: UInt64 = 0

    static func failure(_ id: TopicPartition, _ fetch: FollowerFetch, _ code: ErrorCode) -> Self {
        FollowerAnswer(
            id: id, leaderEpoch: fetch.leaderEpoch, fetchOffset: fetch.position,
            highWatermark: 0, logStartOffset: 0, hasMore: false, content: .failed(code))
    }
}

extension Replica {
    /// Takes note of what a follower says of itself; an answer only if it can't simply be served.
    func followerFetched(_ fetch: FollowerFetch) -> FollowerAnswer? {
        eventLoop.preconditionInEventLoop()
        guard let log, let leader else {
            return .failure(
                id, fetch, offlineReason == nil ? .notLeaderOrFollower : .kafkaStorageError)
        }
        var verdict = FetchVerdict.serve
        withLeader { core in
            let (judged, effects) = core.fetched(
                fetch,
                epochEnd: { epoch in
                    let end = log.endOffset(for: epoch)
                    return EpochEnd(epoch: end.epoch, endOffset: end.endOffset)
                }, now: shard.now)
            verdict = judged
            return effects
        }
        if !leader.deletions.isEmpty { confirmDeletions() }
        switch verdict {
        case .serve:
            leader.purges.fetched(fetch, purgeableEnd: leader.purgeableEnd, now: shard.now)
            return nil
        case .diverging(let end):
            var answer = FollowerAnswer.failure(id, fetch, .offsetOutOfRange)
            answer.content = .diverging(end)
            return answer
        case .refused(let refusal):
            let code: ErrorCode =
                switch refusal {
                case .fencedLeaderEpoch: .fencedLeaderEpoch
                case .unknownLeaderEpoch: .unknownLeaderEpoch
                case .notAReplica: .unknownTopicOrPartition
                case .staleBrokerEpoch: .staleBrokerEpoch
                // Kafka has no code for this; the follower tries again as with any other.
                case .unknownBrokerEpoch: .replicaNotAvailable
                case .offsetOutOfRange: .offsetOutOfRange
                }
            var answer = FollowerAnswer.failure(id, fetch, code)
            answer.logStartOffset = log.logStartOffset
            return answer
        }
    }

    /// What there is for a follower that waits; `nil` while there is nothing.
    func news(for follower: FollowedPartition, maxBytes: Int) -> FollowerAnswer? {
        let fetch = follower.fetch
        guard let log, let leader, leader.follower(follower.follower) === follower else {
            return .failure(id, fetch, .notLeaderOrFollower)
        }
        // What it told counts no longer, and it does not know: it is to tell it again.
        guard leader.core.hasHeard(of: follower.follower) else {
            return .failure(id, fetch, .replicaNotAvailable)
        }
        guard leader.core.hasNews(for: fetch) else { return nil }
        var answer = FollowerAnswer(
            id: id, leaderEpoch: leader.leaderEpoch, fetchOffset: fetch.position,
            highWatermark: leader.highWatermark, logStartOffset: log.logStartOffset,
            hasMore: false, content: .batches(ByteBuffer()))
        guard log.logEndOffset > fetch.position else { return answer }
        guard !badRecords.contains(fetch.position) else {
            return .failure(id, fetch, .kafkaStorageError)
        }
        do throws(LogError) {
            guard let batches = try batches(for: fetch, of: leader, from: log, maxBytes: maxBytes)
            else {
                // The read from the disk answers later; the high watermark need not wait for it.
                return leader.highWatermark > fetch.highWatermark ? answer : nil
            }
            guard mayContinue(fetch, with: batches, from: leader) else {
                answer.content = .purged
                return answer
            }
            answer.hasMore = batches.end < log.logEndOffset
            answer.content = .batches(batches.bytes)
            try checkRepeated(fetch, batches.bytes, by: leader)
        } catch {
            storageFailed(error, readingAt: fetch.position)
            environment.logger.debug(
                "can't read for a follower",
                metadata: ["partition": "\(name)", "error": "\(error)"])
            var failure = FollowerAnswer.failure(id, fetch, error.code)
            // Where to start anew, should the offset be out of range.
            failure.logStartOffset = log.logStartOffset
            return failure
        }
        return answer
    }

    /// P24: a follower passes a purged tombstone or marker only if its log cannot hold what that one hid.
    private func mayContinue(
        _ fetch: FollowerFetch, with batches: ReadBatches, from leader: LeadingReplica
    ) -> Bool {
        // A corrupt replica, which asks without a high watermark, appends nothing before it has asked again.
        guard fetch.position < leader.purgeableEnd, fetch.highWatermark >= 0,
            !BrokenRule.servePastPurge.isBroken
        else { return true }
        return leader.purges.admit(fetch.follower, upTo: batches.end) {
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

    /// What follows on the follower's position, if it is in memory, or has been read for it before;
    /// `nil` while it is on the disk only.
    private func batches(
        for fetch: FollowerFetch, of leader: LeadingReplica, from log: Log, maxBytes: Int
    ) throws(LogError) -> ReadBatches? {
        let read: LogRead<ReadBatches>
        if let earlier = leader.followerReads[fetch.follower], earlier.position == fetch.position {
            guard let outcome = earlier.outcome else { return nil }
            forgetRead(for: fetch.follower, of: leader)
            read = try log.resume(outcome)
        } else {
            // What was read for the follower is not what it asks for now.
            forgetRead(for: fetch.follower, of: leader)
            read = try log.readCached(
                from: fetch.position, below: log.logEndOffset,
                maxBytes: min(maxBytes, FollowerRead.maxBytes))
        }
        switch read {
        case .found(let batches): return batches ?? ReadBatches(end: fetch.position)
        case .needsDisk(let cold):
            readLater(cold, for: fetch, of: leader)
            return nil
        }
    }

    private func readLater(
        _ cold: ColdRead<ReadBatches>, for fetch: FollowerFetch, of leader: LeadingReplica
    ) {
        let follower = fetch.follower
        guard let disk = inService?.disk else { return }
        let read = FollowerRead(
            follower: follower, position: fetch.position, disk: disk,
            isCopy: leader.core.isCopying(follower))
        guard shard.begin(read) else {
            if let waiting = leader.follower(follower) { shard.awaitTurn(of: read, for: waiting) }
            return
        }
        leader.followerReads[follower] = read
        read.ticket = disk.reads.perform(
            cold, of: ObjectIdentifier(self), on: eventLoop
        ) { outcome in
            guard leader.followerReads[follower] === read else { return }
            read.outcome = outcome
            leader.follower(follower)?.newsArrived()
            // The follower may never ask for it again.
            self.eventLoop.scheduleTask(in: FollowerRead.keptFor) {
                if leader.followerReads[follower] === read {
                    self.forgetRead(for: follower, of: leader)
                }
            }
        }
    }

    func forgetRead(for follower: NodeID, of leader: LeadingReplica) {
        guard let read = leader.followerReads.removeValue(forKey: follower) else { return }
        read.ticket?.cancel()
        shard.end(read)
    }
}

/// What is being read from the disk for a follower, or was, and waits for it to ask again.
///
/// `@unchecked Sendable`: used on the replica's event loop only.
final class FollowerRead: @unchecked Sendable {
    let follower: NodeID
    let position: Offset
    let disk: ReplicaDisk
    /// Whether it is for a replica that is being added.
    let isCopy: Bool
    var ticket: DiskReads.Ticket?
    var outcome: ColdRead<ReadBatches>.Outcome?

    /// The most that is read of one partition at once.
    static let maxBytes = 4 << 20
    /// How many of a follower's there may be on one event loop from one disk, which bounds the memory they
    /// take up; and as many again for replicas that are being added.
    static let limit = 2
    static let keptFor = TimeAmount.seconds(10)

    init(follower: NodeID, position: Offset, disk: ReplicaDisk, isCopy: Bool) {
        self.follower = follower
        self.position = position
        self.disk = disk
        self.isCopy = isCopy
    }
}
