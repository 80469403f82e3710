import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Retries a log that is unreadable, that could not be opened, or whose log directory has failed.
///
/// S15: an I/O error says nothing about the bytes on disk, so it never leads to the corruption marker, `DATA_LOSS` or
/// advice to delete records. Readers get a retriable error while the replica rereads the file. After `maxFailedReads`
/// failures in a row, as with a bad sector, `LogRepairer` takes over. It truncates nothing until a live leader has
/// shown that it has the records, and the retries resume if the partition loses its leader first.
///
/// S16: `ReplicaDisks.reopen` brings a failed directory back, and `AbandonedLog` decides which records are kept.
struct LogReopener: ReplicaComponent {
    struct State {
        fileprivate var failures = 0
        fileprivate var isRetryingRead = false
        /// What was known about the log when its directory failed; `nil` once the log is in service again.
        fileprivate var abandoned: AbandonedLog?
    }

    private static let maxFailedReads = 3

    let replica: Replica

    /// The number of consecutive failures to open or repair the log.
    var failures: Int { replica.reopenState.failures }

    /// Counts a failure to open or repair the log, and returns the delay before the next attempt.
    func backOff() -> TimeAmount {
        replica.reopenState.failures += 1
        return ReplicaManager.backoff(after: failures)
    }

    func resetBackoff() {
        replica.reopenState.failures = 0
    }

    func logEnteredService() {
        resetBackoff()
        forgetAbandonedLog()
    }

    func forgetAbandonedLog() {
        replica.reopenState.abandoned = nil
    }

    // MARK: Reopening

    /// Abandons the log if it is open in the failed `disk`; a log that a storage thread holds is abandoned on return.
    func directoryFailed(_ disk: ReplicaDisk, _ error: LogError) {
        guard let held = replica.repair.corruptLog?.opened ?? replica.opened, held.disk === disk
        else { return }
        abandon(held, "\(error)")
    }

    /// Leaves service, drops a log whose directory has failed, and starts to retry opening it.
    func abandon(_ opened: OpenedLog, _ reason: String) {
        // Nothing is confirmed after this, so the durable end covers all that the replica has confirmed.
        let log = opened.log.abandon(keepsUnsynced: replica.flusher.hasAcknowledgedUnsynced)
        // If the directory failed again before the log was back in service, the state from the first failure still holds.
        if replica.reopenState.abandoned == nil { replica.reopenState.abandoned = log }
        replica.repair.cancelProbe()
        replica.failedToOpen(reason)
        reopenLater()
    }

    /// Reopens the log after a backoff.
    func reopenLater() {
        eventLoop.scheduleTask(in: backOff()) {
            guard let manager = replica.manager,
                case .unopened(let corruption)? = replica.outage?.location
            else { return }
            let abandoned = replica.reopenState.abandoned
            let leads = assignment?.leader == environment.nodeID
            // S16: never keep leading in the epoch of the failure. Followers may hold records that the reopened log
            // lacks, and would not detect others at the same offset and epoch (P6). The controller ends the epoch when
            // it receives the offline report.
            if abandoned != nil, leads { return reopenLater() }
            replica.updateOutage(.onStorageThread(corruption))
            // S15: the log may end at an unreadable batch only if another broker leads and can resend the rest.
            let skipsUnreadable =
                failures >= Self.maxFailedReads && assignment?.leader != nil && !leads
            let recovery = RecoveryOptions(
                failsIfUnreadable: !skipsUnreadable, abandoned: abandoned)
            manager.controlLoop.execute {
                manager.open([replica], isUrgent: true, recovery: recovery)
            }
        }
    }

    /// Closes a log that was waiting for a repair because of `error`, and retries opening all of it.
    func reopenUnreadableLog(after error: LogError) {
        guard let manager = replica.manager, manager.pendingOperations.begin() else { return }
        guard let log = replica.repair.takeCorruptLog()?.opened.log else {
            return manager.pendingOperations.end()
        }
        environment.onStorageThread {
            try? log.close(clean: false)
            eventLoop.execute {
                // S16: the directory may fail before the log is opened again, and lose its unsynced records.
                if replica.flusher.hasAcknowledgedUnsynced, replica.reopenState.abandoned == nil {
                    replica.reopenState.abandoned = log.abandon(keepsUnsynced: true)
                }
                manager.returnLog(replica, .failure(error))
            }
        }
    }

    // MARK: Rereading

    /// Starts to retry a read that has failed while the log is in service.
    func foundUnreadable(_ error: LogError) {
        guard let opened = replica.inService, !replica.reopenState.isRetryingRead,
            case .io(let cause) = error
        else { return }
        replica.reopenState.isRetryingRead = true
        environment.unreadableLogs.set(error, for: name)
        environment.logger.warning(
            "a log is temporarily unreadable; retrying",
            metadata: ["partition": "\(name)", "error": "\(error)"])
        let file = UnreadableFile(cause, in: opened.disk.directory.fileSystem)
        reread(file, of: opened.log, after: error, failures: 1)
    }

    private func reread(_ file: UnreadableFile, of log: Log, after error: LogError, failures: Int) {
        eventLoop.scheduleTask(in: ReplicaManager.backoff(after: failures)) {
            guard replica.log === log else { return stopRereading() }
            environment.onStorageThread {
                var file = file
                let isUnreadable = file.isStillUnreadable()
                eventLoop.execute { [file] in
                    guard isUnreadable, replica.log === log else { return stopRereading() }
                    guard failures + 1 >= Self.maxFailedReads, !replica.isLastAvailableReplica
                    else {
                        return reread(file, of: log, after: error, failures: failures + 1)
                    }
                    stopRereading()
                    replica.repair.verifyLog("\(error)", isCorrupt: false)
                }
            }
        }
    }

    private func stopRereading() {
        replica.reopenState.isRetryingRead = false
        environment.unreadableLogs.set(nil, for: name)
    }
}
