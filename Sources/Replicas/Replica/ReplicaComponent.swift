import NIOCore
import Replication
import Storage

/// One responsibility of a `Replica`, with state that only its own file can access; used on the replica's event loop.
///
/// A component is a handle that is created on each use, and its `State` is stored inline in the replica. So it costs no
/// allocation and forms no reference cycle, a callback that captures it keeps the replica alive, and callbacks may
/// reenter its methods, which are not `mutating`.
protocol ReplicaComponent: Sendable {
    var replica: Replica { get }
}

extension ReplicaComponent {
    var name: String { replica.name }
    var eventLoop: any EventLoop { replica.eventLoop }
    var shard: ReplicaShard { replica.shard }
    var environment: ReplicaEnvironment { replica.environment }
    var assignment: PartitionAssignment? { replica.assignment }
    var log: Log? { replica.log }
    var leader: LeadingReplica? { replica.leader }
}

extension Replica {
    var appends: AppendQueue { AppendQueue(replica: self) }
    var flusher: ReplicaFlusher { ReplicaFlusher(replica: self) }
    package var retention: LogRetention { LogRetention(replica: self) }
    package var repair: LogRepairer { LogRepairer(replica: self) }
    var reopener: LogReopener { LogReopener(replica: self) }
    package var producers: ProducerTracker { ProducerTracker(replica: self) }
    package var traffic: ReplicaTraffic { ReplicaTraffic(replica: self) }
    var timer: ReplicaTimer { ReplicaTimer(replica: self) }
}
