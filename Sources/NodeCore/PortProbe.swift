package import Configuration
import Essentials
package import Logging
package import NIOCore
import RPC

/// Probes an address; `isClosed` is true only if it is certain that nothing listens there.
package typealias PortProbe =
    (_ address: Endpoint, _ completion: @escaping @Sendable (_ isClosed: Bool) -> Void) -> Void

extension RPCClient {
    /// Returns a probe that sends a gRPC health check, and runs and completes on `eventLoop`.
    package static func portProbe(on eventLoop: any EventLoop, logger: Logger) -> PortProbe {
        { address, completion in
            let client = RPCClient(
                host: address.host, port: address.port, eventLoop: eventLoop, logger: logger)
            client.unary(
                "/grpc.health.v1.Health/Check", [ByteBuffer()], timeout: .milliseconds(500)
            ) { result in
                client.close()
                switch result {
                case .failure(let error): completion(error.isConnectionRefused)
                case .success: completion(false)
                }
            }
        }
    }
}
