import NIOCore
import Network
import Testing

@testable import RPC

@Suite("Abusive HTTP/2 frames")
struct HostileFramesTests {
    private static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
    /// POST http / with authority "x".
    private static let fields: [UInt8] = [0x83, 0x86, 0x84, 0x01, 0x01, 0x78]

    private static func frame(
        _ type: UInt8, flags: UInt8 = 0, stream: UInt32 = 0, _ payload: [UInt8] = []
    ) -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeInteger(UInt32(payload.count) << 8 | UInt32(type))
        buffer.writeInteger(flags)
        buffer.writeInteger(stream)
        return Array(buffer.readableBytesView) + payload
    }

    private static func repeated(_ frame: [UInt8]) -> [UInt8] {
        Array(repeatElement(frame, count: 30_000).joined())
    }

    /// The error code of the GOAWAY that ends `response`.
    private func goAway(_ response: ByteBuffer) -> UInt32? {
        var rest = response
        var code: UInt32?
        while let head = rest.readInteger(as: UInt32.self), rest.readBytes(length: 5) != nil,
            let payload = rest.readSlice(length: Int(head >> 8))
        {
            if head & 0xff == 7 {
                code = payload.getInteger(at: payload.readerIndex + 4)
            }
        }
        return code
    }

    private func goAwayCode(to frames: [UInt8]) async throws -> UInt32? {
        try await Fixture.run(.echo) { fixture in
            let response = try await RawPeer.exchange(
                Self.preface + Self.frame(4) + frames, port: fixture.server.port,
                group: fixture.group)
            // Other clients are served as before.
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            return goAway(response)
        }
    }

    @Test(
        "A flood of cheap frames ends its connection",
        arguments: [
            frame(0, stream: 1), frame(0, stream: 1, [7]), frame(2, stream: 1, [0, 0, 0, 0, 1]),
            frame(4), frame(6, [0, 0, 0, 0, 0, 0, 0, 0]), frame(8, [0, 0, 0, 1]), frame(0x77),
        ])
    func aFloodClosesTheConnection(frame: [UInt8]) async throws {
        let open = Self.frame(1, flags: 4, stream: 1, Self.fields)
        #expect(try await goAwayCode(to: open + Self.repeated(frame)) != nil)
    }

    @Test func aHeaderBombClosesTheConnection() async throws {
        // One field of 4,000 bytes goes into the compression table; then each byte stands for the whole field.
        let value = [UInt8](repeating: 0x61, count: 4_000)
        let bomb =
            Self.fields + [0x40, 0x01, 0x62, 0x7f, 0xa1, 0x1e] + value
            + [UInt8](repeating: 0xbe, count: 10_000)
        #expect(try await goAwayCode(to: Self.frame(1, flags: 5, stream: 1, bomb)) == 0xb)
    }

    @Test func framesForClosedStreamsAreErrors() async throws {
        let request = Self.frame(1, flags: 4, stream: 3, Self.fields)
        let reset = Self.frame(3, stream: 3, [0, 0, 0, 8])
        let data = Self.frame(0, flags: 1, stream: 3, [UInt8](repeating: 1, count: 20))
        #expect(try await goAwayCode(to: request + reset + data) == 5)
        #expect(try await goAwayCode(to: request + reset + request) == 5)
        #expect(
            try await goAwayCode(to: request + Self.frame(1, flags: 4, stream: 1, Self.fields)) == 1
        )
        #expect(
            try await goAwayCode(
                to: Self.frame(1, flags: 4, stream: 1, [UInt8](repeating: 0, count: 20_000))) == 6)
    }

    @Test func anIdleConnectionIsClosedAndTheNextCallOpensAnother() async throws {
        var limits = PortLimits()
        limits.maxIdleTime = .milliseconds(20)
        try await Fixture.run(.echo, port: limits) { fixture in
            let lost = Event<Void>()
            fixture.client.onDisconnect = { lost.happen() }
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            await lost.value
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
        }
    }

    @Test func idleConnectionsAreClosedAtTheConnectionLimit() async throws {
        var limits = PortLimits()
        limits.maxConnections = 4
        try await Fixture.run(.echo, port: limits) { fixture in
            var peers: [RawPeer] = []
            for _ in 0..<4 {
                let (peer, channel) = try await RawPeer.connect(
                    to: fixture.server.port, group: fixture.group)
                try await channel.writeAndFlush(ByteBuffer(bytes: Self.preface + Self.frame(4)))
                    .get()
                peers.append(peer)
            }
            // Rejected at first, then accepted once the idle connections are closed.
            while await fixture.unary("/test/Echo", []) != .success(ByteBuffer()) {}
            for peer in peers { await peer.ended.value }
        }
    }
}
