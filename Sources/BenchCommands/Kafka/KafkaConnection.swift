import CommandSupport
import Essentials
import KafkaWire
import Millrace
import NIOCore
import NIOPosix

/// A plaintext connection to one broker, on which requests are pipelined.
///
/// Every request fails with a `CommandFailure` if it is not completed within `timeout`.
struct KafkaConnection: Sendable {
    /// The time for which a broker may work on a request, as Kafka's `request.timeout.ms`.
    static let brokerTimeoutMilliseconds: Int32 = 30_000
    /// Longer than the broker's timeout, whose error is more specific.
    static let timeout = TimeAmount.seconds(35)

    let address: BrokerAddress
    private let channel: any Channel
    private let responses: NIOLoopBound<KafkaResponseHandler>
    private var brokerVersions: [Kafka.ApiVersions.Response.API] = []

    /// Connects, and asks for the broker's API versions.
    static func open(to address: BrokerAddress, on loop: any EventLoop) async throws -> Self {
        var connection: KafkaConnection
        do {
            connection = try await ClientBootstrap(group: loop)
                .connectTimeout(.seconds(10))
                .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelOption(
                    .recvAllocator,
                    value: AdaptiveRecvByteBufferAllocator(
                        minimum: 1 << 10, initial: 16 << 10, maximum: 1 << 20)
                )
                .connect(host: address.host, port: address.port)
                .flatMapThrowing { channel in
                    let handler = KafkaResponseHandler(address: address)
                    try channel.pipeline.syncOperations.addHandler(handler)
                    return KafkaConnection(
                        address: address, channel: channel,
                        responses: NIOLoopBound(handler, eventLoop: channel.eventLoop))
                }.get()
        } catch {
            throw CommandFailure(
                "can't connect to \(address); check --bootstrap and the brokers' advertised listeners: \(error)"
            )
        }
        do {
            connection.brokerVersions = try await connection.apiVersions()
        } catch {
            connection.close()
            throw CommandFailure("\(error); check that it is a PLAINTEXT Kafka listener")
        }
        return connection
    }

    /// Returns the broker's API versions, after it has handled all earlier requests.
    @discardableResult
    func apiVersions() async throws -> [Kafka.ApiVersions.Response.API] {
        let response = try await send(Kafka.ApiVersions.self, .init(), version: 0).get()
        if let error = response.error {
            throw CommandFailure("ApiVersions failed on \(address): \(error.name)")
        }
        return response.apiKeys
    }

    /// Returns the highest version in `usable` that the broker supports, or throws if there is none.
    func version<API: KafkaAPI>(
        of api: API.Type, in usable: ClosedRange<Int16>
    ) throws(CommandFailure) -> Int16 {
        guard let offered = brokerVersions.first(where: { $0.apiKey == API.key }),
            let version = usable.last(where: {
                $0 >= offered.minVersion && $0 <= offered.maxVersion
            })
        else {
            throw CommandFailure(
                "\(address) supports no \(API.self) version from \(usable.lowerBound) to \(usable.upperBound); "
                    + "check that it is a broker, of Kafka 2.4 or later")
        }
        return version
    }

    /// Sends a request with the highest common version, and waits for its response.
    func call<API: KafkaAPI>(
        _ api: API.Type, _ request: API.Request, versions: ClosedRange<Int16>
    ) async throws -> API.Response {
        try await send(api, request, version: try version(of: api, in: versions)).get()
    }

    /// Sends a request, and returns its future response.
    func send<API: KafkaAPI>(
        _ api: API.Type, _ request: API.Request, version: Int16
    ) -> EventLoopFuture<API.Response> {
        onLoop {
            let (id, frame) = responses.value.expectResponse(on: channel.eventLoop)
            write(api, request, version: version, correlationID: id)
                .whenFailure { channel.pipeline.fireErrorCaught($0) }
            return withTimeout(frame).flatMapThrowing { frame in
                do {
                    return try API.response(from: frame, version: version).response
                } catch {
                    throw CommandFailure("\(address) sent a malformed \(API.self) response")
                }
            }
        }
    }

    /// Sends a Produce request with acks=0, which is complete when it is written.
    func sendWithoutResponse(
        _ request: Kafka.Produce.Request, version: Int16
    ) -> EventLoopFuture<Void> {
        onLoop {
            withTimeout(write(Kafka.Produce.self, request, version: version, correlationID: -1))
                .flatMapErrorThrowing { error in
                    throw responses.value.failure
                        ?? CommandFailure("can't write to \(address): \(error)")
                }
        }
    }

    func close() { channel.close(promise: nil) }

    private func onLoop<Value: Sendable>(
        _ body: @escaping @Sendable () -> EventLoopFuture<Value>
    ) -> EventLoopFuture<Value> {
        channel.eventLoop.inEventLoop ? body() : channel.eventLoop.flatSubmit(body)
    }

    private func write<API: KafkaAPI>(
        _ api: API.Type, _ request: API.Request, version: Int16, correlationID: Int32
    ) -> EventLoopFuture<Void> {
        let buffers = API.frame(
            request, version: version, correlationID: correlationID, clientID: "millrace-bench")
        for buffer in buffers.dropLast() { channel.write(buffer, promise: nil) }
        return channel.writeAndFlush(buffers.last ?? ByteBuffer())
    }

    /// Fails the connection, and with it `future`, unless that completes in time.
    private func withTimeout<Value>(_ future: EventLoopFuture<Value>) -> EventLoopFuture<Value> {
        let timer = channel.eventLoop.scheduleTask(in: Self.timeout) {
            channel.pipeline.fireErrorCaught(
                CommandFailure(
                    "\(address) did not respond within \(Self.timeout.nanoseconds / 1_000_000_000) s"
                ))
        }
        return future.always { _ in timer.cancel() }
    }
}
