import Essentials
import NIOCore

@testable import Network

/// A test protocol with a short preface, which echoes all input.
struct ToyHandler: ProtocolHandler {
    var preface = "TOY!"
    /// The greeting sent on every connection.
    var echoes = ""

    func recognizes(_ start: ByteBufferView) -> ProtocolMatch {
        ProtocolMatch(start, beginsWith: Array(preface.utf8))
    }

    func admit(_ connection: PortConnection) throws -> Admission {
        let echo = Echo(connection.channel)
        try connection.channel.pipeline.syncOperations.addHandler(echo)
        let isKnown = connection.caller.principal != .anonymous
        let greeting = isKnown ? "\(connection.caller.principal) " : echoes
        if !greeting.isEmpty {
            connection.channel.writeAndFlush(ByteBuffer(string: greeting), promise: nil)
        }
        return .served(echo)
    }
}

/// Sends back what it receives; a request lasts from a `(` to the next `)`.
final class Echo: ChannelInboundHandler, ServedConnection {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let channel: any Channel
    private(set) var isBusy = false
    private(set) var requestSequence = 0
    private var isEnding = false

    init(_ channel: any Channel) {
        self.channel = channel
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        for byte in buffer.readableBytesView {
            switch byte {
            case UInt8(ascii: "("):
                isBusy = true
                requestSequence += 1
            case UInt8(ascii: ")"): isBusy = false
            default: break
            }
        }
        context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
        if isEnding, !isBusy { context.close(promise: nil) }
    }

    func shutDownGracefully() {
        isEnding = true
        if !isBusy { channel.close(promise: nil) }
    }
}

/// A stand-in for TLS: clients identify themselves, then use another protocol with every byte obfuscated.
struct WrappingHandler: ProtocolHandler {
    static let mask: UInt8 = 0x55

    func recognizes(_ start: ByteBufferView) -> ProtocolMatch {
        ProtocolMatch(start, beginsWith: Array("WRAP".utf8))
    }

    func admit(_ connection: PortConnection) throws -> Admission {
        connection.caller.principal = Principal(name: "alice")
        try connection.channel.pipeline.syncOperations.addHandler(Unwrapper())
        return .unwrapped
    }

    private final class Unwrapper: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias InboundOut = ByteBuffer

        private var prefaceLeft = 4

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes = unwrapInboundIn(data).readableBytesView
            let hidden = bytes.dropFirst(prefaceLeft)
            prefaceLeft -= bytes.count - hidden.count
            context.fireChannelRead(
                wrapInboundOut(ByteBuffer(bytes: hidden.map { $0 ^ WrappingHandler.mask })))
        }
    }
}
