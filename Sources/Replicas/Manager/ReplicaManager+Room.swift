import Essentials
import Logging
import NIOCore
import Storage

/// Detecting full disks, and resuming when space is free again (S8).
extension ReplicaManager {
    private static let roomCheckInterval = TimeAmount.seconds(1)

    func startRoomChecks() {
        disks.onRoomChange { [weak self] disk, reason in self?.roomChanged(on: disk, reason) }
        controlLoop.execute { [self] in
            guard !isStopping else { return }
            roomTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: Self.roomCheckInterval, delay: Self.roomCheckInterval
            ) { [unowned self] _ in checkRoom() }
        }
    }

    private func checkRoom() {
        // A hung disk must not accumulate checks.
        guard !isCheckingRoom else { return }
        isCheckingRoom = true
        onPool { [self] in
            for disk in disks.disks { disk.checkRoom() }
            controlLoop.execute { self.isCheckingRoom = false }
        }
    }

    /// - Parameter reason: why the disk is full; `nil` when it has free space again.
    private func roomChanged(on disk: ReplicaDisk, _ reason: String?) {
        let path = disk.directory.path
        if let reason {
            logger.error(
                "a log directory is full; leadership moves to other brokers where possible until space is freed",
                metadata: ["path": "\(path)", "reason": "\(reason)"])
            // Updates the space reserve, which is kept for writes that must succeed on a full disk.
            onPool { disk.checkRoom() }
        } else {
            logger.info("a log directory has free space again", metadata: ["path": "\(path)"])
        }
        for shard in shards {
            shard.eventLoop.execute {
                for replica in shard.replicas.values where replica.inService?.disk === disk {
                    replica.handle(.roomChanged)
                }
            }
        }
    }
}
