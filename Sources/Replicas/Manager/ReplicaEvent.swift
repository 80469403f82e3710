import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// An event from the metadata, a storage thread or the controller that may change a replica's phase.
///
/// Produce and fetch requests are frequent, and use direct calls instead.
enum ReplicaEvent: Sendable {
    /// The latest partition state and topic settings.
    case assigned(PartitionAssignment, ReplicaSettings)
    /// The log is open and intact.
    case opened(OpenedLog, highWatermark: Offset)
    /// The log is open, but valid only up to some offset.
    case openedCorrupt(CorruptLog, highWatermark: Offset)
    case openingFailed(LogError)
    /// A log directory has failed, not necessarily this replica's.
    case diskFailed(ReplicaDisk, LogError)
    /// The disk has become full, or has free space again.
    case freeSpaceChanged
    /// The controller has acknowledged the corruption report.
    case corruptionAcknowledged
}

extension Replica {
    /// Handles an event; the only entry point for phase changes.
    func handle(_ event: ReplicaEvent) {
        eventLoop.preconditionInEventLoop()
        environment.logger.trace(
            "replica event", metadata: ["partition": "\(name)", "event": "\(event)"])
        switch event {
        case .assigned(let assignment, let settings):
            assign(assignment, settings: settings)
        case .opened(let opened, let highWatermark):
            open(opened, highWatermark: highWatermark)
        case .openedCorrupt(let corrupt, let highWatermark):
            repair.receive(corrupt, highWatermark: highWatermark)
        case .openingFailed(let error):
            failedToOpen("\(error)")
        case .diskFailed(let disk, let error):
            reopener.directoryFailed(disk, error)
        case .freeSpaceChanged:
            freeSpaceChanged()
        case .corruptionAcknowledged:
            repair.reportAcknowledged()
        }
        timer.arm()
    }
}
