import Essentials
import Logging
import NIOCore
import Storage

/// Log directories whose disks become full, and have room again.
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
        // A disk that hangs is not asked again until it has answered.
        guard !isCheckingRoom else { return }
        isCheckingRoom = true
        onPool { [self] in
            for disk in disks.disks { disk.checkRoom() }
            controlLoop.execute { self.isCheckingRoom = false }
        }
    }

    /// - Parameter reason: why there is none; `nil` when there is some again.
    private func roomChanged(on disk: ReplicaDisk, _ reason: String?) {
        let path = disk.directory.path
        if let reason {
            logger.error(
                "a log directory is full: other brokers lead where they can, until there is room again",
                metadata: ["path": "\(path)", "reason": "\(reason)"])
            // To keep the reserve that is used for what must be written all the same.
            onPool { disk.checkRoom() }
        } else {
            logger.info("a log directory has room again", metadata: ["path": "\(path)"])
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
