import Essentials
import KafkaWire
import NIOCore
import NIOEmbedded
import Testing

@testable import NodeCore

/// Requests with long lists get complete responses, and leave the event loop to other clients meanwhile (X4).
@Suite(.timeLimit(.minutes(10))) struct KafkaLargeRequestTests {
    private static let count = 10_000

    private func withBroker(
        _ body: (inout KafkaTestClient.Connection) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1, 2], partitions: 1)
            try await cluster.startCoordinators()
            let port = try cluster.port(try cluster.coordinator(of: "g"))
            try await KafkaTestClient.with(port: port) { client in try await body(&client) }
        }
    }

    @Test func everyPartitionOfATopicWithAHugeNameGetsItsErrorCode() async throws {
        let name = String(repeating: "x", count: 32_000)
        let numbers = Array(0..<Int32(Self.count))
        let unknown = [ErrorCode?](repeating: .unknownTopicOrPartition, count: Self.count)
        try await withBroker { client in
            let produce = Kafka.Produce.Request(
                acks: -1,
                topics: [.init(name: name, partitions: numbers.map { .init(partition: $0) })])
            // The second one is pipelined behind the first.
            for _ in 0..<2 { try await client.send(Kafka.Produce.self, produce, version: 12) }
            for _ in 0..<2 {
                let produced = try await client.receive(Kafka.Produce.self, version: 12).topics
                #expect(produced.map(\.name) == [name])
                #expect(produced.first?.partitions.map(\.error) == unknown)
                #expect(produced.first?.partitions.first?.errorMessage != nil)
                #expect(produced.first?.partitions.last?.errorMessage == nil)
            }

            let fetch = Kafka.Fetch.Request(
                topics: [.init(name: name, partitions: numbers.map { .init(partition: $0) })])
            let fetched = try await client.roundTrip(Kafka.Fetch.self, fetch, version: 12).topics
            #expect(fetched.map(\.name) == [name])
            #expect(fetched.first?.partitions.map(\.error) == unknown)

            let list = Kafka.ListOffsets.Request(
                topics: [.init(name: name, partitions: numbers.map { .init(partition: $0) })])
            let listed = try await client.roundTrip(Kafka.ListOffsets.self, list).topics
            #expect(listed.map(\.name) == [name])
            #expect(listed.first?.partitions.map(\.error) == unknown)
        }
    }

    @Test func thousandsOfGroupsAreDescribedInTheirOrder() async throws {
        let names = ["g"] + (1..<Self.count).map { "g\($0)" }
        try await withBroker { client in
            let response = try await client.roundTrip(
                Kafka.DescribeGroups.self, .init(groupIDs: names))
            #expect(response.groups.map(\.groupID) == names)
            #expect(response.groups.first?.error == .groupIDNotFound)
        }
    }

    @Test func eachBatchYieldsAndStartsAfterThePreviousOneCompletes() {
        let loop = EmbeddedEventLoop()
        var results: [Int?]?
        var parts: [ServiceCall<Int>] = []
        let call = ServiceCall<[Result<Int, Failure>]>(from: ServiceCallTests.caller, on: loop) {
            results = try? $0.get().map { try? $0.get() }
        }
        call.performParts(count: 5, batchSize: 2) { _, part in parts.append(part) }
        parts[1].succeed(1)
        loop.run()
        #expect(parts.count == 2)
        parts[0].succeed(0)
        #expect(parts.count == 2)
        loop.run()
        #expect(parts.count == 4)

        // No batch starts after the timeout.
        loop.advanceTime(by: .seconds(31))
        parts[2].succeed(2)
        parts[3].succeed(3)
        loop.run()
        #expect(parts.count == 4 && results == [0, 1, 2, 3, nil])
    }

    @Test func cancellingACallCancelsItsBatchAndStartsNoOther() {
        let loop = EmbeddedEventLoop()
        var parts: [ServiceCall<Int>] = []
        let call = ServiceCall<[Result<Int, Failure>]>(from: ServiceCallTests.caller, on: loop) {
            _ in
            Issue.record("a cancelled call has a result")
        }
        call.performParts(count: 5, batchSize: 2) { _, part in parts.append(part) }
        call.cancel()
        loop.run()
        #expect(parts.map(\.isFinished) == [true, true])
    }
}
