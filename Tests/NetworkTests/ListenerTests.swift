import Logging
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Network

/// Connection limits and shutdown, which a listener implements for every protocol.
@Suite struct ListenerTests {
    private func run(
        _ limits: PortLimits = PortLimits(),
        _ body: (Listener, MultiThreadedEventLoopGroup) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        let listener = try await Listener.start(
            host: "127.0.0.1", port: 0, handlers: [ToyHandler()], limits: limits, group: group,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        let outcome: Result<Void, any Error>
        do {
            outcome = .success(try await body(listener, group))
        } catch {
            outcome = .failure(error)
        }
        await listener.stop(grace: .zero)
        try await group.shutdownGracefully()
        try outcome.get()
    }

    private func connect(_ listener: Listener, _ group: any EventLoopGroup) async throws -> Client {
        let client = Client()
        client.channel = try await ClientBootstrap(group: group)
            .channelInitializer { $0.pipeline.addHandler(client) }
            .connect(host: "127.0.0.1", port: listener.port).get()
        return client
    }

    @Test func connectionsAreServedUntilTheListenerStops() async throws {
        try await run { listener, group in
            let client = try await connect(listener, group)
            try await client.send("TOY!")
            #expect(await client.receives("TOY!"))
            await listener.stop(grace: .seconds(30))
            await client.ended()
        }
    }

    @Test func aHostWithTooManyConnectionsIsRefusedAndKeepsThoseItHas() async throws {
        var limits = PortLimits()
        limits.maxConnectionsPerHost = 1
        try await run(limits) { listener, group in
            let first = try await connect(listener, group)
            try await first.send("TOY!")
            #expect(await first.receives("TOY!"))
            await (try await connect(listener, group)).ended()
            #expect(!first.hasEnded && listener.connectionCount == 1)

            try listener.limitConnections(to: PortLimits())
            let second = try await connect(listener, group)
            try await second.send("TOY!")
            #expect(await second.receives("TOY!"))
        }
    }

    @Test(arguments: ["127.0.0.1", "127.1"])
    func anOverrideGivesAHostAnotherLimit(host: String) async throws {
        var limits = PortLimits()
        limits.maxConnectionsPerHost = 1
        limits.maxConnectionsByHost = [host: 2]
        try await run(limits) { listener, group in
            for _ in 0..<2 {
                let client = try await connect(listener, group)
                try await client.send("TOY!")
                #expect(await client.receives("TOY!"))
            }
            await (try await connect(listener, group)).ended()
        }
    }

    @Test func idleConnectionsAreClosedAtTheConnectionLimit() async throws {
        var limits = PortLimits()
        limits.maxConnections = 3
        try await run(limits) { listener, group in
            let busy = try await connect(listener, group)
            try await busy.send("TOY!(")
            #expect(await busy.receives("TOY!("))
            var idle: [Client] = []
            for _ in 0..<2 {
                let client = try await connect(listener, group)
                try await client.send("TOY!")
                #expect(await client.receives("TOY!"))
                idle.append(client)
            }
            // This connection is rejected, which closes the idle ones.
            await (try await connect(listener, group)).ended()
            for client in idle { await client.ended() }
            #expect(!busy.hasEnded)
        }
    }
}

/// Collects the server's output.
private final class Client: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    private struct State {
        var text = ""
        var hasEnded = false
        var waiting: CheckedContinuation<Void, Never>?
    }

    /// Set before anything else is called.
    var channel: (any Channel)?
    private let state = Mutex(State())

    var hasEnded: Bool { state.withLock { $0.hasEnded } }

    func send(_ text: String) async throws {
        try await channel?.writeAndFlush(ByteBuffer(string: text)).get()
    }

    /// Waits until as much has come, or the connection has ended.
    func receives(_ text: String) async -> Bool {
        await wait { $0.text.count >= text.count || $0.hasEnded }
        return state.withLock { $0.text == text }
    }

    func ended() async { await wait { $0.hasEnded } }

    private func wait(until isDone: (State) -> Bool) async {
        while !state.withLock({ isDone($0) }) {
            await withCheckedContinuation { continuation in
                let isDue = state.withLock { state in
                    if isDone(state) { return true }
                    state.waiting = continuation
                    return false
                }
                if isDue { continuation.resume() }
            }
        }
    }

    private func change(_ body: (inout State) -> Void) {
        let waiting = state.withLock { state in
            body(&state)
            return state.waiting.take()
        }
        waiting?.resume()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let text = String(buffer: unwrapInboundIn(data))
        change { $0.text += text }
    }

    func channelInactive(context: ChannelHandlerContext) { change { $0.hasEnded = true } }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
