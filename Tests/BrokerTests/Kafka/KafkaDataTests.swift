import Coordination
import Essentials
import Groups
import KafkaWire
import NIOCore
import Records
import Testing

@testable import KafkaServer

/// Produces and fetches with the Kafka protocol, against real replicas.
@Suite struct KafkaDataTests {
    private typealias Connection = KafkaTestClient.Connection
    private typealias FetchPartition = Kafka.Fetch.Request.Topic.Partition

    private func batch(_ values: [String]) -> ByteBuffer {
        var builder = RecordBatchBuilder()
        for (index, value) in values.enumerated() {
            builder.append(
                key: nil, value: ByteBuffer(string: value),
                timestamp: 1_700_000_000_000 + Int64(index))
        }
        return builder.finish()
    }

    private func values(_ records: ByteBuffer?) throws -> [String] {
        var reader = RecordReader(try #require(records), checksCRC: true)
        var values: [String] = []
        while let record = try reader.next() {
            values.append(String(buffer: record.value ?? ByteBuffer()))
        }
        return values
    }

    private func produce(
        _ values: [String], partition: Int32 = 0, acks: Int16 = -1, version: Int16 = 12,
        _ client: inout Connection
    ) async throws -> Kafka.Produce.Response.Topic.Partition {
        let request = produceRequest(values, partition: partition, acks: acks)
        let response = try await client.roundTrip(Kafka.Produce.self, request, version: version)
        return try #require(response.topics.first?.partitions.first)
    }

    private func produceRequest(
        _ values: [String], partition: Int32 = 0, acks: Int16
    ) -> Kafka.Produce.Request {
        Kafka.Produce.Request(
            acks: acks, timeoutMilliseconds: 20_000,
            topics: [
                .init(name: "t", partitions: [.init(partition: partition, records: batch(values))])
            ])
    }

    private func fetchRequest(
        _ id: TopicID, from offsets: [Int64], wait: Int32 = 0, maxBytes: Int32 = .max
    ) -> Kafka.Fetch.Request {
        Kafka.Fetch.Request(
            maxWaitMilliseconds: wait, minBytes: 1, maxBytes: maxBytes,
            topics: [
                .init(
                    name: "t", topicID: id,
                    partitions: offsets.enumerated().map { partition, offset in
                        FetchPartition(
                            partition: Int32(partition), fetchOffset: offset,
                            partitionMaxBytes: 1 << 20)
                    })
            ])
    }

    /// A topic with three partitions at one broker.
    private func withTopic(
        _ body: (inout Connection, TopicID) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let id = try cluster.createTopic("t", replicas: [1], partitions: 3)
            // Wait until every partition has a leader.
            for partition in 0..<3 {
                _ = try await cluster.produce(["0"], to: "t", partition: Int32(partition), at: 1)
            }
            try await KafkaTestClient.with(port: try cluster.port(1)) { try await body(&$0, id) }
        }
    }

    @Test func producedRecordsAreFetchedInEveryVersion() async throws {
        try await withTopic { client, id in
            var written = ["0"]
            for version in 3...12 as ClosedRange<Int16> {
                let produced = try await produce(["v\(version)"], version: version, &client)
                #expect(produced.error == nil && produced.baseOffset == Int64(written.count))
                written.append("v\(version)")
            }
            for version in 4...17 as ClosedRange<Int16> {
                let response = try await client.roundTrip(
                    Kafka.Fetch.self, fetchRequest(id, from: [0]), version: version)
                #expect(response.sessionID == 0 && response.error == nil)
                let partition = try #require(response.topics.first?.partitions.first)
                #expect(partition.error == nil && partition.highWatermark == 11)
                #expect(try values(partition.records) == written)
            }
        }
    }

    @Test func aFetchWaitsForAnyOfItsPartitions() async throws {
        try await withTopic { client, id in
            let request = fetchRequest(id, from: [1, 1, 1], wait: 60_000)
            try await client.send(Kafka.Fetch.self, request, version: 17)
            // A waiting fetch does not block other clients.
            let other = try await KafkaTestClient.with(port: client.port) { other in
                try await produce(["late"], partition: 2, &other)
            }
            #expect(other.error == nil)
            let response = try await client.receive(Kafka.Fetch.self, version: 17)
            let partitions = try #require(response.topics.first?.partitions)
            #expect(partitions.map(\.partition) == [0, 1, 2])
            #expect(partitions.map(\.highWatermark) == [1, 1, 2])
            #expect(partitions.map { $0.records?.readableBytes == 0 } == [true, true, false])
            #expect(try values(partitions[2].records) == ["late"])
        }
    }

    @Test func aFetchWithoutRecordsReturnsEmptyAfterMaxWait() async throws {
        try await withTopic { client, id in
            for offsets in [[1], [1, 1, 1]] as [[Int64]] {
                let response = try await client.roundTrip(
                    Kafka.Fetch.self, fetchRequest(id, from: offsets, wait: 50))
                let partitions = try #require(response.topics.first?.partitions)
                #expect(partitions.count == offsets.count)
                #expect(partitions.allSatisfy { $0.error == nil && $0.records == ByteBuffer() })
            }
        }
    }

    @Test func theFirstBatchIsAlwaysSentAndOthersOnlyIfTheyFit() async throws {
        try await withTopic { client, id in
            for partition in 0..<3 as Range<Int32> {
                let value = String(repeating: "x", count: 3000)
                _ = try await produce([value], partition: partition, &client)
            }
            for (maxBytes, expected) in [
                (100, [true, false, false]), (3500, [true, false, false]),
                (6500, [true, true, false]),
                (10_000, [true, true, true]),
            ] as [(Int32, [Bool])] {
                let response = try await client.roundTrip(
                    Kafka.Fetch.self, fetchRequest(id, from: [1, 1, 1], maxBytes: maxBytes))
                let partitions = try #require(response.topics.first?.partitions)
                #expect(partitions.map { $0.records?.readableBytes ?? 0 > 0 } == expected)
                #expect(partitions.map(\.highWatermark) == [2, 2, 2])
            }
        }
    }

    @Test func errorsAreReportedPerPartition() async throws {
        try await withTopic { client, id in
            let beyond = try await client.roundTrip(
                Kafka.Fetch.self, fetchRequest(id, from: [0, 9], wait: 60_000))
            #expect(beyond.topics.first?.partitions.map(\.error) == [nil, .offsetOutOfRange])
            let deleted = try await client.roundTrip(
                Kafka.Fetch.self, fetchRequest(.random(), from: [0, 0], wait: 60_000))
            #expect(
                deleted.topics.first?.partitions.map(\.error) == [.unknownTopicID, .unknownTopicID])
            let unknown = try await produce(["x"], partition: 7, &client)
            #expect(unknown.error == .unknownTopicOrPartition)
            let invalidAcks = try await produce(["x"], acks: 2, &client)
            #expect(invalidAcks.error == .invalidRequiredAcks)
        }
    }

    @Test func acksZeroGetsNoResponseAndIsDisconnectedAfterAnError() async throws {
        try await withTopic { client, id in
            let request = produceRequest(["quiet"], acks: 0)
            try await client.send(Kafka.Produce.self, request, version: 9)
            let acknowledged = try await produce(["loud"], &client)
            #expect(acknowledged.baseOffset == 2)
            try await client.send(
                Kafka.Produce.self, produceRequest(["lost"], partition: 7, acks: 0), version: 9)
            do {
                _ = try await client.receive(Kafka.Produce.self, version: 9)
                Issue.record("received an unexpected response")
            } catch is KafkaTestClient.Closed {}
        }
    }

    @Test func offsetsAreFoundByTimeAndEpoch() async throws {
        try await withTopic { client, _ in
            _ = try await produce(["a", "b", "c"], &client)
            func find(
                _ time: Int64, version: Int16 = 10, _ client: inout Connection
            ) async throws -> [Int64] {
                let response = try await client.roundTrip(
                    Kafka.ListOffsets.self,
                    .init(
                        replicaID: -1,
                        topics: [.init(name: "t", partitions: [.init(timestamp: time)])]),
                    version: version)
                let found = try #require(response.topics.first?.partitions.first)
                #expect(found.error == (time < -2 && version < 7 ? .unsupportedVersion : nil))
                return [found.offset, found.timestamp]
            }
            for (time, expected) in [
                (-2, [0, -1]), (-1, [4, -1]), (1_700_000_000_001, [2, 1_700_000_000_001]),
                (1_800_000_000_000, [-1, -1]), (-3, [3, 1_700_000_000_002]), (-4, [0, -1]),
                (-5, [-1, -1]),
            ] as [(Int64, [Int64])] {
                let found = try await find(time, &client)
                #expect(found == expected)
            }
            let early = try await find(-3, version: 6, &client)
            #expect(early == [-1, -1])

            let twice = try await client.roundTrip(
                Kafka.ListOffsets.self,
                .init(
                    replicaID: -1,
                    topics: [
                        .init(name: "t", partitions: [.init(timestamp: 1), .init(timestamp: 1)])
                    ]), version: 6)
            #expect(
                twice.topics.first?.partitions.map(\.error) == [.invalidRequest, .invalidRequest])

            let ends = try await client.roundTrip(
                Kafka.OffsetForLeaderEpoch.self,
                .init(topics: [.init(name: "t", partitions: [.init(leaderEpoch: 0)])]))
            let end = try #require(ends.topics.first?.partitions.first)
            #expect(end.error == nil && end.leaderEpoch == 0 && end.endOffset == 4)
        }
    }

    @Test func aFormerLeaderReturnsTheCurrentLeader() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            let id = try cluster.createTopic("t", replicas: [2, 1])
            _ = try await cluster.produce(["0"], to: "t", at: 2)
            let port = Int32(try cluster.port(2))
            try await KafkaTestClient.with(port: try cluster.port(1)) { client in
                let produced = try await client.roundTrip(
                    Kafka.Produce.self, produceRequest(["x"], acks: -1), version: 12)
                #expect(produced.topics.first?.partitions.first?.error == .notLeaderOrFollower)
                #expect(produced.topics.first?.partitions.first?.currentLeader.leaderID == 2)
                #expect(produced.nodeEndpoints.map(\.port) == [port])
                let fetched = try await client.roundTrip(
                    Kafka.Fetch.self, fetchRequest(id, from: [0], wait: 60_000))
                #expect(fetched.topics.first?.partitions.first?.error == .notLeaderOrFollower)
                #expect(fetched.topics.first?.partitions.first?.currentLeader.leaderID == 2)
                #expect(fetched.nodeEndpoints.map(\.port) == [port])
                // A version without addresses names no leader, as in Kafka.
                let old = try await client.roundTrip(
                    Kafka.Fetch.self,
                    .init(topics: [.init(name: "t", partitions: [.init(partition: 0)])]),
                    version: 12)
                #expect(old.topics.first?.partitions.first?.error == .notLeaderOrFollower)
                #expect(old.topics.first?.partitions.first?.currentLeader.leaderID == -1)
            }
        }
    }

    @Test func aClientWithARackFetchesFromAReplicaInThatRack() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            let id = try cluster.createTopic("t", replicas: [1, 2])
            _ = try await cluster.produce(["0"], to: "t", at: 1)
            var request = fetchRequest(id, from: [0], wait: 60_000)
            request.rackID = "r2"
            try await KafkaTestClient.with(port: try cluster.port(1)) { client in
                // A leader suggests only followers that have fetched recently.
                try await cluster.eventually("a replica is named") {
                    let response = try await client.roundTrip(Kafka.Fetch.self, request)
                    let partitionData = try #require(response.topics.first?.partitions.first)
                    guard partitionData.preferredReadReplica >= 0 else { return false }
                    #expect(partitionData.error == nil && partitionData.preferredReadReplica == 2)
                    #expect(partitionData.records?.readableBytes == 0)
                    return true
                }
            }
            try await KafkaTestClient.with(port: try cluster.port(2)) { client in
                let response = try await client.roundTrip(Kafka.Fetch.self, request)
                #expect(try values(response.topics.first?.partitions.first?.records) == ["0"])
            }
        }
    }

    @Test func aGroupsCoordinatorIsFoundFromAnyBroker() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            try await cluster.startCoordinators()
            var found: Set<Int32> = []
            for broker in [1, 2] as [NodeID] {
                try await KafkaTestClient.with(port: try cluster.port(broker)) { client in
                    let old = try await client.roundTrip(
                        Kafka.FindCoordinator.self, .init(key: "g"), version: 2)
                    let new = try await client.roundTrip(
                        Kafka.FindCoordinator.self, .init(coordinatorKeys: ["g", "h"]), version: 5)
                    #expect(old.error == nil && new.coordinators.map(\.error) == [nil, nil])
                    #expect(new.coordinators.first?.nodeID == old.nodeID)
                    found.insert(old.nodeID)
                    let refused = try await client.roundTrip(
                        Kafka.FindCoordinator.self, .init(keyType: 2, coordinatorKeys: ["t"]),
                        version: 6)
                    #expect(refused.coordinators.map(\.error) == [.invalidRequest])
                }
            }
            #expect(found.count == 1)
        }
    }

    @Test func oneLookupServesAllGroupsOfAPartition() {
        let keys = (0..<1_000).map { "g\($0)" }
        let many = CoordinatorLookups(for: keys, partitionCount: 50)
        #expect(many.lookupKeys.count == 50)
        let found = many.lookupKeys.map { Result<Int32, Failure>.success(partition(of: $0)) }
        for key in keys {
            let result = try? many.result(for: key, in: found).get()
            #expect(result == partition(of: key))
        }
        let early = CoordinatorLookups(for: keys, partitionCount: 0)
        #expect(early.lookupKeys == ["g0"])
        let first = try? early.result(for: "g0", in: [.success(1)]).get()
        let other = try? early.result(for: "g1", in: [.success(1)]).get()
        #expect(first == 1 && other == nil)
    }

    private func partition(of group: String) -> Int32 {
        coordinatingPartition(of: group, count: 50)
    }
}
