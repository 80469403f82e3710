package import DequeModule
package import Essentials
package import Replication

/// A leader's state for one leader epoch.
///
/// It is a class so that the core, with its per-follower state, is mutated in place.
package final class LeadingReplica: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    enum WriteQueue { case awaitingReplicas, awaitingDisk }

    package private(set) var core: PartitionLeader

    /// Writes that wait for the high watermark, by offset.
    package var awaitingReplicas = Deque<PendingWrite>()
    /// Writes that wait for this broker's disk, by offset.
    package var awaitingDisk = Deque<PendingWrite>()
    var earliestWriteDeadline = MonotonicTime.distantFuture

    /// The fetch offset of the last batches sent to each follower.
    var lastServedOffsets: [NodeID: Offset] = [:]
    /// The followers' latest fetch state.
    private var followers: [FollowedPartition] = []
    var purgeGuard = TombstonePurgeGuard()
    /// The disk reads for followers, at most one each.
    var followerReads: [NodeID: FollowerRead] = [:]

    /// The DeleteRecords requests that are applied here, but perhaps not yet on every in-sync replica.
    var deletions: [PendingDeletion] = []
    /// The readers that deliver committed records to each `PartitionListener` in this broker.
    var listenerFeeds: [PartitionFeed] = []
    /// The transactions that may write; lazy because most partitions never see one.
    private(set) lazy var verificationQueue = TransactionVerificationQueue()

    init(_ core: PartitionLeader) {
        self.core = core
    }

    package var leaderEpoch: LeaderEpoch { core.leaderEpoch }
    package var highWatermark: Offset { core.highWatermark }
    /// The high watermark; `nil` until it is known to be no lower than any earlier leader's (P19).
    var latestOffset: Offset? { core.latestOffset }

    /// Compaction, here or at an earlier leader, has touched nothing at or above this offset.
    ///
    /// The high watermark alone is not enough: after a restart it is that of the last checkpoint.
    var purgeableEnd: Offset { max(core.highWatermark, core.epochStartOffset) }

    /// Steps the core and returns the effects, which `Replica.withLeader` performs.
    func step(
        _ body: (inout PartitionLeader) -> [PartitionLeader.Effect]
    ) -> [PartitionLeader.Effect] {
        body(&core)
    }

    func logStartMoved(to start: Offset) { core.logStartMoved(to: start) }

    // MARK: Pending writes

    /// Queues `write` in offset order until it is replicated or durable.
    func wait(_ write: PendingWrite, in queue: WriteQueue) {
        func insert(into writes: inout Deque<PendingWrite>) {
            // A duplicate batch may end at any earlier offset.
            writes.insert(write, at: writes.lastIndex { $0.end <= write.end }.map { $0 + 1 } ?? 0)
        }
        switch queue {
        case .awaitingReplicas: insert(into: &awaitingReplicas)
        case .awaitingDisk: insert(into: &awaitingDisk)
        }
        earliestWriteDeadline = min(earliestWriteDeadline, write.deadline)
    }

    /// Acknowledges, in offset order, the writes whose `acks` is satisfied.
    func confirmWrites(below highWatermark: Offset) {
        // P15: an acks=all response is sent only for records below the high watermark.
        while let write = awaitingReplicas.first, write.end <= highWatermark {
            awaitingReplicas.removeFirst()
            write.completion(.success(write.outcome))
        }
        while let write = awaitingDisk.first, write.end <= core.matchOffset {
            awaitingDisk.removeFirst()
            write.completion(.success(write.outcome))
        }
        if awaitingReplicas.isEmpty, awaitingDisk.isEmpty {
            earliestWriteDeadline = .distantFuture
        }
    }

    /// Records that a write is waiting for the offsets below `end` to commit.
    func recordPendingWrite(to end: Offset, now: MonotonicTime) {
        core.recordPendingWrite(to: end, now: now)
    }

    /// Removes and returns the writes that have timed out.
    func takeOverdueWrites(now: MonotonicTime) -> [PendingWrite] {
        let overdue =
            Array(awaitingReplicas.filter { $0.deadline <= now })
            + awaitingDisk.filter { $0.deadline <= now }
        awaitingReplicas.removeAll { $0.deadline <= now }
        awaitingDisk.removeAll { $0.deadline <= now }
        earliestWriteDeadline =
            (awaitingReplicas.map(\.deadline) + awaitingDisk.map(\.deadline)).min()
            ?? .distantFuture
        return overdue
    }

    // MARK: Followers

    package func follower(_ id: NodeID) -> FollowedPartition? {
        followers.first { $0.follower == id }
    }

    /// Registers a follower for updates, replacing its entry from an earlier stream.
    func add(_ follower: FollowedPartition) {
        followers.removeAll { $0.follower == follower.follower }
        followers.append(follower)
    }

    func remove(_ follower: FollowedPartition) {
        followers.removeAll { $0 === follower }
    }

    /// Returns when the follower last confirmed that it is alive and that its reported position is current.
    func lastContact(of follower: NodeID) -> MonotonicTime? {
        self.follower(follower)?.feed.stream.lastContact
    }

    /// Returns the in-sync followers with recent contact, sorted by id; the others may be about to leave the ISR.
    package func responsiveFollowers(now: MonotonicTime) -> [NodeID] {
        core.assignment.isr.filter { follower in
            lastContact(of: follower).map { now - $0 < Self.contactTimeout } ?? false
        }.sorted()
    }

    private static let contactTimeout = Duration.seconds(2)

    /// Schedules a check for data to send to each follower.
    func wakeFollowers() {
        for follower in followers { follower.markReady() }
    }

    func notifyHighWatermark() {
        for follower in followers { follower.highWatermarkMoved() }
    }

    /// Asks the followers whose progress the core has reset after a metadata change to report it again.
    func requestMissingProgress() {
        for follower in followers where !core.hasProgress(of: follower.follower) {
            follower.markReady()
        }
    }

    /// Wakes the waiting followers at the end of the leader epoch, so that they get an error.
    func endFollowers() {
        wakeFollowers()
        followers = []
    }
}

/// A follower's state for one leader epoch.
package final class FollowingReplica: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    var core: PartitionFollower
    /// The reason for the last logged replication failure.
    var lastWarning: String?
    /// When a client last read from this follower (KIP-392).
    var lastClientRead: MonotonicTime?

    init(_ core: PartitionFollower) {
        self.core = core
    }

    var leader: NodeID { core.leader }
    var leaderEpoch: LeaderEpoch { core.leaderEpoch }
    var highWatermark: Offset { core.highWatermark }
    var position: PartitionFollower.Position { core.position }
}
