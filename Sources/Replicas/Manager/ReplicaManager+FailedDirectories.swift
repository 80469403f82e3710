import Essentials
import Logging
import NIOCore
package import Storage

/// Log directory failures at run time: the replicas go offline until the directory is reopened.
extension ReplicaManager {
    /// A directory that fails again within this time backs off longer, so that a dying disk does not keep moving
    /// leaders.
    private static let stableTime = Duration.seconds(600)
    private static let reopeningBackoff = Backoff(initial: .seconds(1), limit: .seconds(30))

    /// Takes the replicas of a failed log directory offline, and only those (S12); callable on any thread.
    package func diskFailed(_ disk: ReplicaDisk, _ error: LogError) {
        for shard in shards {
            shard.eventLoop.execute {
                for replica in shard.replicas.values { replica.handle(.diskFailed(disk, error)) }
            }
        }
        let isStable = SystemClock.now - disk.openedAt > Self.stableTime
        reopenLater(disk, attempts: isStable ? 0 : disk.reopeningAttempts)
    }

    private func reopenLater(_ disk: ReplicaDisk, attempts: Int) {
        let delay = Self.reopeningBackoff.delay(after: attempts + 1)
        controlLoop.scheduleTask(in: TimeAmount(delay)) { [weak self] in
            self?.reopen(disk, attempts: attempts + 1)
        }
    }

    private func reopen(_ disk: ReplicaDisk, attempts: Int) {
        // Startup must first resolve duplicate and unassigned logs.
        guard case .done = startup else { return reopenLater(disk, attempts: attempts - 1) }
        guard pendingOperations.begin() else { return }
        // On the disk's own threads, because it may hang.
        disk.threads.run { [self] in
            defer { pendingOperations.end() }
            do throws(LogError) {
                try disks.reopen(disk, attempts: attempts)
                logger.notice(
                    "a failed log directory was reopened; recovering its logs",
                    metadata: ["path": "\(disk.directory.path)"])
            } catch {
                logger.warning(
                    "failed to reopen a log directory",
                    metadata: ["path": "\(disk.directory.path)", "error": "\(error)"])
                if !disk.directory.health.needsRestart { reopenLater(disk, attempts: attempts) }
            }
        }
    }
}
