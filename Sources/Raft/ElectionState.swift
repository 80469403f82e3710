package import Essentials

/// A replica's persistent election state: its epoch and its vote in that epoch.
///
/// R2: the state is durable before any message that depends on it is sent. The leader is stored too, so that a
/// restarted follower returns to its leader and a restarted leader knows that it must not lead this epoch again (R6).
package struct ElectionState: Hashable, Sendable {
    package var epoch: LeaderEpoch
    /// The only candidate that this replica voted for in `epoch`, possibly itself.
    package var votedFor: ReplicaKey?
    /// The leader of `epoch`, once known.
    package var leader: NodeID?
    package var integrity: VoterIntegrity

    package init(
        epoch: LeaderEpoch, votedFor: ReplicaKey? = nil, leader: NodeID? = nil,
        integrity: VoterIntegrity = .known
    ) {
        self.epoch = epoch
        self.votedFor = votedFor
        self.leader = leader
        self.integrity = integrity
    }

    /// The initial state of a replica that never votes.
    package static let initial = ElectionState(epoch: 0)
    /// The state of a voter whose disk has no record of its votes.
    package static let unknown = ElectionState(epoch: 0, integrity: .unknown)

    /// Returns the state of a replica whose vote in `epoch` is unknown, and therefore counts as cast.
    ///
    /// The vote is recorded for an id that no candidate has.
    package static func withUnknownVote(
        in epoch: LeaderEpoch, integrity: VoterIntegrity = .known
    ) -> ElectionState {
        ElectionState(epoch: epoch, votedFor: ReplicaKey(id: NodeID(-1)), integrity: integrity)
    }

    /// The largest epoch accepted from a peer; it can be incremented without overflow.
    package static let maxEpoch = LeaderEpoch(.max - 1)

    /// The most that one message may raise a voter's epoch.
    ///
    /// Real elections never advance this far while a voter is down, and no single message can exhaust the epochs.
    package static let maxEpochJump: Int32 = 1 << 20

    /// Whether a voter in this state may enter `epoch`; a voter in epoch 0 accepts any jump.
    func canEnterEpoch(_ epoch: LeaderEpoch) -> Bool {
        guard epoch <= Self.maxEpoch else { return false }
        return self.epoch <= 0 || epoch.rawValue <= self.epoch.rawValue
            || epoch.rawValue - self.epoch.rawValue <= Self.maxEpochJump
    }
}
