import NIOCore
import NIOEmbedded
import Testing

@testable import Network
@testable import RPC

/// HTTP/1.1 clients that do not read their responses.
@Suite struct HTTP1UnreadResponsesTests {
    private let request = "GET /page HTTP/1.1\r\nHost: x\r\n"

    private func serve(_ body: (EmbeddedChannel, any ServedConnection) throws -> Void) throws {
        var router = Router()
        router.page("/page") { call in
            call.respond(page: ByteBuffer(string: "words"), contentType: "text/plain")
        }
        let handler = RPCHandler(router, logger: Fixture.logger).http1
        let channel = EmbeddedChannel()
        defer {
            channel.close(promise: nil)
            channel.embeddedEventLoop.advanceTime(by: .hours(1))
        }
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        let connection = PortConnection(
            channel, listener: "PLAINTEXT", detector: ProtocolDetector(handlers: [handler]),
            limits: PortLimits(), logger: Fixture.logger)
        guard case .served(let served) = try handler.admit(connection) else {
            Issue.record("the handler does not serve the connection")
            return
        }
        try body(channel, served)
    }

    @Test func requestsWaitWhileEarlierResponsesAreUnread() throws {
        try serve { channel, served in
            channel.isWritable = false
            try channel.writeInbound(
                ByteBuffer(string: String(repeating: request + "\r\n", count: 3)))
            #expect(served.requestSequence == 0)
            channel.isWritable = true
            channel.pipeline.fireChannelWritabilityChanged()
            channel.embeddedEventLoop.run()
            #expect(served.requestSequence == 3)
        }
    }

    @Test func anUnreadLastResponseDoesNotKeepItsConnection() throws {
        try serve { channel, served in
            try channel.pipeline.syncOperations.addHandler(FullSocket(), position: .first)
            try channel.writeInbound(ByteBuffer(string: request + "Connection: close\r\n\r\n"))
            channel.embeddedEventLoop.advanceTime(by: .seconds(5))
            #expect(channel.isActive && !served.isBusy)
            served.shutDownGracefully()
            channel.embeddedEventLoop.advanceTime(by: .seconds(5))
            #expect(!channel.isActive)
        }
    }
}

/// Completes no write until the connection closes.
private final class FullSocket: ChannelOutboundHandler {
    typealias OutboundIn = NIOAny

    private var promises: [EventLoopPromise<Void>] = []

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if let promise { promises.append(promise) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        for promise in promises { promise.fail(ChannelError.ioOnClosedChannel) }
    }
}
