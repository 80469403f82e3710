import Essentials
import Logging
import NIOCore
import NIOEmbedded
import Testing

@testable import Network

/// Protocol detection from a connection's first bytes.
@Suite struct ProtocolDetectionTests {
    private func connect(
        _ loop: EmbeddedEventLoop, handlers: [any ProtocolHandler] = [ToyHandler()]
    ) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(loop: loop)
        let connection = PortConnection(
            channel, listener: "TOYS", detector: ProtocolDetector(handlers: handlers),
            limits: PortLimits(),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        try connection.detectProtocol()
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        return channel
    }

    private func response(to bytes: [UInt8]) throws -> ByteBuffer? {
        let loop = EmbeddedEventLoop()
        let channel = try connect(loop)
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        let output = try channel.readOutbound(as: ByteBuffer.self)
        loop.advanceTime(by: .seconds(2))
        #expect(!channel.isActive)
        return output
    }

    @Test func aClientHelloGetsAnAlert() throws {
        let alert = try #require(try response(to: [0x16, 0x03, 0x01, 0x02, 0x00]))
        #expect(alert.readableBytesView.elementsEqual([0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x28]))
    }

    @Test func anUnknownProtocolIsClosedWithoutAResponse() throws {
        #expect(try response(to: [1, 2, 3]) == nil)
        // A frame of Kafka's protocol begins with its length.
        #expect(try response(to: [0, 0, 0, 0x20, 0, 18]) == nil)
    }

    @Test func aSilentClientTimesOut() throws {
        for start in ["", "TO"] {
            let loop = EmbeddedEventLoop()
            let channel = try connect(loop)
            try channel.writeInbound(ByteBuffer(string: start))
            loop.advanceTime(by: .seconds(9))
            #expect(channel.isActive)
            loop.advanceTime(by: .seconds(2))
            #expect(!channel.isActive)
        }
    }

    @Test func aFragmentedPrefaceIsDetected() throws {
        let loop = EmbeddedEventLoop()
        let channel = try connect(loop)
        for byte in "TOY!hello".utf8 {
            try channel.writeInbound(ByteBuffer(bytes: [byte]))
        }
        #expect(try channel.readAllOutbound() == "TOY!hello")
        // The detection timeout no longer applies.
        loop.advanceTime(by: .seconds(12))
        #expect(channel.isActive)
    }

    @Test func theFirstMatchingHandlerWins() throws {
        let loop = EmbeddedEventLoop()
        let channel = try connect(
            loop, handlers: [ToyHandler(), ToyHandler(preface: "TO", echoes: "second ")])
        try channel.writeInbound(ByteBuffer(string: "TO"))
        #expect(try channel.readAllOutbound() == "")
        try channel.writeInbound(ByteBuffer(string: "P"))
        #expect(try channel.readAllOutbound() == "second TOP")
    }

    @Test func anInnerProtocolIsDetectedAfterUnwrapping() throws {
        let loop = EmbeddedEventLoop()
        let channel = try connect(loop, handlers: [ToyHandler(), WrappingHandler()])
        let hidden = "TOY!hello".utf8.map { $0 ^ WrappingHandler.mask }
        try channel.writeInbound(ByteBuffer(bytes: Array("WRAP".utf8) + hidden.prefix(2)))
        #expect(try channel.readAllOutbound() == "")
        try channel.writeInbound(ByteBuffer(bytes: hidden.dropFirst(2)))
        #expect(try channel.readAllOutbound() == "User:alice TOY!hello")
    }
}

extension EmbeddedChannel {
    fileprivate func readAllOutbound() throws -> String {
        var text = ""
        while let buffer = try readOutbound(as: ByteBuffer.self) { text += String(buffer: buffer) }
        return text
    }
}
