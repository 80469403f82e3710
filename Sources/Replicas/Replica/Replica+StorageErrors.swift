package import Essentials
import NIOCore
import Replication
package import Storage

extension Replica {
    /// Handles an error of this replica's log; `offset` is the unreadable record, if known.
    @discardableResult
    func storageFailed(
        _ error: LogError, during work: StorageVerdict.Work = .use, readingAt offset: Offset? = nil
    ) -> StorageVerdict {
        eventLoop.preconditionInEventLoop()
        let verdict =
            inService?.disk.judge(error, during: work) ?? StorageVerdict(error, during: work)
        switch verdict {
        case .refused, .tryAgain, .noRoom:
            break
        case .unreadable:
            reopener.foundUnreadable(error)
        case .replicaDamaged:
            repair.foundCorruption("\(error)", readingAt: offset)
        case .replicaOffline, .directoryOffline, .brokerStops:
            goOffline("\(error)")
        }
        return verdict
    }

    /// Handles a failed read, and returns the error for the client.
    package func readFailed(_ error: LogError, at offset: Offset? = nil) -> Failure {
        let verdict = storageFailed(error, readingAt: offset)
        guard verdict == .replicaDamaged, offlineReason == nil else {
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
    var isLastHolder: Bool {
        guard let assignment, assignment.leader ?? environment.nodeID == environment.nodeID else {
            return false
        }
        return !(assignment.isr + assignment.eligibleLeaderReplicas).contains { other in
            other != environment.nodeID && shard.brokers[other]?.isActive == true
        }
    }
}
