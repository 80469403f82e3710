import Configuration
import Essentials
import KafkaWire
import Logging
import NIOCore
import NIOEmbedded
import Network
import RPC
import Testing

@testable import KafkaServer
@testable import NodeCore

/// The order of requests and responses on one connection, and what closes it.
@Suite struct KafkaConnectionTests {
    /// The calls that have started.
    private final class StartedCalls: @unchecked Sendable {
        // Sendable: confined to one event loop.
        var produces: [KafkaCall<Kafka.Produce>] = []
        var heartbeats: [KafkaCall<Kafka.Heartbeat>] = []
        var cancelled = 0
        var evicted = 0
    }

    /// A fake socket that counts reads, and can simulate a client that does not read its responses.
    private final class Reads: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var count = 0
        /// The pending writes while the client is not reading; `nil` while it is.
        var stuck: [EventLoopPromise<Void>]?

        func write(
            context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?
        ) {
            guard stuck != nil else { return context.write(data, promise: promise) }
            if let promise { stuck?.append(promise) }
        }

        func read(context: ChannelHandlerContext) {
            count += 1
            context.read()
        }
    }

    private let started = StartedCalls()
    private let reads = Reads()
    private let memory: MemoryBudget
    private let channel = EmbeddedChannel()
    private let connection: KafkaConnection

    init() throws {
        var routes = KafkaRoutes(handlers: [KafkaApiVersions()])
        routes.serve(Kafka.Produce.self, 3...12, .init(isPipelined: true)) { [started] _, call in
            call.exchange.onCancel = { started.cancelled += 1 }
            started.produces.append(call)
        }
        routes.serve(Kafka.Heartbeat.self, 0...4) { [started] _, call in
            started.heartbeats.append(call)
        }
        let kafkaHandler = KafkaHandler(
            routes: routes, maxRequestBytes: 1 << 20,
            security: try NodeSecurity(.defaults, logger: Logger(label: "test")),
            logger: Logger(label: "test"))
        var limits = MemoryLimits()
        limits.requests = 1 << 20
        let loop = channel.eventLoop
        memory = MemoryBudget(limits) {
            MonotonicTime(nanoseconds: Int64(loop.now.uptimeNanoseconds))
        }
        let account = memory.openAccount(for: ServiceCallTests.caller) { [channel] in
            channel.eventLoop.execute { channel.close(promise: nil) }
        }
        channel.closeFuture.whenComplete { _ in account.close() }
        connection = KafkaConnection(
            kafkaHandler, caller: ServiceCallTests.caller, memory: account, on: channel.eventLoop)
        try channel.pipeline.syncOperations.addHandlers([reads, connection.unsent, connection])
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
    }

    private var heldBytes: Int { memory.usage(of: .requests).bytes }

    private func send<API: KafkaAPI>(
        _ api: API.Type, _ request: API.Request, version: Int16, id: Int32
    ) throws {
        for piece in api.frame(request, version: version, correlationID: id, clientID: "c") {
            try channel.writeInbound(piece)
        }
    }

    private func produce(_ ids: Int32...) throws {
        for id in ids { try send(Kafka.Produce.self, .init(), version: 9, id: id) }
    }

    private func sendHeartbeats(_ ids: Int32...) throws {
        for id in ids { try send(Kafka.Heartbeat.self, .init(), version: 4, id: id) }
    }

    /// Returns the correlation ids of the responses sent since the last call.
    private func respondedIDs() throws -> [Int32] {
        var ids: [Int32] = []
        while let piece = try channel.readOutbound(as: ByteBuffer.self) {
            if piece.readableBytes > 0 { ids.append(try #require(piece.getInteger(at: 4))) }
        }
        return ids
    }

    @Test func responsesAreSentInRequestOrder() throws {
        try produce(1, 2, 3)
        #expect(started.produces.count == 3)
        started.produces[2].respond(.init())
        started.produces[1].respond(.init())
        #expect(try respondedIDs() == [])
        started.produces[0].respond(.init())
        #expect(try respondedIDs() == [1, 2, 3])
        started.produces[0].respond(.init())
        #expect(try respondedIDs() == [], "only the first response counts")
        #expect(heldBytes == 0)
    }

    @Test func responsesOfOneTickAreFlushedTogetherWhileProduceRequestsAreOpen() throws {
        try produce(1, 2, 3)
        started.produces[0].respond(.init())
        started.produces[1].respond(.init())
        #expect(try respondedIDs() == [])
        channel.embeddedEventLoop.run()
        #expect(try respondedIDs() == [1, 2])
        started.produces[2].respond(.init())
        #expect(try respondedIDs() == [3], "the last response does not wait")
    }

    @Test func onlyProduceRequestsArePipelined() throws {
        try produce(1)
        try sendHeartbeats(2, 3)
        try produce(4, 5)
        #expect(started.produces.count == 1 && started.heartbeats.isEmpty)
        started.produces[0].respond(.init())
        #expect(started.heartbeats.count == 1)
        started.heartbeats[0].respond(.init())
        #expect(started.heartbeats.count == 2 && started.produces.count == 1)
        started.heartbeats[1].respond(.init())
        #expect(started.produces.count == 3)
        channel.embeddedEventLoop.run()
        #expect(try respondedIDs() == [1, 2, 3])
    }

    @Test func noProduceRequestOvertakesOneThatStartsInBatches() throws {
        try produce(1)
        started.produces[0].exchange.blocksPipeline = true
        try produce(2)
        #expect(started.produces.count == 1)
        started.produces[0].respond(.init())
        #expect(started.produces.count == 2)
    }

    @Test func aRequestWithoutAResponseBlocksNoOther() throws {
        try produce(1, 2)
        started.produces[0].endWithoutResponse()
        started.produces[1].respond(.init())
        #expect(try respondedIDs() == [2])
    }

    @Test func aNewerApiVersionsRequestGetsTheSupportedVersions() throws {
        var frame = ByteBuffer(integer: 18 as Int16)
        frame.writeInteger(99 as Int16)
        frame.writeInteger(7 as Int32)
        frame.writeInteger(-1 as Int16)
        frame.writeString("whatever comes then")
        var whole = ByteBuffer(integer: Int32(frame.readableBytes))
        whole.writeBuffer(&frame)
        try channel.writeInbound(whole)
        let responseFrame = try #require(try channel.readOutbound(as: ByteBuffer.self))
        let (id, response) = try Kafka.ApiVersions.response(
            from: try #require(
                responseFrame.getSlice(at: 4, length: responseFrame.readableBytes - 4)), version: 0
        )
        #expect(id == 7 && response.error == .unsupportedVersion)
        #expect(response.apiKeys == [.init(apiKey: 18, minVersion: 0, maxVersion: 4)])
        #expect(channel.isActive)
    }

    @Test func apiVersionsListsTheSupportedAPIs() throws {
        try send(Kafka.ApiVersions.self, .init(), version: 3, id: 1)
        let responseFrame = try #require(try channel.readOutbound(as: ByteBuffer.self))
        let response = try Kafka.ApiVersions.response(
            from: try #require(
                responseFrame.getSlice(at: 4, length: responseFrame.readableBytes - 4)), version: 3
        ).response
        let others = KafkaAPITable.entries.map(\.key).filter { $0 != 18 }
        #expect(response.apiKeys.map(\.apiKey) == others + [18])
        // Advertised from version 0, or librdkafka disables compression.
        #expect(response.apiKeys.first == .init(apiKey: 0, minVersion: 0, maxVersion: 12))
        #expect(response.apiKeys.contains(.init(apiKey: 12, minVersion: 0, maxVersion: 4)))
        #expect(response.apiKeys.last == .init(apiKey: 18, minVersion: 0, maxVersion: 4))
    }

    @Test(arguments: [(0, 2), (0, 13), (77, 0)] as [(Int16, Int16)])
    func anUnsupportedRequestClosesTheConnectionAfterEarlierResponses(key: Int16, version: Int16)
        throws
    {
        try produce(1)
        var frame = ByteBuffer(integer: 10 as Int32)
        frame.writeInteger(key)
        frame.writeInteger(version)
        frame.writeInteger(2 as Int32)
        frame.writeInteger(-1 as Int16)
        try channel.writeInbound(frame)
        try produce(3)
        #expect(channel.isActive)
        started.produces[0].respond(.init())
        #expect(try respondedIDs() == [1])
        #expect(!channel.isActive && started.produces.count == 1 && heldBytes == 0)
    }

    @Test func aMalformedRequestClosesTheConnection() throws {
        var frame = ByteBuffer(integer: 12 as Int32)
        for field in [0, 3] as [Int16] { frame.writeInteger(field) }
        frame.writeInteger(2 as Int32)
        // No client id, and then a string that is longer than the request.
        for field in [-1, 500] as [Int16] { frame.writeInteger(field) }
        try channel.writeInbound(frame)
        #expect(!channel.isActive && started.produces.isEmpty)
    }

    @Test func aDisconnectCancelsPendingRequests() throws {
        try produce(1, 2)
        try sendHeartbeats(3)
        try channel.writeInbound(ByteBuffer(bytes: [0, 0, 0, 99, 0, 0, 1]))
        #expect(heldBytes > 0)
        channel.close(promise: nil)
        channel.embeddedEventLoop.run()
        #expect(started.cancelled == 2 && heldBytes == 0)
        started.produces[0].respond(.init())
    }

    @Test func aGracefulShutdownCompletesStartedRequests() throws {
        try produce(1, 2)
        try sendHeartbeats(3)
        #expect(connection.isBusy)
        connection.shutDownGracefully()
        try produce(4)
        started.produces[0].respond(.init())
        #expect(channel.isActive)
        started.produces[1].respond(.init())
        #expect(try respondedIDs() == [1, 2])
        #expect(!channel.isActive && started.heartbeats.isEmpty && heldBytes == 0)
    }

    @Test func aClientThatDoesNotReadTheLastResponsesIsDisconnected() throws {
        reads.stuck = []
        try send(Kafka.Heartbeat.self, .init(), version: 4, id: 1)
        started.heartbeats[0].disconnect(reason: "of this test")
        #expect(channel.isActive)
        connection.shutDownGracefully()
        #expect(!channel.isActive)
        for promise in reads.stuck ?? [] { promise.fail(ChannelError.ioOnClosedChannel) }
    }

    @Test func readingPausesWhenTooManyRequestsAreQueued() throws {
        for id in 0..<99 as Range<Int32> { try sendHeartbeats(id) }
        let before = reads.count
        channel.read()
        #expect(reads.count == before + 1)
        try sendHeartbeats(99)
        channel.read()
        #expect(reads.count == before + 1)
        started.heartbeats[0].respond(.init())
        #expect(reads.count == before + 2)
    }

    /// Another connection that holds `bytes`.
    private func other(holding bytes: Int) -> MemoryAccount {
        var caller = ServiceCallTests.caller
        caller.connection = ObjectIdentifier(started)
        let account = memory.openAccount(for: caller) { [started] in started.evicted += 1 }
        account.authenticate()
        account.take(bytes)
        return account
    }

    @Test func aLargeRequestWaitsForMemoryWhileSmallOnesDoNot() throws {
        let other = other(holding: 400_000)
        other.beginWrite()
        try produce(1)
        let records = ByteBuffer(repeating: 0, count: 300_000)
        let topics = [Kafka.Produce.Request.Topic(name: "t", partitions: [.init(records: records)])]
        var large = ByteBuffer()
        for piece in Kafka.Produce.frame(
            .init(topics: topics), version: 9, correlationID: 2, clientID: "c")
        {
            large.writeImmutableBuffer(piece)
        }
        let start = large.readSlice(length: 1_000)
        try channel.writeInbound(try #require(start))
        let before = reads.count
        channel.read()
        channel.embeddedEventLoop.advanceTime(by: .seconds(20))
        #expect(started.produces.count == 1 && reads.count == before && started.evicted == 0)
        other.close()
        channel.embeddedEventLoop.run()
        #expect(reads.count == before + 1)
        try channel.writeInbound(large)
        try #require(started.produces.count == 2)
        for produce in started.produces { produce.respond(.init()) }
        #expect(try respondedIDs() == [1, 2])
        #expect(heldBytes == 0)
    }

    @Test func aStalledConnectionIsEvictedForARequestThatWaits() throws {
        let other = other(holding: 400_000)
        try channel.writeInbound(ByteBuffer(bytes: [0, 4, 0, 0, 0, 0]))
        #expect(heldBytes == 400_000)
        channel.embeddedEventLoop.advanceTime(by: .seconds(5))
        #expect(started.evicted == 1 && channel.isActive)
        #expect(heldBytes == (4 << 16) + 1_024)
        other.close()
    }

    @Test func chargedMemoryIsHeldUntilTheResponse() throws {
        try produce(1)
        let exchange = started.produces[0].exchange
        let (fits, isTooMuch) = (exchange.charge(500_000), !exchange.charge(1 << 20))
        #expect(fits && isTooMuch && heldBytes > 500_000)
        started.produces[0].respond(.init())
        #expect(heldBytes == 0)
    }
}
