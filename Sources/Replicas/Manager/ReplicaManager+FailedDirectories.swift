import Essentials
import Logging
import NIOCore
package import Storage

/// Log directories that fail while the broker runs: their replicas go offline, and the directory is reopened.
extension ReplicaManager {
    /// A directory that fails again within this time is reopened after a longer pause, so that a dying disk does
    /// not move leaders every second.
    private static let stableTime = Duration.seconds(600)
    private static let reopeningBackoff = Backoff(initial: .seconds(1), limit: .seconds(30))

    /// Takes every replica on a log directory that has failed out of service, until it is reopened; any thread.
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
        let pause = Self.reopeningBackoff.pause(after: attempts + 1)
        controlLoop.scheduleTask(in: TimeAmount(pause)) { [weak self] in
            self?.reopen(disk, attempts: attempts + 1)
        }
    }

    private func reopen(_ disk: ReplicaDisk, attempts: Int) {
        // Until then it is not decided which of the logs in the directories count.
        guard case .done = startup else { return reopenLater(disk, attempts: attempts - 1) }
        guard openings.begin() else { return }
        // On the disk's own threads, because it may hang.
        disk.threads.run { [self] in
            defer { openings.end() }
            do throws(LogError) {
                try disks.reopen(disk, attempts: attempts)
                logger.notice(
                    "a failed log directory was reopened; its replicas recover their logs",
                    metadata: ["path": "\(disk.directory.path)"])
            } catch {
                logger.warning(
                    "can't reopen a failed log directory",
                    metadata: ["path": "\(disk.directory.path)", "error": "\(error)"])
                if !disk.directory.health.needsRestart { reopenLater(disk, attempts: attempts) }
            }
        }
    }
}
