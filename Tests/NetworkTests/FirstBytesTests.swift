import Essentials
import Logging
import NIOCore
import NIOEmbedded
import Testing

@testable import Network

/// Protocol detection from a connection's first bytes.
@Suite struct FirstBytesTests {
    private func connect(
        _ loop: EmbeddedEventLoop, doors: [any Door] = [ToyDoor()]
    ) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(loop: loop)
        let connection = PortConnection(
            channel, listener: "TOYS", reception: Reception(doors: doors), limits: PortLimits(),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        try connection.recognize()
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        return channel
    }

    private func answer(to bytes: [UInt8]) throws -> ByteBuffer? {
        let loop = EmbeddedEventLoop()
        let channel = try connect(loop)
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        let answer = try channel.readOutbound(as: ByteBuffer.self)
        loop.advanceTime(by: .seconds(2))
        #expect(!channel.isActive)
        return answer
    }

    @Test func aClientHelloGetsAnAlert() throws {
        let answer = try #require(try answer(to: [0x16, 0x03, 0x01, 0x02, 0x00]))
        #expect(answer.readableBytesView.elementsEqual([0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x28]))
    }

    @Test func whatNoDoorRecognizesIsClosedWithoutAWord() throws {
        #expect(try answer(to: [1, 2, 3]) == nil)
        // A frame of Kafka's protocol begins with its length.
        #expect(try answer(to: [0, 0, 0, 0x20, 0, 18]) == nil)
    }

    @Test func aClientThatSaysNothingIsClosed() throws {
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

    @Test func aDoorGetsItsClientWhateverThePiecesItSpeaksIn() throws {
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

    @Test func theFirstDoorThatRecognizesAClientGetsIt() throws {
        let loop = EmbeddedEventLoop()
        let channel = try connect(
            loop, doors: [ToyDoor(), ToyDoor(preface: "TO", echoes: "second ")])
        try channel.writeInbound(ByteBuffer(string: "TO"))
        #expect(try channel.readAllOutbound() == "")
        try channel.writeInbound(ByteBuffer(string: "P"))
        #expect(try channel.readAllOutbound() == "second TOP")
    }

    @Test func whatADoorUnwrapsIsRecognizedInTurn() throws {
        let loop = EmbeddedEventLoop()
        let channel = try connect(loop, doors: [ToyDoor(), WrappingDoor()])
        let hidden = "TOY!hello".utf8.map { $0 ^ WrappingDoor.mask }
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
