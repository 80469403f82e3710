package import DequeModule
package import Essentials
package import Replication

/// What a replica has while it leads: made when a leader epoch begins, and gone with it.
///
/// A class, so that the core is changed where it is: a copy would copy what it knows of each follower.
package final class LeadingReplica: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    typealias WriteQueue = ReferenceWritableKeyPath<LeadingReplica, Deque<PendingWrite>>

    package private(set) var core: PartitionLeader

    /// Writes that wait for the high watermark, by offset.
    package var awaitingReplicas = Deque<PendingWrite>()
    /// Writes that wait for this broker's disk, by offset.
    package var awaitingDisk = Deque<PendingWrite>()
    var earliestWriteDeadline = MonotonicTime.distantFuture

    /// Up to where each follower had what it was last given.
    var served: [NodeID: Offset] = [:]
    /// Where the followers are, as they told last.
    private var followers: [FollowedPartition] = []
    var purges = PurgeGuard()
    /// What is read from the disk for followers, one read each.
    var followerReads: [NodeID: FollowerRead] = [:]

    /// Calls whose records are deleted here, and perhaps not yet at every in-sync replica.
    var deletions: [PendingDeletion] = []
    /// What brings committed batches to those who follow the partition inside this broker.
    var feeds: [PartitionFeed] = []
    /// The transactions that may write; most partitions never see one.
    private(set) lazy var admission = TransactionAdmission()

    init(_ core: PartitionLeader) {
        self.core = core
    }

    package var leaderEpoch: LeaderEpoch { core.leaderEpoch }
    package var highWatermark: Offset { core.highWatermark }
    /// The end of what is committed; `nil` until it is known to be no smaller than any earlier answer.
    var latestOffset: Offset? { core.latestOffset }

    /// Compaction, here or at an earlier leader, has touched nothing at or above this offset.
    ///
    /// The high watermark alone is not enough: after a restart it is that of the last checkpoint.
    var purgeableEnd: Offset { max(core.highWatermark, core.epochStartOffset) }

    /// Changes the core and returns what follows; `Replica.withLeader` carries that out.
    func step(
        _ body: (inout PartitionLeader) -> [PartitionLeader.Effect]
    ) -> [PartitionLeader.Effect] {
        body(&core)
    }

    func startMoved(to start: Offset) { core.startMoved(to: start) }

    // MARK: Those who wait

    /// Keeps `write` in its order until the high watermark has passed it, or this broker's disk has it.
    func wait(_ write: PendingWrite, in queue: WriteQueue) {
        // A repeated batch may end anywhere below.
        let place = self[keyPath: queue].lastIndex { $0.end <= write.end }.map { $0 + 1 } ?? 0
        self[keyPath: queue].insert(write, at: place)
        earliestWriteDeadline = min(earliestWriteDeadline, write.deadline)
    }

    /// Answers, in the order of their offsets, the writes that are now where they must be.
    func confirmWrites(below highWatermark: Offset) {
        while let write = awaitingReplicas.first, write.end <= highWatermark {
            awaitingReplicas.removeFirst()
            write.completion(.success(write.outcome))
        }
        while let write = awaitingDisk.first, write.end <= core.countedEnd {
            awaitingDisk.removeFirst()
            write.completion(.success(write.outcome))
        }
        if awaitingReplicas.isEmpty, awaitingDisk.isEmpty {
            earliestWriteDeadline = .distantFuture
        }
    }

    /// Somebody waits until everything below `end` is committed.
    func commitAwaited(to end: Offset, now: MonotonicTime) {
        core.commitAwaited(to: end, now: now)
    }

    /// Takes out the writes whose time is up.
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

    package func follower(_ id: NodeID) -> FollowedPartition? { followers.first { $0.follower == id } }

    /// Has a follower told of whatever comes, in place of what it told by an earlier stream.
    func add(_ follower: FollowedPartition) {
        followers.removeAll { $0.follower == follower.follower }
        followers.append(follower)
    }

    func remove(_ follower: FollowedPartition) {
        followers.removeAll { $0 === follower }
    }

    /// When a follower was last known to run, and to have nothing to add to what it told.
    func lastHeard(of follower: NodeID) -> MonotonicTime? {
        self.follower(follower)?.feed.stream.heardAt
    }

    /// The followers in the ISR that were heard of a moment ago, by id: others may be about to leave it.
    package func followersInTouch(now: MonotonicTime) -> [NodeID] {
        core.assignment.isr.filter { follower in
            lastHeard(of: follower).map { now - $0 < Self.longestSilence } ?? false
        }.sorted()
    }

    private static let longestSilence = Duration.seconds(2)

    /// Has it looked for what is new for the followers.
    func wakeFollowers() {
        for follower in followers { follower.newsArrived() }
    }

    func tellHighWatermark() {
        for follower in followers { follower.highWatermarkMoved() }
    }

    /// The metadata have made the core forget what some followers told: they are asked to tell it again.
    func askForgottenFollowers() {
        for follower in followers where !core.hasHeard(of: follower.follower) {
            follower.newsArrived()
        }
    }

    /// Another epoch begins, or none: the followers that wait are told so.
    func endFollowers() {
        wakeFollowers()
        followers = []
    }
}

/// What a replica has while it follows: made when a leader epoch begins, and gone with it.
package final class FollowingReplica: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    var core: PartitionFollower
    /// What was last logged as the reason why nothing is replicated.
    var lastComplaint: String?

    init(_ core: PartitionFollower) {
        self.core = core
    }

    var leader: NodeID { core.leader }
    var leaderEpoch: LeaderEpoch { core.leaderEpoch }
    var highWatermark: Offset { core.highWatermark }
    var position: PartitionFollower.Position { core.position }
}
