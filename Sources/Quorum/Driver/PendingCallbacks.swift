import Essentials
import NIOCore
import Raft

/// The local callers that wait for a leader operation.
struct PendingCallbacks {
    struct Change {
        let offset: Offset
        let epoch: LeaderEpoch
        let complete: (Result<[Voter], QuorumError>) -> Void
        let timeout: Scheduled<Void>
    }

    struct LeadershipTransfer {
        /// The epoch that this node leads, or led.
        let epoch: LeaderEpoch
        let complete: (Result<(leader: NodeID, epoch: LeaderEpoch), QuorumError>) -> Void
        let timeout: Scheduled<Void>
    }

    /// Waiting for a voter change to commit.
    var changes: [RequestToken: Change] = [:]
    /// Waiting for the leadership to be confirmed.
    var reads: [RequestToken: (Result<Offset, QuorumError>) -> Void] = [:]
    /// Waiting for the records below `end` to be delivered.
    var confirmedReads: [(end: Offset, complete: (Result<Offset, QuorumError>) -> Void)] = []
    /// Waiting for this leader to resign.
    var transfers: [RequestToken: LeadershipTransfer] = [:]
    /// Waiting for the successor to be elected.
    var awaitingSuccessor: [RequestToken: LeadershipTransfer] = [:]
}
