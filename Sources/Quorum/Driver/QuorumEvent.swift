import Essentials
import Raft
import Storage

/// An input to a quorum node; every event passes through `QuorumNode.handle`, in order.
enum QuorumEvent: Sendable {
    /// A request from another replica, with the token for its response.
    case request(PeerRequest, RequestToken)
    /// The response to an outbound request, or its failure.
    case response(Result<PeerResponse, Failure>, to: PeerRequestContext)
    /// The request was not sent, because the peer's address is unknown.
    case addressUnknown(PeerRequestContext)
    case connectionLost(to: NodeID)
    /// The response to a leader probe from this controller, whose log is corrupt.
    case probeResponse(PeerResponse)
    /// A disk operation of the given session has completed.
    case disk(DiskReport, session: Int)
    /// The write of an observer's commit checkpoint has completed or failed.
    case commitWritten
    case timer(QuorumTimer)
    case caller(QuorumCall)
}

enum QuorumTimer: Sendable {
    /// The state machine's next deadline has passed.
    case stateMachine
    /// The log may be reopened.
    case reopen
    /// A checkpoint is due.
    case checkpoint
    /// The periodic checks are due.
    case everySecond
}

/// A request from the local process.
enum QuorumCall: Sendable {
    case propose(records: [[UInt8]], epoch: LeaderEpoch)
    case changeVoters(VoterChange)
    case read(RequestToken)
    case transferLeadership(to: NodeID?, RequestToken)
    case resign
}

/// The completion of a disk operation.
enum DiskReport: Sendable {
    case electionWritten(write: UInt64, LogError?)
    /// `truncations` is the count from before the flush.
    case flushed(FlushTicket, truncations: Int, LogError?)
    /// `nil` when the checkpoint could not be written.
    case checkpointWritten(LogCheckpoint?)
    /// Carries the snapshot's size, and the preceding flush, if any.
    case snapshotTaken(SnapshotID, Result<Int, any Error>, FlushTicket?, begun: MonotonicTime)
    /// Carries the voters in the fetched snapshot.
    case snapshotVerified(SnapshotID, Result<VoterSet?, any Error>)
    /// Carries the error found in a served snapshot, if any.
    case servedSnapshotChecked(QuorumError?)
    /// Carries the closure that installs the snapshot's state.
    case snapshotLoaded(
        SnapshotID, Result<@Sendable () -> Void, any Error>, begun: MonotonicTime)
    /// The checkpoint of the new log start offset has completed or failed.
    case logStartCheckpointed(LogStartTicket, LogError?)
    case segmentsRemoved(LogError?)
}

/// The context of an outbound request, kept for handling its response.
struct PeerRequestContext: Sendable {
    enum Purpose: Sendable {
        /// A request from the state machine.
        case raft(RaftRequest)
        /// An observer's verification of a leader's log, which precedes the state machine's request.
        case verification(of: ObservedCommit, epoch: LeaderEpoch, before: RaftRequest)
        /// A report of this voter's address to the leader.
        case updateVoter
    }

    let session: Int
    /// The addressed replica.
    let peer: NodeID
    /// The actual destination, which is a bootstrap server when a voter may have moved.
    let destination: NodeID
    /// The state machine's request id; unused for `updateVoter`.
    let id: RequestID
    let purpose: Purpose
    /// The response size limit in the request.
    let maxBytes: Int
}
