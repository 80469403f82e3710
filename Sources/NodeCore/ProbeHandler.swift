package import Essentials
package import Metadata
import NIOCore
import PeerProtos
package import RPC

/// The server and client of `millrace.internal.v1.Replica/Probe`, which identifies the process behind an address.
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

    /// Calls `completion` on the client's event loop, with `nil` if `client` has reached this exact registration.
    package static func probe(
        _ broker: BrokerRegistration, of clusterID: String, over client: RPCClient,
        timeout: Duration, completion: @escaping @Sendable (Failure?) -> Void
    ) {
        client.unary(path, [ByteBuffer()], timeout: timeout) { result in
            do throws(Failure) {
                let response = try PayloadEncoding.protobuf.decode(
                    WireProbeResponse.self, from: try result.get())
                // C16: only this registration counts as reached; the address may lead to another process.
                guard response.clusterID == clusterID, response.brokerID == broker.id.rawValue,
                    response.brokerEpoch == broker.epoch.rawValue
                else {
                    throw Failure(
                        status: .unavailable,
                        "another process responds there, as broker \(response.brokerID)")
                }
                completion(nil)
            } catch {
                // An old release lacks this method, but was reached. For a newer one, the address leads to another
                // process.
                let isOldRelease =
                    (broker.featureLevels?.upperBound ?? 0) < MetadataFeatures.pinnedPartitions
                completion(error.status == .unimplemented && isOldRelease ? nil : error)
            }
        }
    }
}
