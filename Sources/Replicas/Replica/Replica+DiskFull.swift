import Controller
import Essentials
import Replication
import Storage

/// A replica on a full disk rejects writes, hands over the leadership if it can, and stays readable.
extension Replica {
    private var isFull: Bool { inService?.disk.isFull ?? false }

    /// Called when the disk becomes full, or has free space again.
    func freeSpaceChanged() {
        reportStateIfChanged()
        // Otherwise the fetcher would wait out its backoff for a full disk.
        if !isFull { reportFetchPosition() }
    }

    /// Reports the state of a replica in service if the metadata is wrong about it being offline or full.
    func reportStateIfChanged() {
        guard log != nil, !isAheadOfMetadata, let assignment else { return }
        let stateToReport = assignment.stateToReport(
            by: environment.nodeID, isFull: isFull, isLastAvailableReplica: isLastAvailableReplica)
        if let stateToReport { environment.reporter.report(id, stateToReport) }
    }

    /// Returns the error for a write to a full disk, which is retriable if another replica can take over.
    func diskFullError() -> Failure {
        let path = inService?.disk.directory.path ?? "its log directory"
        let reason =
            "nothing was written to \(name): broker \(environment.nodeID) has no free space in \(path)"
        guard isLastAvailableReplica else {
            return Failure(
                .kafkaStorageError, reason + "; another broker is taking over, refresh the metadata"
            )
        }
        return Failure(
            status: .failedPrecondition,
            reason
                + ", and no other replica could lead: free some space there, or delete records with:"
                + " millrace topic delete-records; writes then resume automatically")
    }
}

extension PartitionAssignment {
    /// Returns the state that `broker` must report for its replica in service; `nil` if the metadata is right.
    ///
    /// - Parameter isLastAvailableReplica: whether no other replica could lead.
    func stateToReport(
        by broker: NodeID, isFull: Bool, isLastAvailableReplica: Bool
    ) -> ReplicaReporter.State? {
        let isMarked = offlineReplicas.contains(broker)
        // A full replica can still serve reads, so it must not leave the partition without a leader.
        guard isFull, leader != nil else { return isMarked ? .online : nil }
        // As long as the replica is in sync, every write waits for it.
        return isr.contains(broker) && !isMarked && !isLastAvailableReplica ? .full : nil
    }
}
