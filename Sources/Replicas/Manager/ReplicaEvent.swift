import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// What comes to a replica from the metadata, from storage threads and from the controller: all that moves
/// it from one phase to the next.
///
/// What clients and other replicas ask comes often, and has functions of its own.
enum ReplicaEvent: Sendable {
    /// The metadata log's newest word on the partition and its topic.
    case assigned(PartitionAssignment, ReplicaSettings)
    /// The log is open, and all that is in it is sound.
    case opened(OpenedLog, highWatermark: Offset)
    /// The log is open, and good only up to some offset.
    case openedDamaged(DamagedLog, highWatermark: Offset)
    case openingFailed(LogError)
    /// A log directory has failed, which may be this replica's.
    case diskFailed(ReplicaDisk, LogError)
    /// The disk has become full, or has room again.
    case roomChanged
    /// The controller has answered that it knows of the damage.
    case damageKnown
}

extension Replica {
    /// The one way into the replica for whatever may change its phase.
    func handle(_ event: ReplicaEvent) {
        eventLoop.preconditionInEventLoop()
        environment.logger.trace(
            "replica event", metadata: ["partition": "\(name)", "event": "\(event)"])
        switch event {
        case .assigned(let assignment, let settings):
            assign(assignment, settings: settings)
        case .opened(let opened, let highWatermark):
            open(opened, highWatermark: highWatermark)
        case .openedDamaged(let damaged, let highWatermark):
            repair.receive(damaged, highWatermark: highWatermark)
        case .openingFailed(let error):
            failedToOpen("\(error)")
        case .diskFailed(let disk, let error):
            reopener.directoryFailed(disk, error)
        case .roomChanged:
            roomChanged()
        case .damageKnown:
            repair.reportAcknowledged()
        }
        timer.arm()
    }
}
