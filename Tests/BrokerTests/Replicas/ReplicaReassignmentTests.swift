import Essentials
import Foundation
import Metadata
import Testing

@testable import Replicas

/// Replicas that come to a broker, and go, while the partition is in use.
@Suite("Reassigned replicas")
struct ReplicaReassignmentTests {
    private func hasLog(_ broker: NodeID, _ cluster: ReplicaCluster) -> Bool {
        FileManager.default.fileExists(atPath: "\(cluster.directory)/\(broker)/t-0")
    }

    /// The partition goes from brokers 1 and 2 to 2 and 3.
    private func move(_ id: TopicPartition, _ cluster: ReplicaCluster) async throws {
        cluster.commit([
            .partitionChange(
                PartitionChange(
                    id: id, replicas: [1, 2, 3], targetReplicas: [2, 3], addingReplicas: [3]))
        ])
        try await cluster.eventually("3 is in sync") {
            try cluster.partition(id).isr.contains(3)
        }
        cluster.commit([
            .partitionChange(
                PartitionChange(
                    id: id, replicas: [2, 3], isr: [2, 3], leader: .broker(2), targetReplicas: [],
                    addingReplicas: []))
        ])
    }

    @Test("L26: a new replica copies the log, and that of the old one is deleted")
    func aReplicaMovesAndComesBack() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            for number in 0..<10 { _ = try await cluster.produce(["\(number)"], to: "t", at: 1) }
            #expect(!hasLog(3, cluster))
            try await move(id, cluster)
            _ = try await cluster.produce(["10"], to: "t", at: 2)
            #expect(try await cluster.consume("t", at: 2) == (0...10).map { "\($0)" })
            #expect(try cluster.segments("t", at: 2) == cluster.segments("t", at: 3))
            try await cluster.eventually("1 has deleted its log") { !hasLog(1, cluster) }
            #expect(try cluster.manager(1).disks.strayCount == 0)

            // It begins anew, whatever it once told.
            cluster.commit([
                .partitionChange(
                    PartitionChange(
                        id: id, replicas: [2, 3, 1], targetReplicas: [1, 2], addingReplicas: [1]))
            ])
            try await cluster.eventually("1 is in sync") {
                try cluster.partition(id).isr.contains(1)
            }
            #expect(try cluster.segments("t", at: 2) == cluster.segments("t", at: 1))
        }
    }

    @Test("A broker that was down when its replica was taken away deletes the log when it starts")
    func aLogGoesAtTheNextStart() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            cluster.elect(2, isr: [2], of: id)
            await cluster.stop(1)
            try await move(id, cluster)
            #expect(hasLog(1, cluster))
            try await cluster.start(1)
            try await cluster.eventually("1 has deleted its log") { !hasLog(1, cluster) }
            #expect(try cluster.manager(1).disks.strayCount == 0)
        }
    }

    /// The controllers were restored from a backup: since then the replica may have come back, and be the last.
    @Test("A broker that can't tell how old the metadata are deletes no log of a former replica")
    func aLogIsKeptFromMetadataThatMayBeOlder() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            cluster.elect(2, isr: [2], of: id)
            await cluster.stop(1)
            try await move(id, cluster)
            try await cluster.start(1, mayMetadataBeOlder: true)
            try await cluster.eventually("1 has set its log aside") {
                try cluster.manager(1).disks.strayCount == 1
            }
            // What the metadata take away from now on is newer than they were.
            cluster.commit([
                .partitionChange(
                    PartitionChange(
                        id: id, replicas: [2, 3, 1], targetReplicas: [2, 3], addingReplicas: []))
            ])
            try await cluster.eventually("1 is in sync, with the log that it had") {
                try cluster.partition(id).isr.contains(1)
                    && cluster.manager(1).disks.strayCount == 0
            }
            cluster.commit([
                .partitionChange(
                    PartitionChange(
                        id: id, replicas: [2, 3], isr: [2, 3], leader: .broker(2),
                        targetReplicas: []))
            ])
            try await cluster.eventually("1 has deleted its log") { !hasLog(1, cluster) }
            #expect(try cluster.manager(1).disks.strayCount == 0)
        }
    }

    /// It was deleted when the replica was taken away, which these metadata know nothing of: with an empty log this
    /// broker could lead, and the others would cut theirs off.
    @Test("A log that older metadata count on, and that is nowhere, is reported as lost")
    func aMissingLogIsLostForMetadataThatMayBeOlder() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            await cluster.stop(2)
            try FileManager.default.removeItem(atPath: "\(cluster.directory)/2")
            try await cluster.start(2, mayMetadataBeOlder: true)
            try await cluster.eventually("it is reported") {
                cluster.lostReplicas(of: 2).contains(id)
            }
        }
    }

    @Test("A log that knows of more than the metadata is set aside, and not deleted")
    func aNewerLogIsKept() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            // Broker 1 has led in a later epoch than the one in which its replica is said to have gone.
            cluster.commit([
                .partitionChange(PartitionChange(id: id, leader: .broker(1), leaderEpoch: 9))
            ])
            try await cluster.awaitLeader(1, of: id)
            _ = try await cluster.produce(["newest"], to: "t", at: 1)
            await cluster.stop(1)
            cluster.loseMetadata()
            cluster.commit([.topic(id: topic, name: "t")])
            cluster.commit([
                .partition(id, PartitionState(replicas: [1, 2], isr: [1, 2], leader: 1)),
                .partitionChange(
                    PartitionChange(id: id, replicas: [2], isr: [2], leader: .broker(2))),
            ])
            try await cluster.start(1)
            try await cluster.eventually("1 has set its log aside") {
                try cluster.manager(1).disks.strayCount == 1
            }
        }
    }
}
