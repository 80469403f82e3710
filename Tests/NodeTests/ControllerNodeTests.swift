import AdminProtos
import Essentials
import Foundation
import Metadata
import NIOCore
import PeerProtos
import RPC
import SwiftProtobuf
import Testing

@Suite(.serialized) struct ControllerNodeTests {
    private func create(
        _ name: String, partitions: Int32 = 3, in cluster: TestControllers, at id: NodeID
    ) async throws -> WireCreateTopicResponse {
        var request = WireCreateTopicRequest()
        request.name = name
        request.partitions = partitions
        return try await cluster.admin("Admin/CreateTopic", request, at: id)
    }

    private func describe(
        _ cluster: TestControllers, at id: NodeID
    ) async throws -> [WireClusterNode] {
        let response: WireDescribeClusterResponse = try await cluster.admin(
            "Admin/DescribeCluster", WireDescribeClusterRequest(), at: id)
        return response.nodes
    }

    @Test func brokersRegisterAndTopicsAreCreatedAndDeleted() async throws {
        try await TestControllers.run(1) { cluster in
            let brokers = [
                try await TestBroker(1, in: cluster), try await TestBroker(2, in: cluster),
                try await TestBroker(3, in: cluster),
            ]
            let created = try await create("t", in: cluster, at: 101)
            #expect(created.partitions == 3 && created.replicationFactor == 3)
            let nodes = try await describe(cluster, at: 101)
            #expect(nodes.map(\.role) == ["controller", "broker", "broker", "broker"])
            #expect(nodes.dropFirst().allSatisfy { !$0.fenced && $0.leaders == 1 })
            await #expect {
                try await create("t", in: cluster, at: 101)
            } throws: { ($0 as? Failure)?.code == .topicAlreadyExists }
            var delete = WireDeleteTopicRequest()
            delete.name = "t"
            let deleted: WireDeleteTopicResponse = try await cluster.admin(
                "Admin/DeleteTopic", delete, at: 101)
            #expect(deleted.topicID == created.topicID)
            for broker in brokers { await broker.die() }
        }
    }

    @Test func validateOnlyCreatesNothing() async throws {
        try await TestControllers.run(1) { cluster in
            let broker = try await TestBroker(1, in: cluster)
            var request = WireCreateTopicRequest()
            request.name = "t"
            request.validateOnly = true
            let response: WireCreateTopicResponse = try await cluster.admin(
                "Admin/CreateTopic", request, at: 101)
            #expect(response.partitions == 1)
            #expect(try await create("t", in: cluster, at: 101).topicID != "")
            await broker.die()
        }
    }

    @Test func jsonRequestsAreServed() async throws {
        try await TestControllers.run(1) { cluster in
            let broker = try await TestBroker(1, in: cluster)
            let body = ByteBuffer(string: #"{"name": "j", "partitions": 2}"#)
            let response = try await withCheckedThrowingContinuation { continuation in
                do {
                    try cluster.client(101).unary(
                        "/millrace.v1.Admin/CreateTopic", [body], encoding: .json,
                        timeout: .seconds(10)
                    ) { continuation.resume(with: $0) }
                } catch {
                    continuation.resume(throwing: error)
                }
            }
            #expect(String(buffer: response).contains(#""partitions":2"#))
            await broker.die()
        }
    }

    @Test(.timeLimit(.minutes(1)))
    func brokerWhoseProcessIsGoneIsFencedLongBeforeItsSessionEnds() async throws {
        try await TestControllers.run(1) { cluster in
            let alive = try await TestBroker(1, in: cluster)
            let dead = try await TestBroker(2, in: cluster)
            let epoch = dead.epoch
            await dead.die()
            // While its session lasted, another incarnation would be refused.
            let again = try await TestBroker(2, in: cluster)
            #expect(again.epoch > epoch)
            await alive.die()
            await again.die()
        }
    }

    @Test(.timeLimit(.minutes(1)))
    func brokerThatDiesWhileFencedCanRegisterAgainQuickly() async throws {
        try await TestControllers.run(1) { cluster in
            let dead = try await TestBroker(1, in: cluster, serves: false)
            let epoch = dead.epoch
            await dead.die()
            let again = try await TestBroker(1, in: cluster)
            #expect(again.epoch > epoch)
            await again.die()
        }
    }

    @Test(
        "C2: a second process with a live broker's id is rejected with the first one's address")
    func duplicateNodeID() async throws {
        try await TestControllers.run(1) { cluster in
            let broker = try await TestBroker(1, in: cluster)
            var request = WireRegisterBrokerRequest()
            request.clusterID = TestControllers.clusterID
            request.brokerID = 1
            request.incarnationID = Data(UniqueID.random().bytes)
            request.host = "127.0.0.1"
            request.port = 1
            request.previousBrokerEpoch = -1
            request.maxFeatureLevel = MetadataFeatures.supported.upperBound
            let client = try cluster.client(101)
            var rejection: Failure?
            while rejection?.code != .duplicateBrokerRegistration {
                do {
                    let _: WireRegisterBrokerResponse = try await client.call(
                        "/millrace.internal.v1.Controller/RegisterBroker", request,
                        timeout: .seconds(10))
                    Issue.record("the second process was registered")
                    break
                } catch {
                    rejection = error as? Failure
                }
                // The first process counts as alive once it has sent heartbeats for a while.
                let codes: [ErrorCode?] = [.brokerNotAvailable, .duplicateBrokerRegistration]
                try #require(codes.contains(rejection?.code), "\(String(describing: rejection))")
                #expect(try await broker.heartbeat().isFenced == false)
                try await Task.sleep(for: .milliseconds(50))
            }
            #expect(rejection?.message.contains("alive at 127.0.0.1:") == true)
            #expect(try await broker.heartbeat().isFenced == false)
            await broker.die()
        }
    }

    @Test("B8") func brokerThatOnlyLostItsConnectionIsNotFenced() async throws {
        try await TestControllers.run(1) { cluster in
            let broker = try await TestBroker(1, in: cluster)
            broker.disconnect()
            try await Task.sleep(for: .milliseconds(300))
            let node = try #require(try await describe(cluster, at: 101).last)
            #expect(node.id == 1 && !node.fenced)
            await broker.die()
        }
    }

    @Test func silentBrokerIsFencedWhenItsSessionEnds() async throws {
        try await TestControllers.run(1, sessionTimeout: .seconds(2)) { cluster in
            let broker = try await TestBroker(1, in: cluster)
            while try await describe(cluster, at: 101).last?.fenced == false {
                try await Task.sleep(for: .milliseconds(20))
            }
            #expect(try await broker.heartbeat().isFenced == false)
            await broker.die()
        }
    }

    @Test func alterPartitionReturnsTheNewState() async throws {
        try await TestControllers.run(1) { cluster in
            let leader = try await TestBroker(1, in: cluster)
            let follower = try await TestBroker(2, in: cluster)
            var create = WireCreateTopicRequest()
            create.name = "t"
            create.assignments = [.with { $0.replicas = [1, 2] }]
            let created: WireCreateTopicResponse = try await cluster.admin(
                "Admin/CreateTopic", create, at: 101)

            var request = WireAlterPartitionRequest()
            request.brokerID = 1
            request.brokerEpoch = leader.epoch.rawValue
            var change = WireAlterPartitionRequest.PartitionChange()
            change.topicID = Data(try #require(TopicID(created.topicID)).bytes)
            var member = WireAlterPartitionRequest.IsrMember()
            member.brokerID = 1
            member.brokerEpoch = leader.epoch.rawValue
            change.isr = [member]
            request.partitions = [change]
            let accepted: WireAlterPartitionResponse = try await cluster.client(101).call(
                "/millrace.internal.v1.Controller/AlterPartition", request, timeout: .seconds(10))
            let result = try #require(accepted.partitions.first)
            #expect(result.error == "" && result.isr == [1] && result.partitionEpoch == 1)
            #expect(result.leaderID == 1 && result.leaderEpoch == 0)
            #expect(result.topicID == change.topicID)

            let refused: WireAlterPartitionResponse = try await cluster.client(101).call(
                "/millrace.internal.v1.Controller/AlterPartition", request, timeout: .seconds(10))
            #expect(refused.partitions.first?.error == "INVALID_UPDATE_VERSION")
            await leader.die()
            await follower.die()
        }
    }

    @Test func loadIsReportedAndDescribed() async throws {
        try await TestControllers.run(1) { cluster in
            let busy = try await TestBroker(1, in: cluster)
            let other = try await TestBroker(2, in: cluster)
            var topic = WireCreateTopicRequest()
            topic.name = "t"
            topic.assignments = [.with { $0.replicas = [1, 2] }, .with { $0.replicas = [2, 1] }]
            let created: WireCreateTopicResponse = try await cluster.admin(
                "Admin/CreateTopic", topic, at: 101)
            let id = try #require(TopicID(created.topicID))
            // The controller has no load data yet, so it asks for a full report.
            #expect(try await busy.report(load: [], isComplete: false).needsFullReport)
            #expect(try await !busy.report(load: [(id, 0, 500), (id, 7, 1)]).needsFullReport)

            let load: WireDescribeLoadResponse = try await cluster.admin(
                "Admin/DescribeLoad", WireDescribeLoadRequest.with { $0.partitions = 9 }, at: 101)
            #expect(load.brokers.map(\.id) == [1, 2] && load.brokers.map(\.replicas) == [2, 2])
            #expect(load.brokers.map(\.bytesIn) == [500, 0])
            #expect(load.brokers.map(\.bytes) == [5_000, 0])
            #expect(load.brokers.map(\.hasReportAgeMs) == [true, false])
            #expect(load.brokers[0].diskTotalBytes == 100 && load.brokers[0].diskFreeBytes == 40)
            #expect(load.partitions.map(\.topic) == ["t"] && load.partitions[0].leader == 1)
            // The exact status depends on how long the brokers have been registered.
            #expect(!load.balancerStatus.isEmpty)
            await busy.die()
            await other.die()
        }
    }

    @Test("D7: a broker reports offline replicas; leadership moves, and DescribeCluster shows why")
    func replicaReports() async throws {
        try await TestControllers.run(1) { cluster in
            let broken = try await TestBroker(1, in: cluster)
            let other = try await TestBroker(2, in: cluster)
            var topic = WireCreateTopicRequest()
            topic.name = "t"
            topic.assignments = [.with { $0.replicas = [1, 2] }]
            let created: WireCreateTopicResponse = try await cluster.admin(
                "Admin/CreateTopic", topic, at: 101)
            let id = try #require(TopicID(created.topicID))

            let response = try await broken.report([(id, 0, .offline), (id, 1, .corrupt)])
            #expect(response.replicas.map(\.error) == ["", "UNKNOWN_TOPIC_OR_PARTITION"])
            #expect(response.replicas.map(\.partition) == [0, 1])
            let node = try #require(try await describe(cluster, at: 101).first { $0.id == 1 })
            #expect(!node.fenced && node.leaders == 0 && node.replicas == 1)
            #expect(node.offlineReplicas == 1)
            let newLeader = try #require(try await describe(cluster, at: 101).last)
            #expect(newLeader.leaders == 1 && newLeader.offlineReplicas == 0)

            let unknown = try await broken.report([(id, 0, .UNRECOGNIZED(9))])
            #expect(unknown.replicas.map(\.error) == ["INVALID_REQUEST"])
            _ = try await broken.report([(id, 0, .online)])
            let recovered = try #require(try await describe(cluster, at: 101).first { $0.id == 1 })
            #expect(recovered.offlineReplicas == 0)
            await broken.die()
            await other.die()
        }
    }
}
