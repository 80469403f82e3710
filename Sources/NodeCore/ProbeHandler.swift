package import Essentials
package import Metadata
import NIOCore
import PeerProtos
package import RPC

/// Both ends of `millrace.internal.v1.Replica/Probe`, which shows what process an address leads to.
package enum ProbeHandler {
    private static let path = "/millrace.internal.v1.Replica/Probe"

    package static func register(
        clusterID: String, local: NodeID, epoch: @escaping @Sendable () -> BrokerEpoch,
        in router: inout Router
    ) {
        router.serve(path) { call throws(Failure) in
            _ = try call.decode(WireProbeRequest.self)
            var response = WireProbeResponse()
            response.clusterID = clusterID
            response.brokerID = local.rawValue
            response.brokerEpoch = epoch().rawValue
            call.respond(response)
        }
    }

    /// Calls `completion` on the client's event loop, with `nil` if `client` has reached this very registration.
    package static func probe(
        _ broker: BrokerRegistration, of clusterID: String, over client: RPCClient,
        timeout: Duration, completion: @escaping @Sendable (Failure?) -> Void
    ) {
        client.unary(path, [ByteBuffer()], timeout: timeout) { result in
            do throws(Failure) {
                let response = try PayloadEncoding.protobuf.decode(
                    WireProbeResponse.self, from: try result.get())
                guard response.clusterID == clusterID, response.brokerID == broker.id.rawValue,
                    response.brokerEpoch == broker.epoch.rawValue
                else {
                    throw Failure(
                        status: .unavailable,
                        "another process responds there, as broker \(response.brokerID)")
                }
                completion(nil)
            } catch {
                // A release without this method has been reached all the same. For a newer one the address leads elsewhere.
                let isOldRelease =
                    (broker.featureLevels?.upperBound ?? 0) < MetadataFeatures.pinnedPartitions
                completion(error.status == .unimplemented && isOldRelease ? nil : error)
            }
        }
    }
}
