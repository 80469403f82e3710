package import Logging
package import NIOCore
internal import NIOPosix

/// A port of this process, which any number of protocols share.
///
/// The first bytes of a connection tell what its client speaks; the connection then goes to the door for that
/// protocol. How many connections there are, when idle ones are closed, and how all of them end is decided
/// here for every protocol.
package final class Listener: Sendable {
    /// The port it listens at; the one the system chose if 0 was asked for.
    package let port: Int
    private let channel: any Channel
    private let connections: OpenConnections

    private init(channel: any Channel, port: Int, connections: OpenConnections) {
        self.channel = channel
        self.port = port
        self.connections = connections
    }

    /// Listens at `host` and `port`, and serves connections on `group`'s event loops.
    ///
    /// - Parameters:
    ///   - name: as in `listeners`, for access rules and logs.
    ///   - entrance: the door that every connection has to pass first, such as TLS.
    ///   - doors: the protocols that are served. The first one that recognizes a client gets it.
    ///   - memory: the budget in which each connection gets an account.
    /// - Throws: what the system says, such as `EADDRINUSE` in an `IOError`.
    package static func start(
        host: String, port: Int, name: String = "PLAINTEXT", entrance: (any Door)? = nil,
        doors: [any Door],
        limits: PortLimits = PortLimits(), memory: MemoryBudget = MemoryBudget(),
        group: any EventLoopGroup, logger: Logger
    ) async throws -> Listener {
        let connections = try OpenConnections(limits, logger: logger)
        let reception = Reception(doors: doors)
        let channel = try await ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: SocketOptions.writeBufferWaterMark)
            .childChannelOption(.maxMessagesPerRead, value: SocketOptions.maxMessagesPerRead)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let connection = PortConnection(
                        channel, listener: name, reception: reception, limits: limits,
                        memory: memory, logger: logger)
                    guard connections.add(connection) else { return }
                    try connection.start()
                    try connection.recognize(only: entrance)
                }
            }
            .bind(host: host, port: port).get()
        return Listener(
            channel: channel, port: channel.localAddress?.port ?? port, connections: connections)
    }

    /// How many connections are open.
    package var connectionCount: Int { connections.count }

    /// Asks clients to go on with new connections, as after a change of certificates.
    package func renewConnections() { connections.renew() }

    /// Takes no new connections and requests, lets those that run end for up to `grace`, then closes.
    package func stop(grace: Duration) async {
        try? await channel.close().get()
        await connections.stop(grace: grace)
    }
}

/// Settings of our sockets, for both ends.
package enum SocketOptions {
    /// How many bytes the system is handed before it has to ask for more.
    package static let writeBufferWaterMark = ChannelOptions.Types.WriteBufferWaterMark(
        low: 512 << 10, high: 1 << 20)
    /// A connection that sends in bulk is read once, and then it is the others' turn.
    package static let maxMessagesPerRead: UInt = 1
    package static var recvAllocator: AdaptiveRecvByteBufferAllocator {
        AdaptiveRecvByteBufferAllocator(minimum: 4 << 10, initial: 16 << 10, maximum: 512 << 10)
    }
}
