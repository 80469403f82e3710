import DataProtos
import Essentials
import Logging
import Metadata
import NIOCore
import NIOPosix
import Network
import RPC
import Records
import SwiftProtobuf
import Synchronization
import Testing

@testable import BrokerServices
@testable import NodeCore
@testable import RPCServer
@testable import Replicas

/// `FetchStream` over a real connection.
@Suite struct FetchStreamTests {
    /// Records what a consumer received.
    private final class Reader: Sendable {
        private struct State {
            var responses: [WireFetchResponse] = []
            var values: [String] = []
            var bytes = 0
            var end: Failure??
        }
        private let state = Mutex(State())

        func receive(_ message: ByteBuffer) {
            do {
                let response = try PayloadEncoding.protobuf.decode(
                    WireFetchResponse.self, from: message)
                var values: [String] = []
                var reader = RecordReader(ByteBuffer(bytes: response.recordBatches))
                while let record = try reader.next() {
                    values.append(record.value.map { String(buffer: $0) } ?? "")
                }
                state.withLock { state in
                    state.responses.append(response)
                    state.values += values
                    state.bytes += message.readableBytes
                }
            } catch {
                Issue.record("\(error)")
            }
        }

        func end(_ error: Failure?) { state.withLock { $0.end = .some(error) } }

        var responses: [WireFetchResponse] { state.withLock { $0.responses } }
        var values: [String] { state.withLock { $0.values } }
        /// The values that arrived as decoded records.
        var readableValues: [String] {
            responses.flatMap { response in response.records.map { $0.value.text } }
        }
        var bytes: Int { state.withLock { $0.bytes } }
        var hasEnded: Bool { state.withLock { $0.end != nil } }
        var error: Failure? { state.withLock { $0.end ?? nil } }
    }

    /// Serves only `FetchStream`, without metadata.
    private func withClient(
        of cluster: ReplicaCluster, limits: RPCLimits = RPCLimits(),
        clientLimits: RPCLimits = RPCLimits(),
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus = { BrokerSessionStatus() },
        _ body: (RPCClient) async throws -> Void
    ) async throws {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let manager = try cluster.manager(1)
        var router = Router()
        router.register("/test/FetchStream", streaming: true) { call in
            do throws(Failure) {
                let request = try call.decode(WireFetchRequest.self)
                guard let replica = manager.replica(topic: request.topic, partition: 0) else {
                    throw Failure(.unknownTopicOrPartition, "none")
                }
                let readable = ReadableFetch(
                    workers: replica.environment.workers, encoding: call.encoding, maxBytes: 20)
                FetchStream(
                    FetchRecordsRequest(request), from: replica, maxBytes: 1 << 16, call: call,
                    status: brokerStatus,
                    readable: request.decodeRecords ? readable : nil
                ).start()
            } catch {
                call.fail(error)
            }
        }
        let group = MultiThreadedEventLoopGroup.singleton
        let server = try await Listener.start(
            host: "127.0.0.1", port: 0,
            handlers: [RPCHandler(router, limits: limits, logger: logger)],
            group: group, logger: logger)
        let client = RPCClient(
            host: "127.0.0.1", port: server.port, eventLoop: group.next(), limits: clientLimits,
            logger: logger)
        let result: Result<Void, any Error>
        do {
            try await body(client)
            result = .success(())
        } catch {
            result = .failure(error)
        }
        client.close()
        await server.stop(grace: .zero)
        try result.get()
    }

    private func open(
        _ client: RPCClient, from offset: Int64 = 0, epoch: Int32? = nil,
        readable: Bool = false
    ) throws -> (stream: ClientStream, reader: Reader) {
        var request = WireFetchRequest()
        request.topic = "t"
        request.offset = offset
        if let epoch { request.currentLeaderEpoch = epoch }
        request.decodeRecords = readable
        let reader = Reader()
        let stream = client.serverStream(
            "/test/FetchStream", [try PayloadEncoding.protobuf.encode(request)],
            onMessage: { reader.receive($0) }, onEnd: { reader.end($0) })
        return (stream, reader)
    }

    private func waiting(_ cluster: ReplicaCluster) async throws -> Int {
        let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
        return try await replica.eventLoop.submit {
            replica.readers.tokens.count { !$0.isCancelled }
        }.get()
    }

    @Test func decodedRecordsArePushedOnRequest() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            // One batch, which takes several small responses.
            _ = try await cluster.produce(["a", "b", "c", "d", "e"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (stream, reader) = try open(client, from: 1, readable: true)
                try await cluster.eventually("the rest of the batch") {
                    reader.readableValues == ["b", "c", "d", "e"]
                }
                _ = try await cluster.produce(["f"], to: "t", at: 1)
                try await cluster.eventually("later records arrive") {
                    reader.readableValues == ["b", "c", "d", "e", "f"]
                }
                #expect(reader.values == [])
                stream.cancel()
            }
        }
    }

    @Test func idleStreamReportsStalenessAndFencing() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            // The broker leads once this is written.
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            let brokerStatus = Mutex(BrokerSessionStatus())
            try await withClient(of: cluster, brokerStatus: { brokerStatus.withLock { $0 } }) {
                client in
                let (_, reader) = try open(client)
                try await cluster.eventually("a response") { reader.responses.count == 1 }
                #expect(reader.responses[0].stalenessMs == 0)
                brokerStatus.withLock { $0.staleness = .seconds(7) }
                try await cluster.eventually("the staleness is reported") {
                    reader.responses.last?.stalenessMs == 7000
                }
                brokerStatus.withLock { $0.isFenced = true }
                try await cluster.eventually("the end") { reader.hasEnded }
                #expect(reader.error?.code == .notLeaderOrFollower)
            }
        }
    }

    @Test func recordsArePushedAsTheyAreCommitted() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (stream, reader) = try open(client)
                try await cluster.eventually("the old one") { reader.values == ["old"] }
                for number in 0..<10 {
                    _ = try await cluster.produce(["\(number)"], to: "t", at: 1)
                }
                let all = ["old"] + (0..<10).map { "\($0)" }
                try await cluster.eventually("all in order, each once") { reader.values == all }
                #expect(reader.responses.last?.highWatermark == 11)
                stream.cancel()
            }
        }
    }

    @Test("A consumer at the log end gets one immediate response, and then only records")
    func firstResponseIsImmediate() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (stream, reader) = try open(client, from: 1)
                try await cluster.eventually("the first response") { reader.responses.count == 1 }
                #expect(reader.responses.first?.highWatermark == 1)
                #expect(reader.responses.first?.recordBatches.isEmpty == true)
                try await cluster.eventually("it waits") { try await waiting(cluster) == 1 }
                #expect(reader.responses.count == 1)
                _ = try await cluster.produce(["new"], to: "t", at: 1)
                try await cluster.eventually("the record") { reader.values == ["new"] }
                stream.cancel()
            }
        }
    }

    @Test func closedStreamReleasesItsFetch() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (stream, _) = try open(client)
                try await cluster.eventually("it waits") { try await waiting(cluster) == 1 }
                stream.cancel()
                try await cluster.eventually("no fetch waits") { try await waiting(cluster) == 0 }
                let (_, reader) = try open(client)
                try await cluster.eventually("it waits") { try await waiting(cluster) == 1 }
                client.close()
                try await cluster.eventually("no fetch waits") { try await waiting(cluster) == 0 }
                #expect(reader.hasEnded)
            }
        }
    }

    @Test("A slow consumer is sent no more than its window, and the rest when it resumes")
    func slowReader() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            let value = String(repeating: "x", count: 20_000)
            for _ in 0..<60 { _ = try await cluster.produce([value], to: "t", at: 1) }
            var limits = RPCLimits()
            limits.maxQueuedBytes = 50_000
            var clientLimits = RPCLimits()
            clientLimits.streamWindow = 100_000
            try await withClient(of: cluster, limits: limits, clientLimits: clientLimits) {
                client in
                let (stream, reader) = try open(client)
                try await cluster.eventually("the window is full") { reader.values.count >= 3 }
                #expect(reader.values.count < 30)
                #expect(try await waiting(cluster) == 0)
                var used = 0
                try await cluster.eventually("all records arrive") {
                    let bytes = reader.bytes
                    stream.consume(bytes - used)
                    used = bytes
                    return reader.values.count == 60
                }
                let replica = try #require(
                    try cluster.manager(1).replica(topic: "t", partition: 0))
                try await cluster.eventually("the response memory is released") {
                    replica.environment.memory.usage(of: .responses).bytes == 0
                }
                stream.cancel()
            }
        }
    }

    @Test func leaderThatIsReplacedEndsItsStreams() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (_, reader) = try open(client)
                try await cluster.eventually("it waits") { try await waiting(cluster) == 1 }
                cluster.elect(2, isr: [1, 2, 3], of: id)
                try await cluster.eventually("it ends") { reader.hasEnded }
                #expect(reader.error?.code == .notLeaderOrFollower)
                #expect(reader.values == ["old"])
            }
        }
    }

    @Test func deletedTopicEndsItsStreams() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let id = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (_, reader) = try open(client)
                try await cluster.eventually("it waits") { try await waiting(cluster) == 1 }
                cluster.commit([.removeTopic(id)])
                try await cluster.eventually("it ends") { reader.hasEnded }
                #expect(reader.error != nil)
            }
        }
    }

    /// Opens a stream through a broker's real handler.
    private func open(
        at broker: NodeID, of cluster: ReplicaCluster, _ prepare: (inout WireFetchRequest) -> Void
    ) throws -> (client: RPCClient, reader: Reader) {
        let client = RPCClient(
            host: "127.0.0.1", port: try cluster.port(broker),
            eventLoop: MultiThreadedEventLoopGroup.singleton.next(),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        var request = WireFetchRequest()
        request.topic = "t"
        prepare(&request)
        let reader = Reader()
        _ = client.serverStream(
            "/millrace.v1.Broker/FetchStream", [try PayloadEncoding.protobuf.encode(request)],
            onMessage: { reader.receive($0) }, onEnd: { reader.end($0) })
        return (client, reader)
    }

    @Test(
        "L24, P21: a stream redirects to a nearby replica, which serves until it falls behind"
    )
    func replicas() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            // A leader names only followers with recent contact, and otherwise sends records itself.
            try await cluster.eventually("a replica is named") {
                let withRack = try open(at: 1, of: cluster) { $0.rack = "r2" }
                defer { withRack.client.close() }
                try await cluster.eventually("the leader's response") {
                    withRack.reader.hasEnded || !withRack.reader.values.isEmpty
                }
                guard withRack.reader.hasEnded else { return false }
                #expect(withRack.reader.error == nil && withRack.reader.values == [])
                #expect(withRack.reader.responses.map(\.preferredReadReplica) == [2])
                return true
            }

            let reading = try open(at: 2, of: cluster) { $0.fromReplica = true }
            defer { reading.client.close() }
            try await cluster.eventually("the first record") { reading.reader.values == ["a"] }
            let late = try open(at: 2, of: cluster) { request in
                request.fromReplica = true
                request.minHighWatermark = 2
                request.maxWaitMs = 30_000
            }
            defer { late.client.close() }
            _ = try await cluster.produce(["b"], to: "t", at: 1)
            for (_, reader) in [reading, late] {
                try await cluster.eventually("later records arrive") {
                    reader.values == ["a", "b"]
                }
            }
            #expect(late.reader.responses.first?.highWatermark == 2)

            try await cluster.block(2, 1)
            try await cluster.eventually("it is sent to the leader") { reading.reader.hasEnded }
            #expect(reading.reader.error?.code == .offsetNotAvailable)
            #expect(reading.reader.error?.currentLeader?.id == 1)
        }
    }

    @Test func invalidFetchEndsTheStreamWithoutAResponse() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            try await withClient(of: cluster) { client in
                let (_, beyond) = try open(client, from: 5)
                try await cluster.eventually("it ends") { beyond.hasEnded }
                #expect(beyond.error?.code == .offsetOutOfRange)
                let (_, epoch) = try open(client, epoch: 3)
                try await cluster.eventually("it ends") { epoch.hasEnded }
                #expect(epoch.error?.code == .unknownLeaderEpoch)
                #expect(epoch.responses.isEmpty)
            }
        }
    }
}
