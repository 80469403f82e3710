package import Essentials

/// A change of one voter, replicated through the log.
package enum VoterChange: Hashable, Sendable {
    /// The replica must be a caught-up observer.
    case add(Voter)
    /// Without a directory, removes the voter with this node id.
    case remove(id: NodeID, directory: DirectoryID?)
    /// Changes a voter's address.
    case update(Voter)
}

/// Why the voter set can't be changed, or not yet.
package enum VoterChangeError: Error, Hashable, Sendable {
    /// This replica does not lead; carries the current leader and epoch.
    case notLeader(NodeID?, epoch: LeaderEpoch)
    /// The last change, at this offset, is not committed yet.
    case pending(offset: Offset)
    /// Nothing of this leader's epoch is committed yet.
    case notReady
    /// This voter already has the node id.
    case alreadyVoter(Voter)
    case notVoter
    /// No replica with this node id and directory id has fetched recently.
    case notObserving
    /// The replica does not keep its state on stable storage.
    case notDurable
    /// The replica is this many records behind, and would delay commits.
    case behind(records: Int64)
    /// No voter would be left.
    case lastVoter
    /// The live, caught-up voters would not be a majority of these voters.
    case noLiveMajority(of: VoterSet, live: [NodeID])
    /// The voter that another directory is to replace still fetches, or leads.
    case replacedVoterIsLive(Voter)
    /// No directory was specified, and several fetch with this node id.
    case ambiguousDirectory([DirectoryID])
}
