package import Configuration
import Essentials
package import Logging
package import NIOCore
import RPC

/// Asks a port whether anything listens there, and tells whether it is certain that nothing does.
package typealias PortProbe =
    (_ address: Endpoint, _ completion: @escaping @Sendable (_ isClosed: Bool) -> Void) -> Void

extension RPCClient {
    /// Asks whoever listens at a port for its health, to learn whether anybody does.
    ///
    /// - Parameter eventLoop: where this is called and answered.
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
