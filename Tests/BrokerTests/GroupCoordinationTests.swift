import Coordination
import DataProtos
import Essentials
import Foundation
import Groups
import Metadata
import NIOCore
import RPC
import Records
import Replication
import Testing

@testable import BrokerServices
@testable import NodeCore
@testable import Replicas

/// Groups on real brokers, called by clients over connections.
@Suite("Brokers coordinate groups", .timeLimit(.minutes(10)))
struct GroupCoordinationTests {
    private func request(_ group: String, topics: [String]) -> WireJoinGroupRequest {
        var request = WireJoinGroupRequest()
        request.group = group
        request.topics = topics
        request.sessionTimeoutMs = 30_000
        return request
    }

    private func withClients(
        brokers: [NodeID] = [1, 2, 3], _ body: (ReplicaCluster, [GroupClient]) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: brokers) { cluster in
            try await cluster.startCoordinators()
            let clients = try brokers.map { try GroupClient(of: cluster, at: $0) }
            defer { for client in clients { client.close() } }
            try await body(cluster, clients)
        }
    }

    @Test(
        "Offsets are committed and read through any broker, also after the coordinator has changed")
    func offsets() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["a", "b", "c"], to: "t", at: 1)
            #expect(try await clients[0].committed(of: "t", for: "g") == nil)
            for (index, client) in clients.enumerated() {
                let result = try await client.commit(Int64(index) + 1, of: "t", for: "g")
                #expect(result.error == "")
            }
            for client in clients { #expect(try await client.committed(of: "t", for: "g") == 3) }

            let offsetsPartition = try cluster.offsetsPartition(of: "g")
            let old = try #require(try cluster.partition(offsetsPartition).leader)
            let new = old == 1 ? NodeID(2) : 1
            cluster.elect(new, isr: [1, 2, 3], of: offsetsPartition)
            for client in clients { #expect(try await client.committed(of: "t", for: "g") == 3) }
        }
    }

    @Test("A non-member cannot commit past the log end, or for an unknown topic")
    func invalidCommits() async throws {
        try await withClients(brokers: [1]) { cluster, clients in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            let beyond = try await clients[0].commit(2, of: "t", for: "g")
            #expect(beyond.error == "OFFSET_OUT_OF_RANGE")
            let unknown = try await clients[0].commit(1, of: "none", for: "g")
            #expect(unknown.error == "UNKNOWN_TOPIC_OR_PARTITION")
            #expect(try await clients[0].commit(1, of: "t", for: "g").error == "")
            await #expect(throws: Failure.self) {
                _ = try await clients[0].commit(
                    1, of: "t", for: String(repeating: "g", count: 32_768))
            }
        }
    }

    @Test("Members join through any broker, and a leaving member's partitions are reassigned")
    func members() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t", partitions: 4)
            let first = try clients[0].join(request("g", topics: ["t"]))
            try await cluster.eventually("the first has all") { first.assigned?.count == 4 }
            let second = try clients[1].join(request("g", topics: ["t"]))
            try await cluster.eventually("the first revokes half") { first.assigned?.count == 2 }
            #expect(second.assigned?.isEmpty ?? true)

            let member = try #require(first.member)
            var update = WireUpdateMemberRequest()
            update.group = "g"
            update.memberID = member.id
            update.memberEpoch = member.epoch
            update.hasOwned_p = true
            var owned = WireTopicPartitions()
            owned.topic = "t"
            owned.partitions = (first.assigned ?? []).map(\.partition)
            update.owned = [owned]
            let _: WireUpdateMemberResponse = try await clients[2].call("UpdateMember", update)
            try await cluster.eventually("the second gets it") { second.assigned?.count == 2 }

            second.cancel()
            try await cluster.eventually("the first has all again") { first.assigned?.count == 4 }
            #expect(first.error == nil && !first.hasEnded)
            first.cancel()
            try await cluster.eventually("the group is empty") {
                var describe = WireDescribeGroupRequest()
                describe.group = "g"
                let group: WireDescribeGroupResponse = try await clients[2].call(
                    "DescribeGroup", describe)
                return group.members.isEmpty
            }
        }
    }

    @Test("A member keeps its assignment when it rejoins at the next coordinator")
    func assignmentSurvivesCoordinatorFailover() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t", partitions: 2)
            let stream = try clients[0].join(request("g", topics: ["t"]))
            try await cluster.eventually("it has all") { stream.assigned?.count == 2 }
            let member = try #require(stream.member)

            let offsetsPartition = try cluster.offsetsPartition(of: "g")
            let old = try #require(try cluster.partition(offsetsPartition).leader)
            cluster.elect(old == 1 ? 2 : 1, isr: [1, 2, 3], of: offsetsPartition)
            try await cluster.eventually("its stream has ended") { stream.hasEnded }
            #expect(stream.error?.code == .notCoordinator)

            var back = request("g", topics: ["t"])
            back.memberID = member.id
            back.memberEpoch = member.epoch
            var owned = WireTopicPartitions()
            owned.topic = "t"
            owned.partitions = [0, 1]
            back.owned = [owned]
            let next = try clients[0].join(back)
            try await cluster.eventually("it still has all") { next.assigned?.count == 2 }
            #expect(next.member?.id == member.id)
            #expect(
                try await clients[1].commit(0, of: "t", for: "g", as: next.member).error == "")
        }
    }

    @Test(
        "Without controllers, a coordinator serves only as long as the replicas confirm its leadership"
    )
    func withoutControllers() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["a", "b"], to: "t", at: 1)
            let stream = try clients[0].join(request("g", topics: ["t"]))
            try await cluster.eventually("it has the partition") { stream.assigned?.count == 1 }
            let offsetsPartition = try cluster.offsetsPartition(of: "g")
            let leader = try #require(try cluster.partition(offsetsPartition).leader)
            cluster.setStatus(
                BrokerSessionStatus(
                    isFenced: false, timeSinceHeartbeat: .seconds(9), sessionTimeout: .seconds(3)),
                of: leader)
            for offset in 1...2 as ClosedRange<Int64> {
                let result = try await clients[1].commit(
                    offset, of: "t", for: "g", as: stream.member)
                #expect(result.error == "")
                #expect(try await clients[2].committed(of: "t", for: "g") == offset)
                // More than one read returns when the coordinator reloads.
                for _ in 0..<300 where offset == 1 {
                    _ = try await clients[1].commit(
                        offset, of: "t", for: "g", as: stream.member,
                        metadata: String(repeating: "x", count: 4_000))
                }
            }
            #expect(!stream.hasEnded)

            for other in [NodeID(1), 2, 3] where other != leader {
                try await cluster.block(other, leader)
            }
            try await cluster.eventually("its stream has ended") { stream.hasEnded }
            #expect(stream.error?.code == .notCoordinator)
            for other in [NodeID(1), 2, 3] where other != leader {
                try await cluster.block(other, leader, false)
            }
            cluster.setStatus(nil, of: leader)
            try await cluster.eventually("the group is coordinated again") {
                try await clients[0].committed(of: "t", for: "g") == 2
            }
        }
    }

    @Test("A coordinator below min ISR rejects commits, and recovers with the ISR")
    func belowMinISR() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["a", "b"], to: "t", at: 1)
            _ = try await clients[0].commit(1, of: "t", for: "g")
            let offsetsPartition = try cluster.offsetsPartition(of: "g")
            let leader = try #require(try cluster.partition(offsetsPartition).leader)
            let others = [NodeID(1), 2, 3].filter { $0 != leader }
            // Followers that cannot reach the leader do not rejoin the ISR.
            for other in others { try await cluster.block(other, leader) }
            cluster.elect(leader, isr: [leader], of: offsetsPartition)
            let client = clients[Int(leader.rawValue) - 1]
            try await cluster.eventually("commits are refused") {
                do {
                    _ = try await client.commit(2, of: "t", for: "g")
                    return false
                } catch let error as Failure {
                    return error.code == .coordinatorNotAvailable
                }
            }
            for other in others { try await cluster.block(other, leader, false) }
            try await cluster.eventually("commits are accepted again") {
                try await client.commit(2, of: "t", for: "g").error == ""
            }
            #expect(try await client.committed(of: "t", for: "g") == 2)
        }
    }

    @Test("A recreated topic does not inherit the committed offsets of the old one")
    func deletedTopic() async throws {
        try await withClients(brokers: [1]) { cluster, clients in
            let old = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            _ = try await clients[0].commit(1, of: "t", for: "g")
            cluster.commit([.removeTopic(old)])
            _ = try cluster.createTopic("t", replicas: [1])
            try await cluster.eventually("nothing is committed") {
                try await clients[0].committed(of: "t", for: "g") == nil
            }
        }
    }

    @Test("A member's stream delivers records from every leader, and reports a gap")
    func records() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t", partitions: 3)
            for partition in 0..<3 {
                // Partition p is led by broker p + 1.
                _ = try await cluster.produce(
                    ["\(partition)a", "\(partition)b"], to: "t", partition: Int32(partition),
                    at: NodeID(Int32(partition) + 1))
            }
            _ = try await clients[0].commit(1, of: "t", for: "g")
            let replica = try #require(
                try cluster.manager(1).replica(topic: "t", partition: 0))
            _ = try await withCheckedThrowingContinuation { continuation in
                replica.eventLoop.execute {
                    replica.retention.deleteRecords(before: 2, timeout: .seconds(30)) {
                        continuation.resume(with: $0)
                    }
                }
            }
            _ = try await cluster.produce(["0c"], to: "t", at: 1)

            var join = request("g", topics: ["t"])
            join.records = WireRecordDelivery()
            let stream = try clients[1].join(join)
            try await cluster.eventually("all existing records") {
                Set(stream.records.flatMap(\.records).map(\.value.text))
                    == ["0c", "1a", "1b", "2a", "2b"]
            }
            let gap = try #require(stream.records.first { $0.hasGapStart })
            #expect(gap.partition == 0 && gap.gapStart == 1 && gap.gapEnd == 2)
            _ = try await cluster.produce(["1c"], to: "t", partition: 1, at: 2)
            try await cluster.eventually("later records arrive") {
                stream.records.last?.records.last?.value.text == "1c"
            }
            stream.cancel()
        }
    }

    @Test("G9: a member that starts at the latest offset learns it, and its group resumes there")
    func memberStartsAtTheLatestOffset() async throws {
        try await withClients(brokers: [1]) { cluster, clients in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old", "older"], to: "t", at: 1)
            var join = request("g", topics: ["t"])
            join.records.reset = .latest
            let first = try clients[0].join(join)
            try await cluster.eventually("the start offset") { first.records.count == 1 }
            #expect(first.records[0].nextOffset == 2 && first.records[0].records.isEmpty)
            #expect(!first.records[0].hasGapStart)
            let member = try #require(first.member)
            _ = try await clients[0].commit(2, of: "t", for: "g", as: member)
            first.cancel()
            _ = try await cluster.produce(["new"], to: "t", at: 1)
            let second = try clients[0].join(join)
            try await cluster.eventually("the records written meanwhile arrive") {
                second.records.flatMap(\.records).map(\.value.text) == ["new"]
            }
            second.cancel()
        }
    }

    @Test(
        "A member with a rack reads from its broker's replica, and misses nothing when that falls behind"
    )
    func rackAwareMemberReadsFromAFollower() async throws {
        try await withClients { cluster, clients in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            // Broker 2 coordinates the group, so that the network partition below affects only the records.
            let group = try #require(
                (0..<100).map { "g\($0)" }.first { coordinatingPartition(of: $0, count: 2) == 1 })
            var join = request(group, topics: ["t"])
            join.rack = "r2"
            join.records = WireRecordDelivery()
            var stream = try clients[1].join(join)
            func values() -> [String] { stream.records.flatMap(\.records).map(\.value.text) }
            func waiting(at broker: NodeID) async throws -> Int {
                let replica = try #require(
                    try cluster.manager(broker).replica(topic: "t", partition: 0))
                return try await replica.eventLoop.submit {
                    replica.readers.tokens.count { !$0.isCancelled }
                }.get()
            }
            try await cluster.eventually("it waits at the follower") {
                // Without recent contact with its follower, the leader serves the member itself, and only a new member
                // asks for a replica again immediately.
                if try await waiting(at: 1) > 0 {
                    stream.cancel()
                    try await cluster.eventually("it has left") { try await waiting(at: 1) == 0 }
                    stream = try clients[1].join(join)
                }
                return try await waiting(at: 2) == 1 && values() == ["a"]
            }
            #expect(try await waiting(at: 1) == 0)
            _ = try await cluster.produce(["b"], to: "t", at: 1)
            try await cluster.eventually("later records arrive") { values() == ["a", "b"] }

            try await cluster.block(2, 1)
            _ = try await cluster.produce(["c"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("it is redirected") { try await waiting(at: 2) == 0 }
            try await cluster.block(2, 1, false)
            _ = try await cluster.produce(["d"], to: "t", at: 1)
            try await cluster.eventually("everything, once") { values() == ["a", "b", "c", "d"] }
            stream.cancel()
        }
    }

    @Test(
        "The next coordinator loads thousands of groups")
    func manyGroups() async throws {
        try await withClients(brokers: [1]) { cluster, clients in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            let client = clients[0]
            try await withThrowingTaskGroup { group in
                for number in 0..<2_000 {
                    group.addTask { _ = try await client.commit(1, of: "t", for: "g\(number)") }
                }
                try await group.waitForAll()
            }
            for partition in 0..<Int32(2) {
                let id = TopicPartition(
                    topic: try #require(cluster.topicID(InternalTopics.consumerOffsets)),
                    partition: partition)
                cluster.elect(1, isr: [1], of: id)
            }
            let list: WireListGroupsResponse = try await client.call(
                "ListGroups", WireListGroupsRequest())
            #expect(list.groups.count == 2_000 && list.missingPartitions.isEmpty)
            #expect(try await client.committed(of: "t", for: "g1999") == 1)
        }
    }

    @Test("Corrupt and unknown records do not keep a coordinator from loading")
    func corruptRecords() {
        let good = GroupRecord.offset(
            group: "g",
            CommittedOffset(
                partition: TopicPartition(topic: .random(), partition: 3), topicName: "t",
                offset: 7, committedAt: 9))
        var decisions = [[good.encoded()]]
        let batch = CoordinatorBatch.encode(first: &decisions, timestamp: 1)
        #expect(decisions.isEmpty)
        var batches = batch
        var builder = RecordBatchBuilder()
        for key in [[0, 1, 0], [0, 99], nil] as [[UInt8]?] {
            builder.append(key: key, value: [1] as [UInt8], timestamp: 1)
        }
        batches.writeImmutableBuffer(builder.finish())
        batches.writeImmutableBuffer(batch)
        var read: [GroupRecord] = []
        let corruption = CoordinatorBatch.decode(batches) { stored throws(Failure) in
            if let record = try GroupRecord(stored) { read.append(record) }
        }
        #expect(read == [good, good])
        // The record of type 99 is unknown, not corrupt.
        #expect(corruption.count == 2)
    }
}
