import Essentials
import KafkaWire
import NIOCore
import NIOEmbedded
import Network
import Records
import Testing

@testable import KafkaServer

/// Incremental fetch sessions (KIP-227), and idle partitions.
@Suite struct KafkaFetchSessionTests {
    private typealias Connection = KafkaTestClient.Connection
    private typealias Response = Kafka.Fetch.Response

    /// A request for partitions of `t` from these offsets on.
    private func request(
        _ id: TopicID, _ offsets: [Int32: Int64] = [:], session: Int32 = 0, epoch: Int32 = -1,
        wait: Int32 = 0, minBytes: Int32 = 1, forgotten: [Int32] = []
    ) -> Kafka.Fetch.Request {
        let partitions = offsets.sorted { $0.key < $1.key }.map { partition, offset in
            Kafka.Fetch.Request.Topic.Partition(
                partition: partition, fetchOffset: offset, partitionMaxBytes: 1 << 20)
        }
        return Kafka.Fetch.Request(
            maxWaitMilliseconds: wait, minBytes: minBytes, sessionID: session, sessionEpoch: epoch,
            topics: partitions.isEmpty
                ? [] : [.init(name: "t", topicID: id, partitions: partitions)],
            forgottenTopics: forgotten.isEmpty
                ? [] : [.init(name: "t", topicID: id, partitions: forgotten)])
    }

    /// The values that were read, by partition.
    private func values(_ response: Response) throws -> [Int32: [String]] {
        var values: [Int32: [String]] = [:]
        for partition in response.topics.flatMap(\.partitions) {
            #expect(partition.error == nil)
            var reader = RecordReader(try #require(partition.records), checksCRC: true)
            values[partition.partition] = []
            while let record = try reader.next() {
                values[partition.partition]?.append(String(buffer: record.value ?? ByteBuffer()))
            }
        }
        return values
    }

    /// Three partitions at one broker, with the record "0" in each.
    private func withTopic(
        _ body: (ReplicaCluster, inout Connection, TopicID) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let id = try cluster.createTopic("t", replicas: [1], partitions: 3)
            for partition in 0..<3 as Range<Int32> {
                _ = try await cluster.produce(["0"], to: "t", partition: partition, at: 1)
            }
            try await KafkaTestClient.with(port: try cluster.port(1)) {
                try await body(cluster, &$0, id)
            }
        }
    }

    @Test(arguments: [7, 12, 13, 17] as [Int16])
    func anIncrementalFetchReturnsOnlyChangedPartitions(version: Int16) async throws {
        try await withTopic { cluster, client, id in
            let first = try await client.roundTrip(
                Kafka.Fetch.self, request(id, [0: 1, 1: 0, 2: 1], epoch: 0), version: version)
            let session = first.sessionID
            #expect(session > 0)
            #expect(try values(first) == [0: [], 1: ["0"], 2: []])

            let second = try await client.roundTrip(
                Kafka.Fetch.self, request(id, [1: 1], session: session, epoch: 1), version: version)
            #expect(try values(second) == [:] && second.sessionID == session)

            // The fetch waits for any of the partitions.
            try await client.send(
                Kafka.Fetch.self, request(id, session: session, epoch: 2, wait: 60_000),
                version: version)
            _ = try await cluster.produce(["news"], to: "t", partition: 2, at: 1)
            let third = try await client.receive(Kafka.Fetch.self, version: version)
            #expect(try values(third) == [2: ["news"]])

            // Records are returned again if the offset has not advanced, unless the partition is forgotten.
            _ = try await cluster.produce(["more"], to: "t", partition: 0, at: 1)
            let fourth = try await client.roundTrip(
                Kafka.Fetch.self,
                request(id, session: session, epoch: 3, wait: 60_000, forgotten: [0]),
                version: version)
            #expect(try values(fourth) == [2: ["news"]])
        }
    }

    @Test func aSessionMismatchRequiresANewSession() async throws {
        try await withTopic { _, client, id in
            let unknown = try await client.roundTrip(
                Kafka.Fetch.self, request(id, session: 5, epoch: 1))
            #expect(unknown.error == .fetchSessionIDNotFound && unknown.topics.isEmpty)
            let first = try await client.roundTrip(Kafka.Fetch.self, request(id, [0: 1], epoch: 0))
            let skipped = try await client.roundTrip(
                Kafka.Fetch.self, request(id, session: first.sessionID, epoch: 2))
            #expect(skipped.error == .invalidFetchSessionEpoch)
            let named = try await client.roundTrip(
                Kafka.Fetch.self, request(id, session: first.sessionID, epoch: 1), version: 12)
            #expect(named.error == .fetchSessionTopicIDError)
            let next = try await client.roundTrip(
                Kafka.Fetch.self, request(id, session: first.sessionID, epoch: 1))
            #expect(next.error == nil && next.sessionID == first.sessionID)
            // A session ends when its last partition is removed.
            let last = try await client.roundTrip(
                Kafka.Fetch.self,
                request(id, session: first.sessionID, epoch: 2, wait: 60_000, forgotten: [0]))
            #expect(last.error == nil && last.sessionID == 0)
        }
    }

    @Test func aFullFetchReturnsAllPartitions() async throws {
        try await withTopic { cluster, client, id in
            for _ in 0..<3 {
                let response = try await client.roundTrip(
                    Kafka.Fetch.self, request(id, [0: 1, 1: 1, 2: 1], wait: 20))
                #expect(response.sessionID == 0)
                let partitions = response.topics.flatMap(\.partitions)
                #expect(partitions.map(\.partition) == [0, 1, 2])
                #expect(partitions.map(\.highWatermark) == [1, 1, 1])
            }
            _ = try await cluster.produce(["news"], to: "t", partition: 1, at: 1)
            let response = try await client.roundTrip(
                Kafka.Fetch.self, request(id, [0: 1, 1: 1, 2: 1], wait: 60_000))
            #expect(try values(response) == [0: [], 1: ["news"], 2: []])
        }
    }

    @Test func lessThanMinBytesIsReturnedAfterMaxWait() async throws {
        try await withTopic { _, client, id in
            let response = try await client.roundTrip(
                Kafka.Fetch.self, request(id, [0: 0, 1: 1, 2: 0], wait: 50, minBytes: 1 << 20))
            #expect(try values(response) == [0: ["0"], 1: [], 2: ["0"]])
        }
    }

    @Test func aWaitingFetchReportsALeaderChange() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            // The first broker leads the partitions 0 and 2.
            let id = try cluster.createTopic("t", replicas: [1, 2], partitions: 3)
            for partition in [0, 2] as [Int32] {
                _ = try await cluster.produce(["0"], to: "t", partition: partition, at: 1)
            }
            try await KafkaTestClient.with(port: try cluster.port(1)) { client in
                let first = try await client.roundTrip(
                    Kafka.Fetch.self, request(id, [0: 1, 2: 1], epoch: 0))
                #expect(try values(first) == [0: [], 2: []])
                try await client.send(
                    Kafka.Fetch.self,
                    request(id, session: first.sessionID, epoch: 1, wait: 60_000), version: 17)
                cluster.elect(2, isr: [1, 2], of: TopicPartition(topic: id, partition: 2))
                let response = try await client.receive(Kafka.Fetch.self, version: 17)
                let partitions = response.topics.flatMap(\.partitions)
                #expect(partitions.map(\.partition) == [2])
                #expect(partitions.first?.error == .notLeaderOrFollower)
                #expect(partitions.first?.currentLeader.leaderID == 2)
            }
        }
    }

    @Test func sessionsAreLimitedByTheirMemoryPool() throws {
        var limits = MemoryLimits()
        limits.requests = 4 * 100_000
        let memory = MemoryBudget(limits)
        let sessions = (0..<2).map { _ in
            KafkaFetchSession(on: EmbeddedEventLoop(), memory: memory.makeInternalAccount())
        }
        let offsets = Dictionary(uniqueKeysWithValues: (0..<Int32(120)).map { ($0, Int64(0)) })
        let full = request(.random(), offsets, epoch: 0)
        for session in sessions {
            _ = try session.begin(full, version: 13)
            session.endRequest()
        }
        #expect(sessions[0].id != 0 && sessions[1].id == 0 && sessions[1].isEmpty)
        sessions[0].close()
        #expect(memory.usage(of: .fetchSessions).bytes == 0)
        _ = try sessions[1].begin(full, version: 13)
        #expect(sessions[1].id != 0)
    }
}
