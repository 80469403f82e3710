import Essentials
import Foundation
import Metadata
import Testing

@testable import Replicas

/// Replicas that are added to and removed from a broker while the partition is in use.
@Suite("Reassigned replicas")
struct ReplicaReassignmentTests {
    private func hasLog(_ broker: NodeID, _ cluster: ReplicaCluster) -> Bool {
        FileManager.default.fileExists(atPath: "\(cluster.directory)/\(broker)/t-0")
    }

    /// Reassigns the partition from brokers 1 and 2 to 2 and 3.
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

    @Test("L26: a new replica copies the log, and the old replica's log is deleted")
    func aReplicaIsReassignedAwayAndBack() async throws {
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

            // The replica starts from scratch, whatever it reported earlier.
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

    @Test("A broker that was down when its replica was removed deletes the log at startup")
    func aLogIsDeletedAtTheNextStart() async throws {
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

    /// The controllers were restored from a backup; the replica may since have been re-added, and be the last one.
    @Test("A broker whose metadata may be stale does not delete the log of a former replica")
    func aLogIsKeptIfTheMetadataMayBeStale() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            cluster.elect(2, isr: [2], of: id)
            await cluster.stop(1)
            try await move(id, cluster)
            try await cluster.start(1, mayMetadataBeOlder: true)
            try await cluster.eventually("1 has quarantined its log") {
                try cluster.manager(1).disks.strayCount == 1
            }
            // Removals from now on are newer than the restored metadata.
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

    /// The restored metadata does not know that the replica was removed and its log deleted.
    ///
    /// With an empty log this broker could lead, and the others would truncate theirs.
    @Test("A missing log that restored metadata relies on is reported as lost")
    func aMissingLogCountsAsLostIfTheMetadataMayBeStale() async throws {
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

    @Test("A log with a later epoch than the metadata is quarantined, not deleted")
    func aNewerLogIsKept() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t", replicas: [1, 2])
            let id = TopicPartition(topic: topic, partition: 0)
            // Broker 1 has led in a later epoch than the one in which the metadata says its replica was removed.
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
            try await cluster.eventually("1 has quarantined its log") {
                try cluster.manager(1).disks.strayCount == 1
            }
        }
    }
}
