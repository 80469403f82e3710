import Essentials
import KafkaWire
import NIOCore
import NIOPosix

/// A minimal, sequential Kafka protocol client.
enum KafkaTestClient {
    struct Closed: Error {}

    /// Runs `body` with a connection to a port of this machine.
    static func with<Result>(
        port: Int, _ body: (inout Connection) async throws -> Result
    ) async throws -> Result {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(
                        wrappingChannelSynchronously: channel)
                }
            }
        return try await channel.executeThenClose { inbound, outbound in
            var connection = Connection(
                port: port, received: Received(iterator: inbound.makeAsyncIterator()),
                outbound: outbound)
            return try await body(&connection)
        }
    }

    /// The bytes that the broker sends.
    ///
    /// `@unchecked Sendable`: a test reads them sequentially.
    fileprivate struct Received: @unchecked Sendable {
        var iterator: NIOAsyncChannelInboundStream<ByteBuffer>.AsyncIterator

        @concurrent mutating func next() async throws -> ByteBuffer? { try await iterator.next() }
    }

    struct Connection {
        let port: Int
        private var received: Received
        fileprivate let outbound: NIOAsyncChannelOutboundWriter<ByteBuffer>
        private var rest = ByteBuffer()

        fileprivate init(
            port: Int, received: Received,
            outbound: NIOAsyncChannelOutboundWriter<ByteBuffer>
        ) {
            self.port = port
            self.received = received
            self.outbound = outbound
        }

        mutating func roundTrip<API: KafkaAPI>(
            _ api: API.Type, _ request: API.Request, version: Int16? = nil
        ) async throws -> API.Response {
            let version = version ?? api.versions.upperBound
            try await send(api, request, version: version)
            return try await receive(api, version: version)
        }

        func send<API: KafkaAPI>(
            _ api: API.Type, _ request: API.Request, version: Int16
        ) async throws {
            for piece in api.frame(request, version: version, correlationID: 5, clientID: "test") {
                try await outbound.write(piece)
            }
        }

        /// - Throws: `Closed` when the broker has closed the connection.
        mutating func receive<API: KafkaAPI>(
            _ api: API.Type, version: Int16
        ) async throws -> API.Response {
            while true {
                if let frame = nextFrame() {
                    return try api.response(from: frame, version: version).response
                }
                guard var more = try await received.next() else { throw Closed() }
                rest.writeBuffer(&more)
            }
        }

        /// Returns the next complete response without its size prefix, if there is one.
        private mutating func nextFrame() -> ByteBuffer? {
            guard let length = rest.getInteger(at: rest.readerIndex, as: Int32.self),
                rest.readableBytes >= 4 + Int(length)
            else { return nil }
            rest.moveReaderIndex(forwardBy: 4)
            return rest.readSlice(length: Int(length))
        }
    }
}
