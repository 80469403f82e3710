import Access
import Essentials
import KafkaWire
import NIOCore
import Testing

/// X7 and X8 in Kafka's protocol.
@Suite(.timeLimit(.minutes(10))) struct KafkaRevocationTests {
    private typealias Connection = KafkaTestClient.Connection

    private func read(_ resource: AccessResource, exists: Bool = true) -> AccessChange {
        .allow("ANONYMOUS", .read, resource, isPrefix: true, exists: exists)
    }

    /// One broker with the topics `t` and `u`, which the client may read in any of the groups `g` and `h`.
    private func withBroker(
        _ body: (ReplicaCluster, inout Connection) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1], enforcesACLs: true) { cluster in
            for topic in ["t", "u"] {
                _ = try cluster.createTopic(topic, replicas: [1])
                _ = try await cluster.produce(["old"], to: topic, at: 1)
            }
            try await cluster.change([
                read(.topic("t")), read(.topic("u")), read(.group("g")), read(.group("h")),
            ])
            try await cluster.startCoordinators()
            try await KafkaTestClient.with(port: try cluster.port(1)) {
                try await body(cluster, &$0)
            }
        }
    }

    @Test(arguments: [["t"], ["t", "u"]])
    func aWaitingFetchOfASessionReportsTheRevokedTopic(topics: [String]) async throws {
        try await withBroker { cluster, client in
            let partition = Kafka.Fetch.Request.Topic.Partition(
                partition: 0, fetchOffset: 1, partitionMaxBytes: 1 << 20)
            let first = try await client.roundTrip(
                Kafka.Fetch.self,
                .init(
                    sessionEpoch: 0, topics: topics.map { .init(name: $0, partitions: [partition]) }
                ),
                version: 12)
            #expect(first.topics.flatMap(\.partitions).allSatisfy { $0.error == nil })
            try await client.send(
                Kafka.Fetch.self,
                .init(
                    maxWaitMilliseconds: .max, minBytes: 5_000, sessionID: first.sessionID,
                    sessionEpoch: 1), version: 12)
            // The fetch is usually waiting by then; otherwise it gets the same response.
            try await Task.sleep(for: .milliseconds(50))
            try await cluster.change([read(.topic("t"), exists: false)])
            let second = try await client.receive(Kafka.Fetch.self, version: 12)
            let failed = second.topics.filter { $0.partitions.contains { $0.error != nil } }
            #expect(failed.map(\.name) == ["t"])
            #expect(failed.first?.partitions.first?.error == .topicAuthorizationFailed)
        }
    }

    /// The handler of a large request runs on another event loop than its connection.
    @Test(arguments: [0, 1_048_500])
    func aPendingJoinFailsWhenTheGroupACLIsRevoked(metadataBytes: Int) async throws {
        try await withBroker { cluster, client in
            let join = Kafka.JoinGroup.Request(
                groupID: "g", sessionTimeoutMilliseconds: 600_000,
                rebalanceTimeoutMilliseconds: .max, protocolType: "test",
                protocols: [
                    .init(name: "any", metadata: ByteBuffer(repeating: 0, count: metadataBytes))
                ])
            #expect(try await client.roundTrip(Kafka.JoinGroup.self, join, version: 3).error == nil)
            try await client.send(Kafka.JoinGroup.self, join, version: 3)
            try await KafkaTestClient.with(port: client.port) { other in
                try await cluster.eventually("the second member waits") {
                    let described = try await other.roundTrip(
                        Kafka.DescribeGroups.self, .init(groupIDs: ["g"]))
                    return described.groups.first?.members.count == 2
                }
            }
            try await cluster.change([read(.group("g"), exists: false)])
            let response = try await client.receive(Kafka.JoinGroup.self, version: 3)
            #expect(response.error == .groupAuthorizationFailed)
        }
    }

    @Test func heartbeatsAreAuthorizedByTheStoredSubscription() async throws {
        try await withBroker { cluster, client in
            let joined = try await client.roundTrip(
                Kafka.ConsumerGroupHeartbeat.self,
                .init(
                    groupID: "g", memberID: "m", memberEpoch: 0,
                    rebalanceTimeoutMilliseconds: 30_000, subscribedTopicRegex: "t.*", topics: []))
            #expect(joined.error == nil)
            var heartbeat = Kafka.ConsumerGroupHeartbeat.Request(
                groupID: "g", memberID: "m", memberEpoch: joined.memberEpoch)
            var assignment = joined.assignment
            try await cluster.eventually("the member has the topic") {
                let response = try await client.roundTrip(
                    Kafka.ConsumerGroupHeartbeat.self, heartbeat)
                heartbeat.memberEpoch = response.memberEpoch
                assignment = response.assignment ?? assignment
                return assignment?.topics.isEmpty == false
            }
            try await cluster.change([read(.topic("u"), exists: false)])
            #expect(
                try await client.roundTrip(Kafka.ConsumerGroupHeartbeat.self, heartbeat).error
                    == nil)

            try await cluster.change([read(.topic("t"), exists: false)])
            let denied = try await client.roundTrip(Kafka.ConsumerGroupHeartbeat.self, heartbeat)
            #expect(denied.error == .topicAuthorizationFailed && denied.assignment == nil)
            let described = try await client.roundTrip(
                Kafka.ConsumerGroupDescribe.self, .init(groupIDs: ["g"]))
            #expect(described.groups.map(\.error) == [.topicAuthorizationFailed])
            #expect(described.groups.first?.errorMessage?.contains("'t'") == false)
            heartbeat.memberEpoch = -1
            #expect(
                try await client.roundTrip(Kafka.ConsumerGroupHeartbeat.self, heartbeat).error
                    == nil)
        }
    }

    @Test func offsetsOfHiddenTopicsAreNotFetched() async throws {
        try await withBroker { cluster, client in
            let committed = try await client.roundTrip(
                Kafka.OffsetCommit.self,
                .init(
                    groupID: "g", memberEpoch: -1,
                    topics: ["t", "u"].map {
                        .init(name: $0, partitions: [.init(partition: 0, offset: 1)])
                    }), version: 8)
            #expect(committed.topics.flatMap(\.partitions).map(\.error) == [nil, nil])
            try await cluster.change([read(.topic("t"), exists: false)])

            let all = try await client.roundTrip(
                Kafka.OffsetFetch.self, .init(groups: [.init(groupID: "g", topics: nil)]),
                version: 8)
            #expect(all.groups.flatMap(\.topics).map(\.name) == ["u"])
            let named = try await client.roundTrip(
                Kafka.OffsetFetch.self,
                .init(groups: [.init(groupID: "g", topics: [.init(name: "t", partitions: [0])])]),
                version: 8)
            let partition = try #require(named.groups.first?.topics.first?.partitions.first)
            #expect(partition.error == .topicAuthorizationFailed && partition.offset == -1)
        }
    }
}
