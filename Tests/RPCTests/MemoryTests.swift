import Essentials
import NIOCore
import NIOPosix
import Network
import Synchronization
import Testing

@testable import RPC

/// Clients that try to exhaust a server's memory over HTTP.
@Suite struct MemoryTests {
    /// `authorization: user` authenticates, and `/test/Node` is for nodes.
    private struct Callers: CallAuthenticator {
        var requiresAuthentication = false

        func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller {
            caller.authenticated(as: Principal(name: authorization), by: .certificate)
        }
        func isCurrent(_ caller: Caller) -> Bool { true }
        func admit(_ caller: Caller, to path: String) throws(Failure) {}
        func isUnauthenticated(_ caller: Caller) -> Bool {
            requiresAuthentication && caller.authentication == .unauthenticated
        }
        func isNodeMethod(_ path: String) -> Bool { path == "/test/Node" }
    }

    private static let limit = 4 << 20
    private static let start = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(4)

    private let memory: MemoryBudget
    private let router: Router

    init() {
        var limits = MemoryLimits()
        (limits.requests, limits.responses) = (Self.limit, Self.limit)
        (limits.unauthenticated, limits.minLimit) = (Self.limit, Self.limit)
        memory = MemoryBudget(limits)
        var router = Router.echo
        router.register("/test/Node") { $0.respond([$0.request]) }
        router.register("/test/Wait") { _ in }
        router.register("/test/Large") { $0.respond([ByteBuffer(repeating: 1, count: 1 << 20)]) }
        router.page("/page") {
            $0.respond(page: ByteBuffer(repeating: 1, count: 1 << 20), contentType: "text/plain")
        }
        self.router = router
    }

    private static func frame(
        _ type: UInt8, flags: UInt8 = 0, stream: Int = 0, _ payload: [UInt8] = []
    ) -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeInteger(UInt32(payload.count) << 8 | UInt32(type))
        buffer.writeInteger(flags)
        buffer.writeInteger(UInt32(stream))
        return Array(buffer.readableBytesView) + payload
    }

    /// The fields of a POST in HPACK, none of them indexed.
    private static func fields(_ path: String, type: String = "application/json") -> [UInt8] {
        var fields: [UInt8] = [0x83, 0x86, 0x01, 0x01, 0x78, 0x04, UInt8(path.utf8.count)]
        fields += Array(path.utf8) + [0x0f, 0x10, UInt8(type.utf8.count)]
        return fields + Array(type.utf8)
    }

    /// Opens 999 streams, each of which refers four times to one table entry of 3,800 bytes.
    private static func headerFlood(flags: UInt8) -> [UInt8] {
        let entry: [UInt8] =
            [0x40, 0x01, 0x62, 0x7f, 0xd9, 0x1c] + Array(repeating: 0x61, count: 3_800)
        let references = [UInt8](repeating: 0xbe, count: 3)
        return (0..<999).reduce(into: start) { bytes, number in
            let block = fields("/test/Wait") + (number == 0 ? entry : [0xbe]) + references
            bytes += frame(1, flags: flags, stream: 2 * number + 1, block)
        }
    }

    /// Sends `bytes` on a new connection that reads nothing.
    private func send(_ bytes: [UInt8], to fixture: Fixture) async throws -> any Channel {
        let channel = try await ClientBootstrap(group: fixture.group)
            .channelOption(.autoRead, value: false)
            .channelOption(.socketOption(.so_rcvbuf), value: 4_096)
            .connect(host: "127.0.0.1", port: fixture.server.port).get()
        // The server may close before all is written.
        try? await channel.writeAndFlush(ByteBuffer(bytes: bytes)).get()
        return channel
    }

    private func wait(for pool: MemoryPool, until isDone: (MemoryBudget.Usage) -> Bool) async throws
    {
        while true {
            let usage = memory.usage(of: pool)
            try #require(usage.bytes <= Self.limit)
            if isDone(usage) { return }
            try await Task.sleep(for: .milliseconds(2))
        }
    }

    @Test(.timeLimit(.minutes(2)), arguments: [4, 5] as [UInt8])
    func streamsThatNeverEndOrWaitStayWithinTheBudget(flags: UInt8) async throws {
        try await Fixture.run(router, memory: memory, callers: Callers()) { fixture in
            var channels: [any Channel] = []
            for _ in 0..<4 {
                channels.append(try await send(Self.headerFlood(flags: flags), to: fixture))
            }
            try await wait(for: .requests) { $0.refusals + $0.evictions > 0 }
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            // X2: the requests of nodes have memory of their own.
            let large = ByteBuffer(repeating: 7, count: 2 << 20)
            #expect(await fixture.unary("/test/Node", [large]) == .success(large))
            for channel in channels { try? await channel.close().get() }
            try await wait(for: .requests) { $0.bytes < 256 << 10 }
        }
    }

    @Test(.timeLimit(.minutes(2)))
    func unauthenticatedConnectionsTakeNothingOfTheMainBudget() async throws {
        let callers = Callers(requiresAuthentication: true)
        try await Fixture.run(router, memory: memory, callers: callers) { fixture in
            for _ in 0..<4 { _ = try await send(Self.headerFlood(flags: 4), to: fixture) }
            try await wait(for: .unauthenticated) { $0.evictions >= 4 }
            #expect(memory.usage(of: .requests).bytes == 0)
            // Idle connections fill the pool, and are evicted for a new client once they are stalled.
            for _ in 0..<70 { _ = try await send(Self.start, to: fixture) }
            try await wait(for: .unauthenticated) { $0.refusals + $0.evictions > 4 }
            try await Task.sleep(for: MemoryBudget.stallTime)
            let response = try await RawRequest.send(
                ["content-type": "application/proto", "authorization": "alice"],
                body: Array(repeating: 1, count: 2 << 20), port: fixture.server.port,
                group: fixture.group)
            #expect(response.status == "200" && response.body.readableBytes == 2 << 20)
        }
    }

    @Test(.timeLimit(.minutes(2)))
    func anAnnouncedLengthCountsBeforeItsBytesArrive() async throws {
        try await Fixture.run(router, memory: memory) { fixture in
            var bytes = Self.start
            for stream in stride(from: 1, to: 20, by: 2) {
                let fields = Self.fields("/test/Echo", type: "application/grpc")
                bytes += Self.frame(1, flags: 4, stream: stream, fields)
                bytes += Self.frame(0, stream: stream, [0, 0, 0x10, 0, 0])
            }
            _ = try await send(bytes, to: fixture)
            try await wait(for: .requests) { $0.refusals == 8 }
            #expect(memory.usage(of: .requests).bytes > 2 << 20)
            // The request is refused until the stalled calls, or their connection, are ended for it.
            let large = ByteBuffer(repeating: 7, count: 2 << 20)
            while case .failure(let error) = await fixture.unary("/test/Echo", [large]) {
                try #require(error == .memoryExhausted)
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    @Test(.timeLimit(.minutes(2)))
    func aStalledMessageLosesItsMemoryAndItsConnectionStays() async throws {
        var limits = RPCLimits()
        (limits.requestStallTimeout, limits.keepAliveInterval) = (.seconds(600), .seconds(600))
        try await Fixture.run(router, limits: limits, memory: memory) { fixture in
            let fields = Self.fields("/test/Echo", type: "application/grpc")
            let head = Self.frame(1, flags: 4, stream: 1, fields)
            let channel = try await send(
                Self.start + head + Self.frame(0, stream: 1, [0, 0, 0x20, 0, 0]), to: fixture)
            try await wait(for: .requests) { $0.bytes > 2 << 20 }
            try await wait(for: .requests) { $0.bytes < 1 << 20 }
            #expect(memory.usage(of: .requests).evictions == 0)
            try? await channel.close().get()
        }
    }

    @Test(.timeLimit(.minutes(2)), arguments: [true, false])
    func responsesThatAreNotReadStayWithinTheirPool(isHTTP2: Bool) async throws {
        let fields = Self.fields("/test/Large")
        let bytes =
            isHTTP2
            ? Self.start + (0..<10).flatMap { Self.frame(1, flags: 5, stream: 2 * $0 + 1, fields) }
            : Array(String(repeating: "GET /page HTTP/1.1\r\nHost: x\r\n\r\n", count: 50).utf8)
        try await Fixture.run(router, memory: memory) { fixture in
            var channels: [any Channel] = []
            for _ in 0..<8 { channels.append(try await send(bytes, to: fixture)) }
            // The response of a call is refused, and a page ends its connection.
            try await wait(for: .responses) { (isHTTP2 ? $0.refusals : $0.evictions) > 0 }
            #expect(memory.usage(of: .responses).bytes <= Self.limit)
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            for channel in channels { try? await channel.close().get() }
            try await wait(for: .responses) { $0.bytes == 0 }
        }
    }

    @Test(.timeLimit(.minutes(2)))
    func aCallsChargesAreHeldUntilItEnds() async throws {
        var router = Router()
        router.register("/test/Charge") { [memory] call in
            let (fits, isTooMuch) = (call.charge(1 << 20), !call.charge(Self.limit))
            #expect(fits && isTooMuch && memory.usage(of: .requests).bytes > 1 << 20)
            call.respond([])
        }
        try await Fixture.run(router, memory: memory) { fixture in
            #expect(await fixture.unary("/test/Charge", []) == .success(ByteBuffer()))
            try await wait(for: .requests) { $0.bytes == 0 }
        }
    }

    @Test(.timeLimit(.minutes(2)))
    func aNodeGetsInWhileClientsAtItsAddressHaveAllConnections() async throws {
        var limits = PortLimits()
        limits.maxConnectionsPerHost = 1
        try await Fixture.run(router, port: limits, callers: Callers()) { fixture in
            func status(_ path: String) async -> String? {
                try? await RawRequest.send(
                    ["content-type": "application/proto"], path: path, port: fixture.server.port,
                    group: fixture.group
                ).status
            }
            let node = RPCClient(
                host: "127.0.0.1", port: fixture.server.port, eventLoop: fixture.group.next(),
                logger: Fixture.logger)
            let responded = Event<Result<ByteBuffer, Failure>>()
            node.unary("/test/Node", [], timeout: .seconds(60)) { responded.happen($0) }
            #expect(await responded.value == .success(ByteBuffer()))
            // The node's connection does not count, so the only slot remains for a client.
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            #expect(await status("/test/Echo") == nil)
            // A stalled test process may miss the probation.
            while await status("/test/Node") != "200" {}
            node.close()
        }
    }
}
