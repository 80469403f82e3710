package import Essentials
package import Logging
package import Metadata
package import NIOCore
package import RPC
package import SwiftProtobuf
import Synchronization

/// Connections to other brokers, one per `Purpose`, for calls forwarded to a partition leader or a coordinator.
package final class BrokerPeers: Sendable {
    /// Marks a forwarded call, so that no broker forwards it again.
    package static let forwardedHeader = "millrace-forwarded"

    package enum Purpose {
        case calls
        /// Fetches block and have large responses, so other calls must not queue behind them.
        case fetches
        /// A leader decompresses for one request per connection at a time, so forwarded records must not queue behind a
        /// search.
        case searches
        case memberStreams
    }

    private struct Key: Hashable {
        var broker: NodeID
        var purpose: Purpose
    }

    private struct Peer {
        var host: String
        var port: Int
        var client: RPCClient
    }

    private let eventLoop: any EventLoop
    private let credentials: CallCredentials
    private let logger: Logger
    // Locked because any connection's event loop may forward a call; held only for a lookup.
    private let peers = Mutex<[Key: Peer]>([:])

    package init(
        eventLoop: any EventLoop, credentials: CallCredentials = CallCredentials(), logger: Logger
    ) {
        self.eventLoop = eventLoop
        self.credentials = credentials
        self.logger = logger
    }

    package func client(for broker: BrokerRegistration, _ purpose: Purpose = .calls) -> RPCClient {
        client(for: broker.id, host: broker.host, port: broker.port, purpose)
    }

    /// Returns the connection to any node, including a controller.
    package func client(for node: NodeID, host: String, port: Int, _ purpose: Purpose = .calls)
        -> RPCClient
    {
        let key = Key(broker: node, purpose: purpose)
        let (client, old): (RPCClient, RPCClient?) = peers.withLock { peers in
            let known = peers[key]
            if let known, known.host == host, known.port == port {
                return (known.client, nil)
            }
            let client = RPCClient(
                host: host, port: port, eventLoop: eventLoop, limits: purpose.limits,
                credentials: credentials,
                logger: logger)
            peers[key] = Peer(host: host, port: port, client: client)
            return (client, known?.client)
        }
        old?.close()
        return client
    }

    /// Calls `path` on `broker` and completes `call` with the response, converted by `read`.
    ///
    /// - Parameter timeout: capped by the caller's deadline.
    package func forward<Response: Message, Output>(
        _ broker: BrokerRegistration, _ path: String, _ request: [ByteBuffer], timeout: Duration,
        over purpose: Purpose = .calls, for call: ServiceCall<Output>,
        _ read: @escaping @Sendable (Response) throws(Failure) -> Output
    ) {
        var timeout = timeout
        if let deadline = call.deadline {
            // Slightly longer, so that this broker is the one that reports the timeout.
            let remaining = Duration.nanoseconds((deadline - call.eventLoop.now).nanoseconds)
            timeout = min(timeout, max(.zero, remaining) + .seconds(1))
        }
        let trace = call.trace.map { [(TraceContext.header, $0)] } ?? []
        let token = client(for: broker, purpose).unary(
            path, request,
            headers: [(Self.forwardedHeader, "1"), call.caller.principal.forwardingHeader] + trace,
            timeout: timeout
        ) { result in
            call.complete(
                Result { () throws(Failure) in
                    try read(
                        try PayloadEncoding.protobuf.decode(Response.self, from: try result.get()))
                })
        }
        // Unlike a call that times out, a cancelled one does not make the leader look dead.
        call.whenCancelled { token.cancel() }
    }

    package func close() {
        let clients = peers.withLock { peers in
            defer { peers = [:] }
            return peers.values.map(\.client)
        }
        for client in clients { client.close() }
    }
}

extension BrokerPeers.Purpose {
    fileprivate var limits: RPCLimits {
        var limits = RPCLimits()
        switch self {
        case .calls, .searches: break
        case .fetches:
            // A response holds at least one batch, however large the topic allows batches to be.
            limits.maxMessageBytes = Int(Int32.max)
            // Consumers wait here for a long time, and must learn quickly that their leader or replica has stalled.
            limits.keepAliveInterval = .seconds(1)
            limits.keepAliveTimeout = .seconds(2)
        case .memberStreams:
            // A member must not appear alive here long after its coordinator has expired it, which happens after two
            // session timeouts without contact with this broker.
            limits.keepAliveInterval = .milliseconds(500)
            limits.keepAliveTimeout = .seconds(1)
        }
        return limits
    }
}
