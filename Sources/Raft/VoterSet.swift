package import Essentials

/// A replica that votes and counts for commits, and its address.
package struct Voter: Hashable, Sendable {
    package var id: NodeID
    /// The voter's directory id; only tests leave it `nil`, and then the first directory seen counts.
    package var directory: DirectoryID?
    package var host: String
    package var port: Int

    package init(id: NodeID, directory: DirectoryID?, host: String, port: Int) {
        self.id = id
        self.directory = directory
        self.host = host
        self.port = port
    }

    package var key: ReplicaKey { ReplicaKey(id: id, directory: directory) }

    /// Whether `replica` has this voter's node id and directory id.
    package func isSame(as replica: ReplicaKey) -> Bool {
        id == replica.id && (directory == nil || directory == replica.directory)
    }
}

extension Voter: CustomStringConvertible {
    package var description: String { "\(key)@\(host):\(port)" }
}

/// The non-empty set of replicas whose votes and durable offsets count, one per node id.
package struct VoterSet: Hashable, Sendable {
    /// Sorted by id, so that nothing depends on the order in which voters were listed.
    package let voters: [Voter]

    /// Returns `nil` if `voters` is empty or has duplicate node ids.
    package init?(_ voters: some Sequence<Voter>) {
        let sorted = voters.sorted { $0.id < $1.id }
        guard !sorted.isEmpty, zip(sorted, sorted.dropFirst()).allSatisfy({ $0.id < $1.id })
        else { return nil }
        self.voters = sorted
    }

    package var ids: [NodeID] { voters.map(\.id) }
    package var count: Int { voters.count }
    package var majority: Int { voters.count / 2 + 1 }

    package subscript(id: NodeID) -> Voter? {
        voters.first { $0.id == id }
    }

    package func contains(_ id: NodeID) -> Bool {
        self[id] != nil
    }

    /// Whether `replica` matches a voter in node id and directory id.
    package func isVoter(_ replica: ReplicaKey) -> Bool {
        self[replica.id]?.isSame(as: replica) ?? false
    }

    /// Returns the set with `voter` added; `nil` if its id is taken.
    package func adding(_ voter: Voter) -> VoterSet? {
        VoterSet(voters + [voter])
    }

    /// Returns the set without this voter; `nil` if it would be empty.
    package func removing(_ id: NodeID) -> VoterSet? {
        VoterSet(voters.filter { $0.id != id })
    }

    /// Returns the set with `voter` replacing the one with its id; `nil` if there is none.
    package func replacing(_ voter: Voter) -> VoterSet? {
        contains(voter.id) ? VoterSet(voters.map { $0.id == voter.id ? voter : $0 }) : nil
    }
}

extension VoterSet: CustomStringConvertible {
    package var description: String {
        "[" + voters.map { "\($0.key)" }.joined(separator: ", ") + "]"
    }
}
