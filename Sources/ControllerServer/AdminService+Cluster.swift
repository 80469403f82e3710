import Controller
import Essentials
import Metadata
import NodeCore
import Quorum
import Raft

/// Nodes: who there is, and who is forgotten.
extension AdminService {
    /// Tells only what is committed, never what this controller has merely decided.
    func describeCluster(_ call: ServiceCall<ClusterMembers>) {
        read(call) { [clusterID, local, quorum] image in
            ClusterMembers(
                clusterID: clusterID, activeController: local, voters: quorum.voters, image: image)
        }
    }

    /// What this controller knows itself, active or not.
    func describeNode() -> NodeDescription {
        NodeDescription(
            clusterID: clusterID, id: local, quorum: quorum.view(), image: controller.committed,
            problems: quorum.problems
                + (controller.leadership?.state.problems(now: SystemClock.now) ?? [])
                + processProblems().map { HealthFinding($0) })
    }

    func unregisterBroker(_ broker: NodeID, _ call: ServiceCall<Void>) {
        decide(call) { state, now throws(Failure) in try state.unregisterBroker(broker, now: now) }
    }
}

/// The nodes of a cluster as its active controller knows them.
struct ClusterMembers: Sendable {
    var clusterID: String
    var activeController: NodeID
    var voters: [Voter]
    /// Has the brokers.
    var image: MetadataImage
}
