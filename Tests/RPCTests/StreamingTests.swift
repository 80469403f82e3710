import DataProtos
import Essentials
import HTTP2
import NIOCore
import Network
import Synchronization
import Testing

@testable import RPC

@Suite struct StreamingTests {
    @Test func messagesArriveInOrderAndTheStreamEnds() async throws {
        var router = Router()
        router.register("/test/Count", streaming: true) { call in
            for number in 0..<100 { call.send([ByteBuffer(integer: number)]) }
            call.finish()
        }
        try await Fixture.run(router) { fixture in
            let numbers = Mutex<[Int]>([])
            let ended = Event<Failure?>()
            _ = fixture.client.serverStream(
                "/test/Count", [],
                onMessage: { message in
                    let number = message.getInteger(at: message.readerIndex, as: Int.self)
                    numbers.withLock { $0.append(number ?? -1) }
                }, onEnd: { ended.happen($0) })
            #expect(await ended.value == nil)
            #expect(numbers.withLock { $0 } == Array(0..<100))
        }
    }

    @Test func anErrorAfterMessagesEndsTheStreamWithIt() async throws {
        let error = Failure(.notLeaderOrFollower, "moved away")
        var router = Router()
        router.register("/test/Break", streaming: true) { call in
            call.send([ByteBuffer(string: "one")])
            call.fail(error)
        }
        try await Fixture.run(router) { fixture in
            let count = Mutex(0)
            let ended = Event<Failure?>()
            _ = fixture.client.serverStream(
                "/test/Break", [], onMessage: { _ in count.withLock { $0 += 1 } },
                onEnd: { ended.happen($0) })
            #expect(await ended.value == error)
            #expect(count.withLock { $0 } == 1)
        }
    }

    @Test func bothSidesOfABidirectionalStreamKeepSending() async throws {
        let left = Event<Void>()
        var router = Router()
        router.registerBidirectional("/test/Echo") { call in
            call.send([call.request])
            call.onMessage = { call.send([$0]) }
            call.onCancel = { left.happen() }
        }
        // More than the server may hold in all, but not at once.
        var limits = RPCLimits()
        limits.maxBufferedRequestBytes = 64 << 10
        limits.connectionWindow = 128 << 10
        try await Fixture.run(router, limits: limits) { fixture in
            let count = 100
            let sizes = Mutex<[Int]>([])
            let all = Event<Void>()
            let messages = (0..<count).map { ByteBuffer(repeating: 1, count: $0 * 400) }
            let stream = fixture.client.serverStream(
                "/test/Echo", [messages[0]], isBidirectional: true,
                onMessage: { message in
                    let receivedCount = sizes.withLock { sizes in
                        sizes.append(message.readableBytes)
                        return sizes.count
                    }
                    if receivedCount == count { all.happen() }
                }, onEnd: { _ in })
            for message in messages.dropFirst() { stream.send([message]) }
            await all.value
            #expect(sizes.withLock { $0 } == messages.map(\.readableBytes))
            stream.cancel()
            await left.value
        }
    }

    @Test func aStreamInJSONIsOneObjectALine() async throws {
        var router = Router()
        router.register("/test/Lines", streaming: true) { call in
            var response = WireMetadataResponse()
            for name in ["a", "b\n"] {
                response.clusterID = name
                call.send(response)
            }
            call.finish()
        }
        router.register("/test/Break", streaming: true) { call in
            call.send(WireMetadataResponse())
            call.fail(Failure(.notLeaderOrFollower, "moved away"))
        }
        router.register("/test/Fail", streaming: true) { call in
            call.fail(Failure(.invalidRequest, "no"))
        }
        try await Fixture.run(router) { fixture in
            func sendRequest(_ path: String) async throws -> RawRequest.Response {
                try await RawRequest.send(
                    ["content-type": "application/json"], path: path, body: Array("{}".utf8),
                    port: fixture.server.port, group: fixture.group)
            }
            let lines = try await sendRequest("/test/Lines")
            #expect(lines.headers["content-type"] == "application/x-ndjson")
            #expect(lines.trailers == nil)
            #expect(lines.text == #"{"clusterId":"a"}"# + "\n" + #"{"clusterId":"b\n"}"# + "\n")
            let broken = try await sendRequest("/test/Break")
            #expect(broken.status == "200")
            #expect(
                broken.text == "{}\n" + #"{"error":{"code":"failed_precondition","message":"#
                    + #""moved away","details":[{"type":"millrace.v1.ErrorInfo","debug":"#
                    + #"{"error":"NOT_LEADER_OR_FOLLOWER","retriable":true}}]}}"# + "\n")
            let failed = try await sendRequest("/test/Fail")
            #expect(failed.status == "400")
            #expect(failed.text.hasPrefix(#"{"code":"invalid_argument","message":"no""#))
        }
    }

    /// Sends `count` messages while the stream is writable, and reports when it has to wait.
    private func tap(_ stopped: Event<Int>, message: ByteBuffer, count: Int = 1000) -> Router {
        var router = Router.echo
        router.register("/test/Tap", streaming: true) { call in
            let sent = Mutex(0)
            call.onWritable = { pour() }
            @Sendable func pour() {
                while call.isWritable, sent.withLock({ $0 }) < count {
                    call.send([message])
                    sent.withLock { $0 += 1 }
                }
                if sent.withLock({ $0 }) == count {
                    call.finish()
                } else {
                    stopped.happen(sent.withLock { $0 })
                }
            }
            pour()
        }
        return router
    }

    @Test func aSlowReaderAppliesBackpressure() async throws {
        let stopped = Event<Int>()
        let message = ByteBuffer(repeating: 9, count: 50_000)
        let router = tap(stopped, message: message)
        var limits = RPCLimits()
        limits.maxQueuedBytes = 200_000
        var clientLimits = RPCLimits()
        clientLimits.streamWindow = 300_000
        try await Fixture.run(router, limits: limits, clientLimits: clientLimits) { fixture in
            let received = Mutex(0)
            let full = Event<Void>()
            let ended = Event<Failure?>()
            let isFlowing = Mutex(false)
            let streamBox = Event<ClientStream>()
            let stream = fixture.client.serverStream(
                "/test/Tap", [],
                onMessage: { message in
                    let count = received.withLock {
                        $0 += 1; return $0
                    }
                    if count == 5 { full.happen() }
                    if isFlowing.withLock({ $0 }) {
                        Task { await streamBox.value.consume(message.readableBytes) }
                    }
                }, onEnd: { ended.happen($0) })
            await full.value
            _ = await stopped.value
            // Another call on the connection passes, and by then nothing more has come.
            for _ in 0..<20 {
                #expect(await fixture.unary("/test/Echo", [message]) == .success(message))
            }
            let held = received.withLock { $0 }
            #expect(held == 5)
            isFlowing.withLock { $0 = true }
            stream.consume(held * message.readableBytes)
            streamBox.happen(stream)
            #expect(await ended.value == nil)
            #expect(received.withLock { $0 } == 1000)
        }
    }

    @Test func aMessageLargerThanTheWindowArrives() async throws {
        let message = ByteBuffer(repeating: 4, count: 1_000_000)
        var clientLimits = RPCLimits()
        clientLimits.streamWindow = 100_000
        let router = tap(Event(), message: message, count: 20)
        try await Fixture.run(router, clientLimits: clientLimits) { fixture in
            let sizes = Mutex<[Int]>([])
            let ended = Event<Failure?>()
            let streamBox = Event<ClientStream>()
            let stream = fixture.client.serverStream(
                "/test/Tap", [],
                onMessage: { message in
                    sizes.withLock { $0.append(message.readableBytes) }
                    Task { await streamBox.value.consume(message.readableBytes) }
                }, onEnd: { ended.happen($0) })
            streamBox.happen(stream)
            #expect(await ended.value == nil)
            #expect(sizes.withLock { $0 } == Array(repeating: 1_000_000, count: 20))
        }
    }

    @Test func cancellingAStreamReachesTheSender() async throws {
        let cancelled = Event<Void>()
        var router = Router()
        router.register("/test/Open", streaming: true) { call in
            call.send([ByteBuffer(string: "first")])
            call.onCancel = { cancelled.happen() }
        }
        try await Fixture.run(router) { fixture in
            let first = Event<Void>()
            let ended = Event<Failure?>()
            let stream = fixture.client.serverStream(
                "/test/Open", [], onMessage: { _ in first.happen() },
                onEnd: { ended.happen($0) })
            await first.value
            stream.cancel()
            await cancelled.value
            #expect(await ended.value?.status == .cancelled)
        }
    }
}
