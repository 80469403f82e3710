internal import Essentials
internal import NIOCore
internal import Raft
internal import Storage

/// Everything that happens to a quorum node, as values.
///
/// All of it passes through `QuorumNode.admit`, in the order in which it counts.
enum QuorumEvent: Sendable {
    /// Another replica asks something; its answer is owed under this token.
    case request(PeerRequest, RequestToken)
    /// Another replica has answered, or will not.
    case answer(Result<PeerResponse, Failure>, to: PeerQuestion)
    /// Nobody knows where the replica is that was to be asked.
    case addressUnknown(PeerQuestion)
    case connectionLost(to: NodeID)
    /// Another controller has told this one, whose log is corrupt, who leads.
    case probeAnswered(PeerResponse)
    /// Something that was begun on the disk has ended; the number is that of the participation it was for.
    case disk(DiskReport, participation: Int)
    /// The note of what an observer knows to be committed is written, or could not be.
    case commitWritten
    case timer(QuorumTimer)
    case caller(QuorumCall)
}

enum QuorumTimer: Sendable {
    /// The state machine's next deadline has come.
    case stateMachine
    /// The log may be opened again.
    case reopen
    /// How far the log is durable is to be noted.
    case checkpoint
    /// What a node looks at every second.
    case everySecond
}

/// What this process wants of its own node.
enum QuorumCall: Sendable {
    case propose(records: [[UInt8]], epoch: LeaderEpoch)
    case changeVoters(VoterChange)
    case read(RequestToken)
    case transferLeadership(to: NodeID?, RequestToken)
    case resign
}

/// Something that was begun on the disk has ended.
enum DiskReport: Sendable {
    case electionWritten(write: UInt64, LogError?)
    /// The count of truncations is the one from before the flush.
    case flushed(FlushTicket, truncations: Int, LogError?)
    /// `nil` when the checkpoint could not be written.
    case checkpointWritten(LogCheckpoint?)
    /// With the snapshot's size, and the flush that came before, if there was one.
    case snapshotTaken(SnapshotID, Result<Int, any Error>, FlushTicket?, begun: MonotonicTime)
    /// With the voters that a fetched snapshot holds.
    case snapshotVerified(SnapshotID, Result<VoterSet?, any Error>)
    /// With what is wrong with a snapshot that was served, if anything.
    case servedSnapshotChecked(QuorumError?)
    /// With what installs the snapshot's state.
    case snapshotLoaded(
        SnapshotID, Result<@Sendable () -> Void, any Error>, begun: MonotonicTime)
    /// The log's new start was noted, or could not be.
    case logStartNoted(LogStartTicket, LogError?)
    case segmentsRemoved(LogError?)
}

/// Something that was asked of another replica, for the time when the answer comes.
struct PeerQuestion: Sendable {
    enum Purpose: Sendable {
        /// The state machine wants to know.
        case raft(RaftRequest)
        /// An observer compares a leader's log with what it knows to be committed, before it sends that
        /// leader the request of its state machine.
        case recognition(of: ObservedCommit, epoch: LeaderEpoch, before: RaftRequest)
        /// The leader is told where this voter listens.
        case updateVoter
    }

    let participation: Int
    /// The replica that is meant.
    let peer: NodeID
    /// The replica that is asked: another one when a voter is looked for at a bootstrap server.
    let respondent: NodeID
    /// The state machine's name for its request; of no meaning if it made none.
    let id: RequestID
    let purpose: Purpose
    /// The most bytes that were asked for.
    let maxBytes: Int
}
