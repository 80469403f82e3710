package import Essentials

/// A request from one replica to another.
package enum RaftRequest: Hashable, Sendable {
    case vote(VoteRequest)
    case beginQuorumEpoch(BeginQuorumEpochRequest)
    case endQuorumEpoch(EndQuorumEpochRequest)
    case fetch(FetchRequest)
    case fetchSnapshot(FetchSnapshotRequest)
}

package enum RaftResponse: Hashable, Sendable {
    case vote(VoteResponse)
    case beginQuorumEpoch(EpochResponse)
    case endQuorumEpoch(EpochResponse)
    case fetch(FetchResponse)
    case fetchSnapshot(FetchSnapshotResponse)

    /// The responder's epoch.
    package var epoch: LeaderEpoch {
        switch self {
        case .vote(let response): response.epoch
        case .beginQuorumEpoch(let response), .endQuorumEpoch(let response): response.epoch
        case .fetch(let response): response.epoch
        case .fetchSnapshot(let response): response.epoch
        }
    }

    /// The leader of that epoch, if the responder knows it.
    package var leader: NodeID? {
        switch self {
        case .vote(let response): response.leader
        case .beginQuorumEpoch(let response), .endQuorumEpoch(let response): response.leader
        case .fetch(let response): response.leader
        case .fetchSnapshot(let response): response.leader
        }
    }
}

/// Requests a vote in `epoch` or, as a pre-vote, asks whether one would be granted (KIP-996).
package struct VoteRequest: Hashable, Sendable {
    package var candidate: ReplicaKey
    /// The epoch of the election; for a pre-vote, the candidate's current epoch.
    package var epoch: LeaderEpoch
    package var lastEpoch: LeaderEpoch
    /// The candidate's log end offset.
    package var endOffset: Offset
    package var isPreVote: Bool
    /// The addressed voter; another directory with the same node id has no vote.
    package var voter: ReplicaKey
    /// Whether the candidate's state is intact (see `VoterIntegrity`); `nil` from an older release.
    package var isStateIntact: Bool?

    package init(
        candidate: ReplicaKey, epoch: LeaderEpoch, lastEpoch: LeaderEpoch, endOffset: Offset,
        isPreVote: Bool, voter: ReplicaKey, isStateIntact: Bool? = nil
    ) {
        self.candidate = candidate
        self.epoch = epoch
        self.lastEpoch = lastEpoch
        self.endOffset = endOffset
        self.isPreVote = isPreVote
        self.voter = voter
        self.isStateIntact = isStateIntact
    }
}

package struct VoteResponse: Hashable, Sendable {
    package var epoch: LeaderEpoch
    package var leader: NodeID?
    package var isGranted: Bool
    /// Whether the voter's state is intact; `nil` from an older release.
    package var isStateIntact: Bool?
    /// The voter's last epoch and log end offset.
    package var logEnd: EpochEnd

    package init(
        epoch: LeaderEpoch, leader: NodeID?, isGranted: Bool, isStateIntact: Bool? = nil,
        logEnd: EpochEnd = EpochEnd(epoch: .none, endOffset: 0)
    ) {
        self.epoch = epoch
        self.leader = leader
        self.isGranted = isGranted
        self.isStateIntact = isStateIntact
        self.logEnd = logEnd
    }
}

/// Announces a leader to a voter: after an election, and whenever the leader must confirm its leadership.
package struct BeginQuorumEpochRequest: Hashable, Sendable {
    package var leader: NodeID
    package var epoch: LeaderEpoch
    /// The addressed voter.
    ///
    /// A new directory with the same node id may have lost a vote for another candidate, so its response proves
    /// nothing.
    package var voter: ReplicaKey

    package init(leader: NodeID, epoch: LeaderEpoch, voter: ReplicaKey) {
        self.leader = leader
        self.epoch = epoch
        self.voter = voter
    }
}

/// Announces that a leader has resigned, so that the voters need not wait for a timeout.
package struct EndQuorumEpochRequest: Hashable, Sendable {
    package var leader: NodeID
    package var epoch: LeaderEpoch
    /// The order in which voters should campaign, longest log first.
    package var preferredSuccessors: [NodeID]

    package init(leader: NodeID, epoch: LeaderEpoch, preferredSuccessors: [NodeID]) {
        self.leader = leader
        self.epoch = epoch
        self.preferredSuccessors = preferredSuccessors
    }
}

/// The responder's epoch and leader.
package struct EpochResponse: Hashable, Sendable {
    package var epoch: LeaderEpoch
    package var leader: NodeID?

    package init(epoch: LeaderEpoch, leader: NodeID?) {
        self.epoch = epoch
        self.leader = leader
    }
}

/// Requests the records from `fetchOffset` on, and acknowledges all records below it.
///
/// R9: the leader counts the offset for commits, so a voter sends it only when those records are durable.
package struct FetchRequest: Hashable, Sendable {
    package var replica: ReplicaKey
    package var epoch: LeaderEpoch
    package var fetchOffset: Offset
    /// The epoch of the record before `fetchOffset`.
    package var lastFetchedEpoch: LeaderEpoch
    /// The replica's high watermark; the leader responds as soon as it has a higher one (KIP-1166).
    package var highWatermark: Offset?
    /// The longest time that the leader may park the fetch.
    package var maxWait: Duration
    /// Whether the replica keeps its votes, and all records below `fetchOffset`, on stable storage.
    package var isDurable: Bool

    package init(
        replica: ReplicaKey, epoch: LeaderEpoch, fetchOffset: Offset,
        lastFetchedEpoch: LeaderEpoch, highWatermark: Offset?, maxWait: Duration,
        isDurable: Bool = true
    ) {
        self.replica = replica
        self.epoch = epoch
        self.fetchOffset = fetchOffset
        self.lastFetchedEpoch = lastFetchedEpoch
        self.highWatermark = highWatermark
        self.maxWait = maxWait
        self.isDurable = isDurable
    }
}

package struct FetchResponse: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        /// Zero or more consecutive batches, starting at the fetch offset.
        case records([BatchSpan], highWatermark: Offset?, logStartOffset: Offset)
        /// The replica's log is not a prefix of the leader's: it must truncate to this.
        case diverging(EpochEnd)
        /// The requested records, or those needed to find the divergence, were removed: the replica must fetch this
        /// snapshot and resume from its end.
        case snapshot(SnapshotID)
        case notLeader
        /// The request's epoch is older than the responder's.
        case fencedEpoch
        /// The request's epoch is newer than the responder's.
        case unknownEpoch
        /// Below the log start.
        case offsetOutOfRange
        /// The log could not be read.
        case unavailable
    }

    package var epoch: LeaderEpoch
    package var leader: NodeID?
    package var outcome: Outcome

    package init(epoch: LeaderEpoch, leader: NodeID?, outcome: Outcome) {
        self.epoch = epoch
        self.leader = leader
        self.outcome = outcome
    }
}

/// Requests the bytes of a snapshot from `position` on.
package struct FetchSnapshotRequest: Hashable, Sendable {
    package var replica: ReplicaKey
    package var epoch: LeaderEpoch
    package var snapshot: SnapshotID
    /// The number of bytes that the replica already has.
    package var position: Int64

    package init(
        replica: ReplicaKey, epoch: LeaderEpoch, snapshot: SnapshotID, position: Int64
    ) {
        self.replica = replica
        self.epoch = epoch
        self.snapshot = snapshot
        self.position = position
    }
}

package struct FetchSnapshotResponse: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        /// `count` bytes from `position` on, of a snapshot of `size` bytes.
        case chunk(position: Int64, count: Int64, size: Int64)
        /// A newer snapshot has replaced it; the next fetch response names that one.
        case notFound
        case positionOutOfRange
        case notLeader
        /// The request's epoch is older than the responder's.
        case fencedEpoch
        /// The request's epoch is newer than the responder's.
        case unknownEpoch
        /// The snapshot could not be read.
        case unavailable
    }

    package var epoch: LeaderEpoch
    package var leader: NodeID?
    package var outcome: Outcome

    package init(epoch: LeaderEpoch, leader: NodeID?, outcome: Outcome) {
        self.epoch = epoch
        self.leader = leader
        self.outcome = outcome
    }
}

/// Identifies an outbound request; unique within one `RaftNode` instance.
package struct RequestID: RawRepresentable, Hashable, Sendable {
    package var rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }
}

/// Identifies an inbound request that needs a response; chosen by the driver.
package struct RequestToken: RawRepresentable, Hashable, Sendable {
    package var rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }
}
