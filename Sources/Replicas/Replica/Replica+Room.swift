import Controller
import Essentials
import NIOCore
import Replication
import Storage

/// A replica whose disk is full: it takes no records, lets another lead if one can, and can still be read.
extension Replica {
    private var isFull: Bool { inService?.disk.isFull ?? false }

    /// The disk has become full, or has room again.
    func roomChanged() {
        correctStanding()
        // The fetcher would else ask again only after the pause for a full disk.
        if !isFull { reportFetchPosition() }
    }

    /// Has the controller told if it takes this replica, whose log is in service, for offline or full when it is
    /// not, or the other way round.
    func correctStanding() {
        guard log != nil, !isAheadOfMetadata, let assignment else { return }
        let correction = assignment.correction(
            by: environment.nodeID, isFull: isFull, isLastHolder: isLastHolder)
        if let correction { environment.reports.report(id, correction) }
    }

    /// Why nothing is written; may be tried again where another replica can take over.
    func noRoom() -> Failure {
        let path = inService?.disk.directory.path ?? "its log directory"
        let reason =
            "nothing was written to \(name): broker \(environment.nodeID) has no room left in \(path)"
        guard isLastHolder else {
            return Failure(
                .kafkaStorageError, reason + "; another broker takes over, refresh the metadata")
        }
        return Failure(
            status: .failedPrecondition,
            reason
                + ", and no other replica could lead: free some space there, or delete records with:"
                + " millrace topic delete-records; then it goes on by itself")
    }
}

extension PartitionAssignment {
    /// What the controller has to be told by a broker whose replica is in use; `nil` if it knows.
    ///
    /// - Parameter isLastHolder: whether no other replica could lead.
    func correction(
        by broker: NodeID, isFull: Bool, isLastHolder: Bool
    ) -> ReplicaReports.State? {
        let isMarked = offlineReplicas.contains(broker)
        // A full disk is no reason to leave a partition without a leader: it can be read.
        guard isFull, leader != nil else { return isMarked ? .online : nil }
        // As long as the replica is in sync, every write waits for it.
        return isr.contains(broker) && !isMarked && !isLastHolder ? .full : nil
    }
}
