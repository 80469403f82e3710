import Essentials
import NIOCore
import RPC

/// Broker latency measurements for replica selection.
extension ClientCore {
    /// Returns the PING round-trip time to the broker at `address`, or `nil` until it has been measured.
    ///
    /// The time is measured every two seconds for as long as this method is being called.
    func latency(to address: BrokerAddress) -> Duration? {
        let connection = connection(to: address)
        connection.pingUnlessSent(within: .init(KeepAlivePolicy.defaultInterval))
        guard let delay = connection.roundTripTime else {
            connect(connection)
            return nil
        }
        // The latest PING may be overdue.
        return max(delay, connection.silentSince.map { Duration(now - $0) } ?? .zero)
    }

    /// Opens the connection, if necessary, by sending a cheap health check.
    private func connect(_ connection: RPCClient) {
        connection.unary("/grpc.health.v1.Health/Check", [ByteBuffer()], timeout: .seconds(1)) {
            _ in
        }
    }
}
