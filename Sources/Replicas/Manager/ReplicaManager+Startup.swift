import Essentials
import HashTreeCollections
import Metadata
import NIOCore

/// From the first image to the first replicas: logs that are not assigned here make way, those that are
/// get opened.
///
/// All of it waits for disks, and so none of it happens on the control loop.
extension ReplicaManager {
    enum Startup {
        /// No image yet.
        case new
        /// Logs that are not assigned here are making way, going by an image; this is the newest.
        case makingWay(newest: MetadataImage)
        case done
    }

    /// Whether this broker may serve: every log that it might have to lead at once was opened, or can't be and the
    /// controller knows; control loop only.
    ///
    /// All other logs, which are most of them while other brokers serve, are opened while it does: each of those
    /// replicas follows its leader, and returns to the ISR, as soon as its own log is open. Only if the metadata may be
    /// older than the logs all are waited for, since the controller then knows too little to elect leaders.
    package var isReady: Bool {
        // What fails later is no reason to look as if this broker had only started.
        if wasReady { return true }
        guard case .done = startup, awaitedOpenings.isEmpty, environment.reports.isSettled else {
            return false
        }
        wasReady = true
        onReady?()
        return true
    }

    /// Removes what is not assigned here, and then brings the replicas to life.
    func start(with image: MetadataImage) {
        startup = .makingWay(newest: image)
        guard openings.begin() else { return }
        onPool { [self, disks, options] in
            disks.removeUnassigned { id in
                image.partition(id)?.leader.map { $0 != options.nodeID } ?? false
            }
            openings.end()
            controlLoop.execute { self.wayIsMade(by: image) }
        }
    }

    private func wayIsMade(by image: MetadataImage) {
        guard !isStopping, case .makingWay(let newest) = startup else { return }
        let broker = options.nodeID
        guard newest.partitions(on: broker) == image.partitions(on: broker) else {
            return start(with: newest)
        }
        startup = .done
        settleDoubt()
        recoveryProgress.begin(logs: newest.partitions(on: broker).count)
        // Only of use where it takes long.
        controlLoop.scheduleTask(in: .seconds(1)) { [self] in
            guard !recoveryProgress.isOver else { return }
            onPool { [self] in recoveryProgress.left(bytes: disks.bytesToCheck()) }
        }
        // A broker that is fenced is given no new ones.
        assignedBefore = Set(newest.partitions(on: broker))
        onPool { [disks] in disks.removeLeftovers() }
        update(to: newest, MetadataDelta(), isFirst: true)
    }

    /// A log that was waited for is open, or can't be opened; from any thread.
    func awaitedOpeningEnded(_ id: TopicPartition) {
        controlLoop.execute { [self] in awaitedOpenings.remove(id) }
    }
}
