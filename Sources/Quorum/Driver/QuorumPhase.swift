import Essentials
import NIOCore
import Raft

/// The lifecycle phase of a quorum node, with that phase's state.
///
/// - `created`: not started. `start` leads to `running`, or to `ended` if the log cannot be opened.
/// - `running`: participates with an open log. Leads to `reopening` after a transient write error or when an observer
///   rejects its leader, to `stopping` on shutdown, and to `ended` after a fatal disk error.
/// - `reopening`: reopens its log after a delay. Leads to `running`, or to `ended` after a fatal error.
/// - `corrupt`: a controller found its log or a snapshot corrupt, in any phase above. Leads to `running` once there is
///   a leader to refetch from, or to `ended` if there is no other controller.
/// - `stopping`: waits for pending disk operations, then closes its log. Leads to `ended`.
/// - `ended`: final.
enum QuorumPhase {
    case created
    case running(QuorumSession)
    case reopening(ReopenState)
    case corrupt(CorruptLog)
    case stopping(QuorumSession)
    case ended

    /// The state while the node is temporarily out of the quorum.
    struct ReopenState {
        /// Its disk operations must complete before the log is reopened.
        let previous: QuorumSession
        /// An observer's state when its disk failed; it keeps naming that leader and returns to it.
        ///
        /// `nil` if the node must rediscover the leader.
        let election: ElectionState?
    }
}

/// The log and quorum state at the time that the node last left the quorum.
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

/// The state of one period of quorum membership, from opening the log until the node stops or leaves.
///
/// It is discarded as a whole, so that nothing stale reaches the next period.
///
/// `@unchecked Sendable`: all state is touched on the node's event loop only.
final class QuorumSession: @unchecked Sendable {
    /// Tags disk completions and responses, so that those of earlier sessions are ignored.
    let number: Int
    var raft: RaftNode
    let log: MetadataLog
    /// A controller's checkpoint of the acknowledged end; `nil` if it cannot be written.
    let acknowledged: AcknowledgedEnd?

    /// Pending effects, each with the payload of the response that caused it.
    var effects: [(effect: RaftEffect, fetched: ByteBuffer?)] = []
    var isPerforming = false
    /// Batches that were proposed and not yet appended, the oldest first.
    var proposals: [ByteBuffer] = []
    /// Inbound requests that wait for the state machine's response.
    var requests: [RequestToken: PendingRequest] = [:]
    var callbacks = PendingCallbacks()
    /// The metadata levels supported by each replica that fetches from this leader.
    var supportedLevels: [ReplicaKey: ClosedRange<Int32>] = [:]
    /// Whether an update of this voter's address is in flight.
    var isReportingAddress = false

    var diskWork: DiskWork = []
    /// The newest election state, while it waits for an older one to be written.
    var unwrittenElection: (state: ElectionState, write: UInt64)?
    /// The earliest time for a flush without new records.
    var nextIdleFlush: MonotonicTime?
    var timer: (scheduled: Scheduled<Void>, deadline: MonotonicTime)?
    var deliveries = DeliveryQueue()
    /// The epoch of the last `startedLeading` delivered to the listener, while it leads.
    var leadingEpoch: LeaderEpoch?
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

    /// Whether a disk operation is still in progress.
    var isUsingDisk: Bool { !diskWork.isEmpty || snapshots.download.isBeingVerified }
}

/// The disk operations in progress for one session, at most one of each kind.
struct DiskWork: OptionSet {
    let rawValue: UInt8

    static let election = DiskWork(rawValue: 1)
    static let flush = DiskWork(rawValue: 2)
    static let checkpoint = DiskWork(rawValue: 4)
    static let snapshot = DiskWork(rawValue: 8)
    /// The log start offset is being checkpointed, or the segments below it deleted.
    static let logStart = DiskWork(rawValue: 16)
    /// A snapshot that was served is checked.
    static let snapshotCheck = DiskWork(rawValue: 32)
}
