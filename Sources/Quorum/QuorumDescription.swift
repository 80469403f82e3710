internal import Configuration
package import Essentials
package import Raft

/// The quorum as its leader sees it; on another node only who that leader is.
package struct QuorumDescription: Sendable, Hashable {
    package var clusterID: String
    /// `nil` while the node takes no part in the quorum.
    package var epoch: LeaderEpoch?
    package var leader: NodeID?
    /// `nil` unless the node leads.
    package var leading: Leading?

    /// What only the leader knows.
    package struct Leading: Sendable, Hashable {
        package var logStartOffset: Offset
        package var logEndOffset: Offset
        package var highWatermark: Offset
        package var snapshot: Snapshot?
        /// Sorted by id.
        package var voters: [Replica]
        /// Sorted by id.
        package var observers: [Replica]
        /// The controllers that run with a voter's node id and another directory, and so have no vote.
        package var directoryMismatches: [ReplicaKey] = []
    }

    package struct Snapshot: Sendable, Hashable {
        package var id: SnapshotID
        /// `nil` if the file can't be looked at.
        package var bytes: Int?
    }

    package struct Replica: Sendable, Hashable {
        package var id: NodeID
        package var directory: DirectoryID?
        /// Where it listens, if it votes.
        package var host: String?
        package var port: Int?
        /// Everything below is held by the replica; `nil` until it has told.
        package var logEndOffset: Offset?
        /// When it last fetched, in milliseconds since 1970; `nil` if this leader has never seen it.
        package var lastFetchTimestamp: Int64?
        /// When it last held everything that the leader then had, in milliseconds since 1970.
        package var lastCaughtUpTimestamp: Int64?
    }
}

extension QuorumDescription.Leading {
    /// What is wrong with the voter set, each finding with the command that fixes it.
    var problems: [HealthFinding] {
        var problems: [HealthFinding] = []
        for key in directoryMismatches {
            guard let voter = voters.first(where: { $0.id == key.id }), let host = voter.host,
                let port = voter.port, let directory = key.directory
            else { continue }
            problems.append(
                HealthFinding(
                    "controller \(key.id) runs with directory \(directory), but the voter is directory "
                        + "\(voter.directory?.description ?? "unknown"), so it has no vote; if its disk was "
                        + "replaced, run `millrace quorum add-voter "
                        + "\(key.id)@\(Endpoint(host: host, port: port))/\(directory)`",
                    unavailableNode: key.id))
        }
        if voters.count.isMultiple(of: 2) {
            problems.append(
                HealthFinding(
                    "the quorum has an even number of voters (\(voters.map(\.id).listed)), and tolerates no "
                        + "more failures than with one fewer; add one with `millrace quorum add-voter`, or "
                        + "remove one with `millrace quorum remove-voter`"))
        }
        return problems
    }
}

/// What a node knows of the quorum by itself, for the time when no leader speaks for all.
package struct QuorumView: Sendable, Hashable {
    /// The node's role in the state machine's words; "stopped" while it takes no part.
    package var state: String
    package var epoch: LeaderEpoch
    package var leader: NodeID?
    /// The last leader that was known.
    package var lastLeader: NodeID?
    package var logEndOffset: Offset
    package var directory: DirectoryID
    package var voters: [KnownVoter]

    package struct KnownVoter: Sendable, Hashable {
        package var voter: Voter
        /// How long ago it was last heard from; `nil` if it was not since the start.
        package var silence: Duration?
    }
}
