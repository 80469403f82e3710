package import Essentials
import NIOCore
import Replication
package import Storage

extension Replica {
    /// Handles an error of this replica's log; `offset` is the unreadable record, if known.
    @discardableResult
    func storageFailed(
        _ error: LogError, during work: StorageErrorDecision.Operation = .use,
        readingAt offset: Offset? = nil
    ) -> StorageErrorDecision {
        eventLoop.preconditionInEventLoop()
        let decision =
            inService?.disk.handleError(error, during: work)
            ?? StorageErrorDecision(error, during: work)
        switch decision {
        case .rejected, .retry, .diskFull:
            break
        case .unreadable:
            reopener.foundUnreadable(error)
        case .replicaCorrupt:
            repair.foundCorruption("\(error)", readingAt: offset)
        case .replicaOffline, .directoryOffline, .brokerStops:
            goOffline("\(error)")
        }
        return decision
    }

    /// Handles a failed read, and returns the error for the client.
    package func readFailed(_ error: LogError, at offset: Offset? = nil) -> Failure {
        let decision = storageFailed(error, readingAt: offset)
        guard decision == .replicaCorrupt, offlineReason == nil else {
            return Failure(error.code, "\(error)")
        }
        if let offset, let known = repair.failure(at: offset) { return known }
        guard offset == nil else {
            // The client's retry learns which records are corrupt.
            return Failure(.kafkaStorageError, "\(error)")
        }
        return Failure(
            status: .dataLoss,
            "records of \(name) are corrupt, and no other replica has them: \(error)")
    }

    /// Whether no other broker leads, and no other member of the ISR or ELR is active.
    var isLastAvailableReplica: Bool {
        guard let assignment, assignment.leader ?? environment.nodeID == environment.nodeID else {
            return false
        }
        return !(assignment.isr + assignment.eligibleLeaderReplicas).contains { other in
            other != environment.nodeID && shard.brokers[other]?.isActive == true
        }
    }
}
