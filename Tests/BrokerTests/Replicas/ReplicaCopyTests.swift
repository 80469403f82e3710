import Essentials
import Metadata
import NIOCore
import Replication
import Testing

@testable import Replicas

/// Replicas that are being added copy a few at a time and throttled, and delay no writes.
@Suite struct ReplicaCopyTests {
    private static let fromLeaders = "follower.replication.throttled.rate"
    private static let fromHere = "leader.replication.throttled.rate"

    private func set(_ name: String, _ bytes: Int?, in cluster: ReplicaCluster) {
        cluster.commit([
            .config(
                ConfigChange(
                    resource: .clusterDefault, name: name, value: bytes.map { "\($0)" }))
        ])
    }

    /// Creates a topic on brokers 1 and 2, and fills each partition.
    private func begin(
        _ cluster: ReplicaCluster, partitions: Int = 1, batches: Int, of bytes: Int
    ) async throws -> [TopicPartition] {
        let topic = try cluster.createTopic("t", replicas: [1, 2])
        if partitions > 1 {
            cluster.commit(
                (1..<partitions).map { number in
                    .partition(
                        TopicPartition(topic: topic, partition: Int32(number)),
                        PartitionState(replicas: [1, 2], isr: [1, 2], leader: 1))
                })
        }
        let value = String(repeating: "x", count: bytes)
        for partition in 0..<partitions {
            for _ in 0..<batches {
                _ = try await cluster.produce([value], to: "t", partition: Int32(partition), at: 1)
            }
        }
        return (0..<partitions).map { TopicPartition(topic: topic, partition: Int32($0)) }
    }

    private func add(_ ids: some Sequence<TopicPartition>, in cluster: ReplicaCluster) {
        cluster.commit(
            ids.map { id in
                .partitionChange(
                    PartitionChange(
                        id: id, replicas: [1, 2, 3], targetReplicas: [1, 2, 3], addingReplicas: [3]
                    ))
            })
    }

    private func isInSync(_ id: TopicPartition, _ cluster: ReplicaCluster) throws -> Bool {
        try cluster.partition(id).isr.contains(3)
    }

    @Test(
        "P22: a throttled copy delays no writes, to its own partition or to others on its stream",
        arguments: [fromLeaders, fromHere])
    func inSyncReplicasAreServedAtOnce(setting: String) async throws {
        try await ReplicaCluster.run { cluster in
            set(setting, 1_000, in: cluster)
            let ids = try await begin(cluster, batches: 10, of: 100_000)
            _ = try cluster.createTopic("u", replicas: [1, 3])
            add(ids, in: cluster)
            try await cluster.eventually("3 has begun") {
                try await cluster.status("t", at: 3).end > 0
            }
            // Copying the log at this rate would take 15 minutes.
            for number in 0..<50 {
                _ = try await cluster.produce(["\(number)"], to: "u", at: 1)
                _ = try await cluster.produce(["\(number)"], to: "t", at: 1)
            }
            #expect(try await cluster.status("t", at: 3).end < 10)
            #expect(try !isInSync(ids[0], cluster))

            // Removing the throttle also releases a copy that is already waiting.
            set(setting, nil, in: cluster)
            try await cluster.eventually("3 is in sync") { try isInSync(ids[0], cluster) }
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 3))
        }
    }

    @Test("P22: an existing replica that restarts catches up unthrottled")
    func aRestartedReplicaIsNotThrottled() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            set(Self.fromLeaders, 1_000, in: cluster)
            set(Self.fromHere, 1_000, in: cluster)
            let ids = try await begin(cluster, batches: 1, of: 10)
            await cluster.stop(2)
            cluster.commit([.partitionChange(PartitionChange(id: ids[0], isr: [1]))])
            let value = String(repeating: "x", count: 100_000)
            for _ in 0..<20 { _ = try await cluster.produce([value], to: "t", at: 1) }
            // Start it only now, or it would be in sync before there is a backlog.
            add(ids, in: cluster)
            try await cluster.start(2)
            try await cluster.eventually("2 is in sync") {
                try cluster.partition(ids[0]).isr.contains(2)
            }
            #expect(try !isInSync(ids[0], cluster))
        }
    }

    @Test("L28: copying never exceeds the throttle", arguments: [fromLeaders, fromHere])
    func throttleIsEnforced(setting: String) async throws {
        try await ReplicaCluster.run { cluster in
            let rate = 1_000_000
            set(setting, rate, in: cluster)
            let ids = try await begin(cluster, partitions: 3, batches: 10, of: 100_000)
            let start = ContinuousClock.now
            add(ids, in: cluster)
            try await cluster.eventually("3 is in sync") {
                try ids.allSatisfy { try isInSync($0, cluster) }
            }
            let copied = try cluster.manager(3).environment.throttles.follower.totals.copied
            #expect(copied >= 3_000_000)
            // The last responses and the saved-up burst are not throttled. A busy machine only takes longer.
            let paid = 3_000_000 - 3 * 200_000 - rate / 5
            let time = ContinuousClock.now - start
            #expect(time > .milliseconds(Int64(paid) * 1_000 / Int64(rate)))
        }
    }

    @Test func stuckCopiesDoNotBlockOthers() async throws {
        try await ReplicaCluster.run { cluster in
            let ids = try await begin(cluster, partitions: 16, batches: 1, of: 1_000)
            let stuck = ids.prefix(6)
            cluster.pauseMetadata(3)
            add(ids.dropFirst(6), in: cluster)
            try await cluster.eventually("1 knows of it") {
                let replica = try cluster.manager(1).replica(topic: "t", partition: 15)
                return try await replica?.eventLoop.submit {
                    replica?.assignment?.addingReplicas == [3]
                }.get() ?? false
            }
            // Their leader rejects these fetches, because it does not know that 3 is a replica.
            cluster.pauseMetadata(1)
            add(stuck, in: cluster)
            cluster.resumeMetadata(3)
            try await cluster.eventually("the others are in sync") {
                try ids.dropFirst(6).allSatisfy { try isInSync($0, cluster) }
            }
            for id in stuck { #expect(try !isInSync(id, cluster)) }
            cluster.resumeMetadata(1)
            try await cluster.eventually("all are in sync") {
                try ids.allSatisfy { try isInSync($0, cluster) }
            }
        }
    }
}
