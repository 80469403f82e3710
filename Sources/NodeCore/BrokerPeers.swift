package import Essentials
package import Logging
package import Metadata
package import NIOCore
package import RPC
package import SwiftProtobuf
import Synchronization

/// Client connections to each other broker, for calls that are passed on to a partition's leader or to a group's
/// coordinator: one for each `Use`.
package final class BrokerPeers: Sendable {
    /// Marks a call that a broker has passed on, so that no other does so again.
    package static let passedOnHeader = "millrace-forwarded"

    /// What a connection is for.
    package enum Use {
        case calls
        /// Fetches wait for records, and their answers are large: no other call is to queue behind them.
        case fetches
        /// A leader unpacks for one connection at a time, and records that are passed on are not to wait for a search.
        case searches
        case memberStreams
    }

    private struct Key: Hashable {
        var broker: NodeID
        var use: Use
    }

    private struct Peer {
        var host: String
        var port: Int
        var client: RPCClient
    }

    private let eventLoop: any EventLoop
    private let credentials: CallCredentials
    private let logger: Logger
    // A lock, because any connection's loop may pass a call on; held for a look-up only.
    private let peers = Mutex<[Key: Peer]>([:])

    package init(eventLoop: any EventLoop, credentials: CallCredentials = CallCredentials(), logger: Logger)
    {
        self.eventLoop = eventLoop
        self.credentials = credentials
        self.logger = logger
    }

    /// The connection to a broker at the address that it registered.
    package func client(for broker: BrokerRegistration, _ use: Use = .calls) -> RPCClient {
        client(for: broker.id, host: broker.host, port: broker.port, use)
    }

    /// The connection to any node, also a controller.
    package func client(for node: NodeID, host: String, port: Int, _ use: Use = .calls) -> RPCClient {
        let key = Key(broker: node, use: use)
        let (client, old): (RPCClient, RPCClient?) = peers.withLock { peers in
            let known = peers[key]
            if let known, known.host == host, known.port == port {
                return (known.client, nil)
            }
            let client = RPCClient(
                host: host, port: port, eventLoop: eventLoop, limits: use.limits,
                credentials: credentials,
                logger: logger)
            peers[key] = Peer(host: host, port: port, client: client)
            return (client, known?.client)
        }
        old?.close()
        return client
    }

    /// Calls `path` at `broker` and answers `call` with what `read` makes of the message that comes back.
    ///
    /// - Parameter timeout: how long the answer may take, if the caller waits so long.
    package func ask<Response: Message, Answer>(
        _ broker: BrokerRegistration, _ path: String, _ request: [ByteBuffer], timeout: Duration,
        over use: Use = .calls, for call: ServiceCall<Answer>,
        _ read: @escaping @Sendable (Response) throws(Failure) -> Answer
    ) {
        var timeout = timeout
        if let deadline = call.deadline {
            // A little longer, so that it is this broker that tells the caller that the time is up.
            let left = Duration.nanoseconds((deadline - call.eventLoop.now).nanoseconds)
            timeout = min(timeout, max(.zero, left) + .seconds(1))
        }
        let trace = call.trace.map { [(TraceContext.header, $0)] } ?? []
        let token = client(for: broker, use).unary(
            path, request,
            headers: [(Self.passedOnHeader, "1"), call.caller.principal.forwardingHeader] + trace,
            timeout: timeout
        ) { answer in
            call.complete(
                Result { () throws(Failure) in
                    try read(
                        try PayloadEncoding.protobuf.decode(Response.self, from: try answer.get()))
                })
        }
        // A call that is given up does not make the leader look dead, as one without an answer does.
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

extension BrokerPeers.Use {
    fileprivate var limits: RPCLimits {
        var limits = RPCLimits()
        switch self {
        case .calls, .searches: break
        case .fetches:
            // Readers wait here for long, and are to hear soon that their leader or replica stands still.
            limits.keepAliveInterval = .seconds(1)
            limits.keepAliveTimeout = .seconds(2)
        case .memberStreams:
            // A member must not be taken for alive here for long after its coordinator has given it up, which it does
            // when nothing was heard of this broker for two sessions.
            limits.keepAliveInterval = .milliseconds(500)
            limits.keepAliveTimeout = .seconds(1)
        }
        return limits
    }
}
