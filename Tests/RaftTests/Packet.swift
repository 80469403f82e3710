import Essentials
import Raft

/// A message in flight.
struct Packet: Hashable, Sendable {
    enum Content: Hashable, Sendable {
        case request(RaftRequest, RequestID)
        case response(RaftResponse, RequestID, payload: Payload)
        case failure(RequestID)
        case connectionLost
    }

    /// What a real response would carry as bytes.
    enum Payload: Hashable, Sendable {
        case none
        case entries([Entry])
        case piece(SnapshotFile, count: Int64)
    }

    var from: NodeID
    var to: NodeID
    /// The incarnation of the requesting process; connections die with a process.
    var run: Int
    var content: Content
}

/// A replica's action that its messages do not show.
enum ReplicaEvent {
    case appended(Offset, Entry, previousEpoch: LeaderEpoch?)
    case proposedVoters(VoterSet, offset: Offset, VoterContext)
    case truncated(wasLeading: Bool)
    case movedStart(SnapshotID)
    case loaded(SnapshotFile)
    case tookSnapshot(SnapshotFile)
    case applied(from: Int, entries: [Entry], state: UInt64, epoch: LeaderEpoch)
    case startedLeading(LeaderEpoch)
    case stoppedLeading(LeaderEpoch)
    case confirmedRead(RequestToken, answer: Offset)
    case respondedToClient(RequestToken)
    case broke(String)
}

/// The state of a leader's log when it proposed a voter change.
struct VoterContext {
    var epoch: LeaderEpoch
    var previous: VoterSet?
    /// Where the previous set's record is; `nil` when it was never in the log.
    var previousOffset: Offset?
    var highWatermark: Offset?
    var epochStart: Offset
}
