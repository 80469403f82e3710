import Essentials
import Logging
import NIOCore
import Storage

/// Detecting full disks, and resuming when space is free again (S8).
extension ReplicaManager {
    private static let spaceCheckInterval = TimeAmount.seconds(1)

    func startFreeSpaceChecks() {
        disks.onFreeSpaceChange { [weak self] disk, reason in
            self?.freeSpaceChanged(on: disk, reason)
        }
        controlLoop.execute { [self] in
            guard !isStopping else { return }
            freeSpaceTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: Self.spaceCheckInterval, delay: Self.spaceCheckInterval
            ) { [unowned self] _ in checkFreeSpace() }
        }
    }

    private func checkFreeSpace() {
        // A hung disk must not accumulate checks.
        guard !isCheckingFreeSpace else { return }
        isCheckingFreeSpace = true
        onStorageThread { [self] in
            for disk in disks.disks { disk.checkFreeSpace() }
            controlLoop.execute { self.isCheckingFreeSpace = false }
        }
    }

    /// - Parameter reason: why the disk is full; `nil` when it has free space again.
    private func freeSpaceChanged(on disk: ReplicaDisk, _ reason: String?) {
        let path = disk.directory.path
        if let reason {
            logger.error(
                "a log directory is full; leadership moves to other brokers where possible until space is freed",
                metadata: ["path": "\(path)", "reason": "\(reason)"])
            // Updates the space reserve, which is kept for writes that must succeed on a full disk.
            onStorageThread { disk.checkFreeSpace() }
        } else {
            logger.info("a log directory has free space again", metadata: ["path": "\(path)"])
        }
        for shard in shards {
            shard.eventLoop.execute {
                for replica in shard.replicas.values where replica.inService?.disk === disk {
                    replica.handle(.freeSpaceChanged)
                }
            }
        }
    }
}
