import Logging
import NIOCore
import NIOEmbedded
import Testing

@testable import Network

/// Idle timeouts and graceful shutdown, independent of the protocol.
@Suite struct PortConnectionTests {
    private let loop = EmbeddedEventLoop()

    /// Returns a served connection with an idle timeout of 80 seconds.
    private func connect() throws -> (EmbeddedChannel, PortConnection) {
        var limits = PortLimits()
        limits.maxIdleTime = .seconds(80)
        let channel = EmbeddedChannel(loop: loop)
        let connection = PortConnection(
            channel, listener: "TOYS", detector: ProtocolDetector(handlers: [ToyHandler()]),
            limits: limits,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        try connection.detectProtocol()
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try channel.writeInbound(ByteBuffer(string: "TOY!"))
        return (channel, connection)
    }

    @Test func anIdleConnectionTimesOut() throws {
        let (channel, _) = try connect()
        loop.advanceTime(by: .seconds(75))
        #expect(channel.isActive)
        loop.advanceTime(by: .seconds(15))
        #expect(!channel.isActive)
    }

    @Test func everyRequestResetsTheIdleTimeout() throws {
        let (channel, _) = try connect()
        for _ in 0..<5 {
            loop.advanceTime(by: .seconds(75))
            try channel.writeInbound(ByteBuffer(string: "()"))
        }
        // A request in flight keeps the connection open however long it takes.
        try channel.writeInbound(ByteBuffer(string: "("))
        loop.advanceTime(by: .seconds(500))
        #expect(channel.isActive)
        try channel.writeInbound(ByteBuffer(string: ")"))
        loop.advanceTime(by: .seconds(100))
        #expect(!channel.isActive)
    }

    @Test func closeIfIdleSparesBusyConnections() throws {
        let (idle, first) = try connect()
        let (busy, second) = try connect()
        try busy.writeInbound(ByteBuffer(string: "("))
        first.closeIfIdle()
        second.closeIfIdle()
        #expect(!idle.isActive)
        #expect(busy.isActive)
    }

    @Test func gracefulShutdownWaitsForTheRequestInFlight() throws {
        let (channel, connection) = try connect()
        try channel.writeInbound(ByteBuffer(string: "("))
        connection.shutDownGracefully()
        #expect(channel.isActive)
        try channel.writeInbound(ByteBuffer(string: ")"))
        #expect(!channel.isActive)
    }
}
