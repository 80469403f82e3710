internal import Essentials
internal import NIOCore
internal import Raft

/// What a quorum node does, and what it has while it does that.
///
/// - `created`: not started. `start` leads to `running`, or to `ended` when the log can't be opened.
/// - `running`: takes part, with an open log. Leads to `away` when a write fails that may succeed later or
///   when an observer refuses its leader, to `stopping` when the node is stopped, and to `ended` when
///   somebody has to look at the disk.
/// - `away`: opens its log again after a moment. Leads to `running`, or to `ended` when that is of no use.
/// - `corrupt`: a controller found its log or a snapshot corrupt, in any of the phases above. Leads to `running`
///   once there is a leader to refetch from, or to `ended` when there is no other controller.
/// - `stopping`: waits until what it had begun on the disk has ended, then closes its log. Leads to `ended`.
/// - `ended`: never takes part again.
enum QuorumPhase {
    case created
    case running(Participation)
    case away(Absence)
    case corrupt(CorruptLog)
    case stopping(Participation)
    case ended

    /// Out of the quorum for a moment.
    struct Absence {
        /// What this one had begun on the disk must have ended before the log is opened again.
        let previous: Participation
        /// What an observer knew when its own disk failed: it goes back to that leader, and names it
        /// meanwhile.
        ///
        /// `nil` when the node looks for a leader as after a start.
        let election: ElectionState?
    }
}

/// What was known of the log and the quorum when the node last took part.
struct LastKnown {
    var epoch = LeaderEpoch.none
    var endOffset: Offset = 0
    var voters: [Voter] = []

    init() {}

    init(_ raft: RaftNode) {
        epoch = raft.election.epoch
        endOffset = raft.log.endOffset
        voters = raft.voterSet?.voters ?? []
    }
}

/// One time that a node takes part in the quorum: from opening its log until it stops or has to leave.
///
/// Everything is here that counts for nothing afterwards, so that none of it reaches the next time.
///
/// `@unchecked Sendable`: all state is touched on the node's event loop only.
final class Participation: @unchecked Sendable {
    /// Reports of the disk and answers of others carry it, and count only for the same participation.
    let number: Int
    var raft: RaftNode
    let log: MetadataLog
    /// The note of what was acknowledged, on a controller; `nil` while that can't be written.
    let acknowledged: AcknowledgedEnd?

    /// What the state machine wants done, with the bytes of the answer that this follows from.
    var effects: [(effect: RaftEffect, fetched: ByteBuffer?)] = []
    var isPerforming = false
    /// Batches that were proposed and not yet appended, the oldest first.
    var proposals: [ByteBuffer] = []
    /// Requests of other replicas that the state machine has still to answer.
    var requests: [RequestToken: PendingRequest] = [:]
    /// Callers who wait for this node, as leader, to have done something.
    var waiting = WaitingCallers()
    /// The levels of metadata records that each replica understands that fetches from this leader.
    var levels: [ReplicaKey: ClosedRange<Int32>] = [:]
    /// Whether the leader has been told where this voter listens, and has not answered yet.
    var isTellingAddress = false

    var diskWork: DiskWork = []
    /// The newest election state, while it waits for an older one to be written.
    var unwrittenElection: (state: ElectionState, write: UInt64)?
    /// Until then no flush begins that has no records to make durable.
    var nextIdleFlush: MonotonicTime?
    var timer: (scheduled: Scheduled<Void>, deadline: MonotonicTime)?
    var deliveries = DeliveryQueue()
    /// The epoch that the listener was told it leads.
    var leading: LeaderEpoch?
    var snapshots: SnapshotState

    init(
        number: Int, raft: RaftNode, log: MetadataLog, acknowledged: AcknowledgedEnd?,
        snapshots: SnapshotState
    ) {
        self.number = number
        self.raft = raft
        self.log = log
        self.acknowledged = acknowledged
        self.snapshots = snapshots
    }

    /// Whether something that was begun on the disk has not ended yet.
    var isUsingDisk: Bool { !diskWork.isEmpty || snapshots.download.isBeingVerified }
}

/// What is under way on other threads for one participation; there is at most one of each.
struct DiskWork: OptionSet {
    let rawValue: UInt8

    static let election = DiskWork(rawValue: 1)
    static let flush = DiskWork(rawValue: 2)
    static let checkpoint = DiskWork(rawValue: 4)
    static let snapshot = DiskWork(rawValue: 8)
    /// The log's start is noted, or what lies below is removed.
    static let logStart = DiskWork(rawValue: 16)
    /// A snapshot that was served is checked.
    static let snapshotCheck = DiskWork(rawValue: 32)
}
