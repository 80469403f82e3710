import Essentials
import Glibc
package import Logging
package import NIOCore
import NIOPosix

/// A listening TCP port that several protocols share.
///
/// Each connection goes to the `ProtocolHandler` that recognizes its first bytes. Connection limits, idle timeouts and
/// shutdown are implemented here for all protocols.
package final class Listener: Sendable {
    /// The bound port, which the system chooses if 0 was requested.
    package let port: Int
    private let channel: any Channel
    private let connections: ConnectionLimiter

    private init(channel: any Channel, port: Int, connections: ConnectionLimiter) {
        self.channel = channel
        self.port = port
        self.connections = connections
    }

    /// Binds to `host` and `port`, and serves connections on the event loops of `group`.
    ///
    /// - Parameters:
    ///   - host: empty for all IPv4 and IPv6 addresses.
    ///   - name: the name in `listeners`, for ACLs and logs.
    ///   - servesNodes: whether other nodes connect to this listener.
    ///   - outerHandler: a handler that every connection must pass first, such as TLS.
    ///   - handlers: the protocols to serve; the first that recognizes a connection gets it.
    ///   - memory: the budget in which each connection gets an account.
    ///   - admitsHost: charges a new connection to the quota of its IP address, and returns whether that allows it.
    /// - Throws: the system's error, such as an `IOError` with `EADDRINUSE`.
    package static func start(
        host: String, port: Int, name: String = "PLAINTEXT", servesNodes: Bool = false,
        outerHandler: (any ProtocolHandler)? = nil,
        handlers: [any ProtocolHandler],
        limits: PortLimits = PortLimits(), memory: MemoryBudget = MemoryBudget(),
        admitsHost: @escaping @Sendable (String) -> Bool = { _ in true },
        group: any EventLoopGroup, logger: Logger
    ) async throws -> Listener {
        let connections = try ConnectionLimiter(limits, servesNodes: servesNodes, logger: logger)
        let detector = ProtocolDetector(handlers: handlers)
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: SocketOptions.writeBufferWaterMark)
            .childChannelOption(.maxMessagesPerRead, value: SocketOptions.maxMessagesPerRead)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let connection = PortConnection(
                        channel, listener: name, detector: detector, limits: limits,
                        memory: memory, logger: logger)
                    let isWithinQuota = admitsHost(connection.caller.host)
                    guard connections.add(connection, isWithinQuota: isWithinQuota) else { return }
                    try connection.start()
                    try connection.detectProtocol(only: outerHandler)
                }
            }
        var dualStack: (any Channel)?
        if host.isEmpty {
            do {
                // SwiftNIO clears IPV6_V6ONLY, so this socket also accepts IPv4.
                dualStack = try await bootstrap.bind(to: SocketAddress(ipAddress: "::", port: port))
                    .get()
            } catch let error as IOError where error.errnoCode != EADDRINUSE {
                logger.debug(
                    "IPv6 is unavailable; listening on IPv4 only", metadata: ["reason": "\(error)"])
            }
        }
        let channel =
            if let dualStack { dualStack } else {
                try await bootstrap.bind(host: host.isEmpty ? "0.0.0.0" : host, port: port).get()
            }
        return Listener(
            channel: channel, port: channel.localAddress?.port ?? port, connections: connections)
    }

    /// The number of open connections.
    package var connectionCount: Int { connections.count }

    /// Changes the limits on the number of connections, and keeps the open ones; blocks while it resolves host names.
    ///
    /// - Throws: if a host cannot be resolved. All other limits are applied nevertheless.
    package func limitConnections(to limits: PortLimits) throws { try connections.update(limits) }

    /// Asks clients to reconnect, for example after a certificate rotation.
    package func renewConnections() { connections.renew() }

    /// Stops accepting connections and requests, waits up to `grace` for requests in flight, then closes.
    package func stop(grace: Duration) async {
        try? await channel.close().get()
        await connections.stop(grace: grace)
    }
}

/// Socket options for clients and servers.
package enum SocketOptions {
    /// The buffered bytes at which a channel becomes unwritable, and writable again.
    package static let writeBufferWaterMark = ChannelOptions.Types.WriteBufferWaterMark(
        low: 512 << 10, high: 1 << 20)
    /// One read per event loop iteration, so that a bulk sender cannot starve other connections.
    package static let maxMessagesPerRead: UInt = 1
    package static var recvAllocator: AdaptiveRecvByteBufferAllocator {
        AdaptiveRecvByteBufferAllocator(minimum: 4 << 10, initial: 16 << 10, maximum: 512 << 10)
    }
}
