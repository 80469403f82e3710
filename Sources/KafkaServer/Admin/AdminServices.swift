import BrokerServices
package import Configuration
package import Essentials
import NodeCore

/// What Kafka's admin APIs use of the node that serves them.
struct AdminServices: Sendable {
    enum Node: Sendable {
        case broker(Services)
        case controller(quorum: @Sendable () async -> ControllerEndpoints)
    }

    let clusterID: String
    let cluster: ClusterService
    let node: Node

    /// Returns the services that only a broker has.
    ///
    /// - Throws: `INVALID_REQUEST` on a controller.
    func broker() throws(Failure) -> Services {
        guard case .broker(let services) = node else {
            throw Failure(
                .invalidRequest,
                "this is a controller; send the request to a broker (--bootstrap-server)")
        }
        return services
    }

    /// Whether this node has no contact with an active controller, so that it may not know of recent changes.
    func hasStaleMetadata() async -> Bool {
        switch node {
        case .broker(let services): services.metadata.brokerStatus().isFenced
        case .controller(let quorum): await quorum().leader == nil
        }
    }
}

/// One controller's view of the voters.
package struct ControllerEndpoints: Sendable {
    var leader: NodeID?
    /// The addresses on which nodes reach the controllers.
    var addresses: [NodeID: Endpoint]

    package init(leader: NodeID? = nil, addresses: [NodeID: Endpoint] = [:]) {
        self.leader = leader
        self.addresses = addresses
    }
}
