import Essentials
import NIOCore
import Replication
import Storage

/// Replicas whose log could not be opened, or whose log directory has failed: they retry until the log opens.
///
/// S16: `ReplicaDisks.reopen` brings the directory back, and `AbandonedLog` decides which records are kept.
extension Replica {
    /// The log directory `disk` has failed; does nothing if the log is not open there.
    ///
    /// A log that a storage thread has is abandoned when that thread hands it back.
    func directoryFailed(_ disk: ReplicaDisk, _ error: LogError) {
        var held = opened
        if case .offline(let outage) = phase, case .damaged(let damaged, _, _) = outage.place {
            held = damaged.opened
        }
        guard let held, held.disk === disk else { return }
        abandon(held, "\(error)")
    }

    /// Leaves service, drops a log whose directory has failed, and starts to retry opening it.
    func abandon(_ opened: OpenedLog, _ reason: String) {
        // Nothing is confirmed after this, so the durable end covers all that the replica has confirmed.
        let log = opened.log.abandon(keepsUnsynced: hasConfirmedUnsynced)
        // If the directory failed again before the log was back in service, the first facts still hold.
        abandonedLog = abandonedLog ?? log
        endRepairQuestion()
        failedToOpen(reason)
        openAgainLater()
    }

    /// Opens the log after a pause: what kept it from being opened may have passed by then.
    func openAgainLater() {
        failedOpenings += 1
        eventLoop.scheduleTask(in: ReplicaManager.pause(after: failedOpenings)) { [self] in
            guard let manager, case .offline(var outage) = phase,
                case .unopened(let damage) = outage.place
            else { return }
            // Followers may hold records of this leader epoch that the reopened log lacks. Leading on in it would
            // put other records at the same offset and epoch, which no follower could detect (P6). So the log stays
            // closed until the controller has ended the epoch, which it does when it receives the offline report.
            if abandonedLog != nil, assignment?.leader == environment.nodeID {
                return openAgainLater()
            }
            outage.place = .away(damage)
            phase = .offline(outage)
            let recovery = RecoveryOptions(
                failsIfUnreadable: !givesUpUnreadableRecords, abandoned: abandonedLog)
            manager.controlLoop.execute {
                manager.open([self], isUrgent: true, recovery: recovery)
            }
        }
    }
}
