import AdminProtos
import Essentials
import HashTreeCollections
import Metadata
package import NodeCore
import RPC

extension Router {
    /// Replaces the inter-node broker addresses in responses with those of the listener that the client connected to.
    package mutating func translateAddresses(
        by metadata: BrokerMetadata, cluster: ClusterService
    ) {
        let path = MethodPath.describeCluster
        unary(path) { (request: WireDescribeClusterRequest, context) in
            var response: WireDescribeClusterResponse = try await cluster.send(
                request, to: path, timeout: .seconds(5), for: context.caller)
            for (index, node) in response.nodes.enumerated() {
                guard
                    let broker = metadata.current.brokers[NodeID(node.id)]?.advertised(
                        to: context.caller)
                else { continue }
                response.nodes[index].host = broker.host
                response.nodes[index].port = Int32(clamping: broker.port)
            }
            return response
        }
        intercept { _, _, handler in
            { call in
                call.locateLeader = { leader in
                    guard
                        let broker = metadata.current.brokers[leader.id]?.advertised(
                            to: call.caller)
                    else { return nil }
                    var leader = leader
                    (leader.host, leader.port) = (broker.host, broker.port)
                    return leader
                }
                handler(call)
            }
        }
    }
}
