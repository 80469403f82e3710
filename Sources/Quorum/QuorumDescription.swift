import Configuration
package import Essentials
package import Raft

/// The quorum as its leader sees it; other nodes report only the leader and epoch.
package struct QuorumDescription: Sendable, Hashable {
    package var clusterID: String
    /// `nil` while the node is not participating in the quorum.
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
        /// `nil` if the file's size cannot be read.
        package var bytes: Int?
    }

    package struct Replica: Sendable, Hashable {
        package var id: NodeID
        package var directory: DirectoryID?
        /// The address, for voters only.
        package var host: String?
        package var port: Int?
        /// `nil` until the replica has fetched.
        package var logEndOffset: Offset?
        /// When it last fetched, in milliseconds since 1970; `nil` if this leader has never seen it.
        package var lastFetchTimestamp: Int64?
        /// When it last had the leader's whole log, in milliseconds since 1970.
        package var lastCaughtUpTimestamp: Int64?
    }
}

extension QuorumDescription.Leading {
    /// The problems with the voter set, each with the command that fixes it.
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
                    "the quorum has an even number of voters (\(voters.map(\.id).commaSeparated)), and tolerates no "
                        + "more failures than with one fewer; add one with `millrace quorum add-voter`, or "
                        + "remove one with `millrace quorum remove-voter`"))
        }
        return problems
    }
}

/// A node's local view of the quorum, for diagnosis when there is no leader.
package struct QuorumView: Sendable, Hashable {
    /// The name of the Raft role, or "stopped" while the node is not participating.
    package var state: String
    package var epoch: LeaderEpoch
    package var leader: NodeID?
    package var lastLeader: NodeID?
    package var logEndOffset: Offset
    package var directory: DirectoryID
    package var voters: [KnownVoter]

    package struct KnownVoter: Sendable, Hashable {
        package var voter: Voter
        /// The time since the last contact; `nil` if there was none since the start.
        package var timeSinceContact: Duration?
    }
}
