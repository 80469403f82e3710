import Essentials
import HashTreeCollections
import Metadata
import NIOCore

/// Startup: unassigned logs are removed and then assigned logs are opened, both on storage threads.
extension ReplicaManager {
    enum Startup {
        /// No image yet.
        case new
        /// Unassigned logs are being removed; `newest` may be newer than the image that the removal uses.
        case removingUnassigned(newest: MetadataImage)
        case done
    }

    /// Whether every log that this broker may have to lead immediately is open or reported offline; control loop only.
    ///
    /// The other logs open while the broker serves, and each replica rejoins the ISR on its own. If the metadata may be
    /// stale, all logs are awaited, because the controller then knows too little to elect leaders.
    package var isReady: Bool {
        // A later failure must not make the broker appear to be starting.
        if wasReady { return true }
        guard case .done = startup, pendingRequiredLogs.isEmpty,
            environment.reporter.hasNoPendingReports
        else {
            return false
        }
        wasReady = true
        onReady?()
        return true
    }

    /// Removes the unassigned logs, and then starts the replicas.
    func start(with image: MetadataImage) {
        startup = .removingUnassigned(newest: image)
        guard pendingOperations.begin() else { return }
        onStorageThread { [self, disks, options] in
            disks.removeUnassigned { id in
                image.partition(id)?.leader.map { $0 != options.nodeID } ?? false
            }
            pendingOperations.end()
            controlLoop.execute { self.finishStartup(by: image) }
        }
    }

    private func finishStartup(by image: MetadataImage) {
        guard !isStopping, case .removingUnassigned(let newest) = startup else { return }
        let broker = options.nodeID
        guard newest.partitions(on: broker) == image.partitions(on: broker) else {
            return start(with: newest)
        }
        startup = .done
        enableReplicaDeletion()
        recoveryProgress.start(logs: newest.partitions(on: broker).count)
        // The estimate is needed only if recovery is slow.
        controlLoop.scheduleTask(in: .seconds(1)) { [self] in
            guard !recoveryProgress.isComplete else { return }
            onStorageThread { [self] in recoveryProgress.setRemaining(bytes: disks.bytesToRecover())
            }
        }
        // A fenced broker is assigned no new replicas.
        assignedAtRegistration = Set(newest.partitions(on: broker))
        onStorageThread { [disks] in disks.removeOrphanedFiles() }
        update(to: newest, MetadataDelta(), isFirst: true)
    }

    /// Records that an awaited log has opened or failed to open; callable on any thread.
    func requiredLogOpenCompleted(_ id: TopicPartition) {
        controlLoop.execute { [self] in pendingRequiredLogs.remove(id) }
    }
}
