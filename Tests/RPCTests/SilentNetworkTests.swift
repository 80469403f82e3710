import Essentials
import NIOCore
import NIOPosix
import Network
import Synchronization
import Testing

@testable import RPC

/// A network that silently drops packets.
@Suite struct SilentNetworkTests {
    /// A TCP proxy that can be made to drop all traffic of its existing connections.
    private final class Proxy: Sendable {
        private struct State {
            var generation = 0
            var connections = 0
        }

        private let state = Mutex(State())

        var connections: Int { state.withLock { $0.connections } }

        func blackholeExistingConnections() { state.withLock { $0.generation += 1 } }

        func listen(to port: Int, _ group: any EventLoopGroup) async throws -> any Channel {
            try await ServerBootstrap(group: group)
                .childChannelInitializer { client in
                    let generation = self.state.withLock { state in
                        state.connections += 1
                        return state.generation
                    }
                    let isLost = { @Sendable in
                        self.state.withLock { $0.generation != generation }
                    }
                    return ClientBootstrap(group: client.eventLoop)
                        .connect(host: "127.0.0.1", port: port).flatMap { server in
                            client.pipeline.addHandler(Pipe(to: server, isLost: isLost)).flatMap {
                                server.pipeline.addHandler(Pipe(to: client, isLost: isLost))
                            }
                        }
                }
                .bind(host: "127.0.0.1", port: 0).get()
        }
    }

    private final class Pipe: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        let target: any Channel
        let isLost: @Sendable () -> Bool

        init(to target: any Channel, isLost: @escaping @Sendable () -> Bool) {
            self.target = target
            self.isLost = isLost
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if !isLost() { target.writeAndFlush(unwrapInboundIn(data), promise: nil) }
        }

        func channelInactive(context: ChannelHandlerContext) { target.close(promise: nil) }
    }

    private func run(
        _ router: Router, _ body: (Proxy, Fixture) async throws -> Void
    ) async throws {
        try await Fixture.run(router) { fixture in
            let network = Proxy()
            let listener = try await network.listen(to: fixture.server.port, fixture.group)
            let client = RPCClient(
                host: "127.0.0.1", port: listener.localAddress?.port ?? 0,
                eventLoop: fixture.group.next(), logger: Fixture.logger)
            defer { client.close() }
            try await body(
                network, Fixture(group: fixture.group, server: fixture.server, client: client))
            try await listener.close()
        }
    }

    @Test func theCallAfterATimeoutUsesANewConnection() async throws {
        try await run(.echo) { network, fixture in
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            network.blackholeExistingConnections()
            let lost = await fixture.unary("/test/Echo", [], timeout: .milliseconds(300))
            #expect(throws: Failure.self) { try lost.get() }
            // With the old connection it would wait for a keep-alive to fail.
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            #expect(network.connections == 2)
        }
    }

    @Test func aCallDistinguishesAClosedPeerFromASilentOne() async throws {
        for isSilent in [false, true] {
            let started = Event<Void>()
            let ended = Event<Bool>()
            var router = Router()
            router.register("/test/Never") { call in
                call.onCancel = { ended.happen(call.wasClosedByPeer) }
                call.endWhenSilent(for: isSilent ? .milliseconds(100) : .seconds(600))
                started.happen()
            }
            try await run(router) { network, fixture in
                fixture.client.unary("/test/Never", [], timeout: .seconds(600)) { _ in }
                await started.value
                if isSilent {
                    network.blackholeExistingConnections()
                } else {
                    fixture.client.close()
                }
                #expect(await ended.value == !isSilent)
            }
        }
    }

    @Test func callsInFlightCompleteOnTheOldConnection() async throws {
        let waiting = Event<ServerCall>()
        let responded = Event<Result<ByteBuffer, Failure>>()
        var router = Router.echo
        router.register("/test/Wait") { waiting.happen($0) }
        router.register("/test/Never") { _ in }
        try await run(router) { network, fixture in
            fixture.client.unary("/test/Wait", [], timeout: .seconds(60)) { responded.happen($0) }
            let call = await waiting.value
            for _ in 0..<3 {
                let never = await fixture.unary("/test/Never", [], timeout: .milliseconds(300))
                #expect(throws: Failure.self) { try never.get() }
            }
            // A slow peer is not given more than one connection beside the old one.
            #expect(network.connections == 2)
            call.eventLoop.execute { call.respond([ByteBuffer()]) }
            #expect(await responded.value == .success(ByteBuffer()))
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
        }
    }
}
