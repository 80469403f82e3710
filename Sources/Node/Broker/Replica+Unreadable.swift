import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// What a replica does while its log is unreadable for now (S15).
///
/// An I/O error says nothing about the bytes on the disk. So it never leads to the damage marker, to `DATA_LOSS`,
/// or to advice to delete records. Readers get a retriable error, and the replica reads the file again, for as
/// long as it takes.
///
/// A bad sector must heal too. After `maxFailedReads` in a row the replica gives up the unreadable records, but
/// only by `DamageRepair`, which truncates nothing until a live leader has shown that it has them. If the
/// partition loses its leader before that, the replica goes back to retrying.
extension Replica {
    private static let maxFailedReads = 3

    /// Starts to retry a read that has failed while the log is in service.
    func foundUnreadable(_ error: LogError) {
        guard let inService, !isRetryingRead, case .io(let cause) = error else { return }
        isRetryingRead = true
        environment.unreadableLogs.set(error, for: name)
        environment.logger.warning(
            "a log is unreadable for now; retrying",
            metadata: ["partition": "\(name)", "error": "\(error)"])
        let file = UnreadableFile(cause, in: inService.disk.directory.fileSystem)
        retry(file, of: inService.log, after: error, failures: 1)
    }

    private func retry(_ file: UnreadableFile, of log: Log, after error: LogError, failures: Int) {
        eventLoop.scheduleTask(in: ReplicaManager.pause(after: failures)) { [self] in
            guard self.log === log else { return endReadRetry() }
            environment.onPool { [self] in
                var file = file
                let isUnreadable = file.isStillUnreadable()
                eventLoop.execute { [self, file] in
                    guard isUnreadable, self.log === log else { return endReadRetry() }
                    guard failures + 1 >= Self.maxFailedReads, !isLastHolder else {
                        return retry(file, of: log, after: error, failures: failures + 1)
                    }
                    endReadRetry()
                    examineLog("\(error)", isCorrupt: false)
                }
            }
        }
    }

    private func endReadRetry() {
        isRetryingRead = false
        environment.unreadableLogs.set(nil, for: name)
    }

    /// Whether the next opening is to end the log at an unreadable batch, so that the rest is fetched again.
    var givesUpUnreadableRecords: Bool {
        guard let leader = assignment?.leader else { return false }
        return failedOpenings >= Self.maxFailedReads && leader != environment.nodeID
    }

    /// Closes a log that was waiting for a repair because of `error`, and retries to open all of it.
    func reopenUnreadableLog(after error: LogError) {
        guard let manager, manager.openings.begin() else { return }
        guard let log = giveDamagedLogAway()?.opened.log else { return manager.openings.end() }
        environment.onPool { [self] in
            try? log.close(clean: false)
            eventLoop.execute { [self] in
                // S16: the directory may fail before the log is opened again, and lose its unsynced records.
                if hasConfirmedUnsynced, abandonedLog == nil {
                    abandonedLog = log.abandon(keepsUnsynced: true)
                }
                manager.opened(self, .failure(error))
            }
        }
    }
}
