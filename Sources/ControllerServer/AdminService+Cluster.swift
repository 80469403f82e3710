import Controller
import Essentials
import Metadata
import NodeCore
import Quorum
import Raft

extension AdminService {
    /// Describes the committed state, never the speculative one.
    func describeCluster(_ call: ServiceCall<ClusterMembers>) {
        read(call) { [clusterID, local, quorum] image in
            ClusterMembers(
                clusterID: clusterID, activeController: local, voters: quorum.voters, image: image)
        }
    }

    /// Describes this controller's local state, whether or not it is active.
    func describeNode() -> NodeDescription {
        NodeDescription(
            clusterID: clusterID, id: local, quorum: quorum.view(), image: controller.committed,
            problems: quorum.problems
                + (controller.leadership?.state.problems(now: SystemClock.now) ?? [])
                + processProblems().map { HealthFinding($0) })
    }

    func unregisterBroker(_ broker: NodeID, _ call: ServiceCall<Void>) {
        submitCommand(call) { state, now throws(Failure) in
            try state.unregisterBroker(broker, now: now)
        }
    }
}

struct ClusterMembers: Sendable {
    var clusterID: String
    var activeController: NodeID
    var voters: [Voter]
    /// The source of the broker list.
    var image: MetadataImage
}
