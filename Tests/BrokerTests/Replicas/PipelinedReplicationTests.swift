import Essentials
import NIOCore
import Replication
import Storage
import Testing

@testable import Replicas

/// P25: replication does not wait for syncs, but the high watermark does.
@Suite struct PipelinedReplicationTests {
    /// Stalls the flushes of broker 2, and writes records that reach it one at a time; the first is committed.
    private func writeWhileStalled(
        _ values: [String], in cluster: ReplicaCluster
    ) async throws -> Replica {
        _ = try await cluster.produce(["first"], to: "t", at: 1)
        let replica = try #require(try cluster.manager(2).replica(topic: "t", partition: 0))
        try await replica.eventLoop.submit { replica.stallFlushes() }.get()
        for value in values {
            let offset = try await cluster.produce([value], to: "t", at: 1, acks: .leader)
                .baseOffset
            try await cluster.eventually("2 has the record") {
                try await cluster.status("t", at: 2).end == offset + 1
            }
        }
        return replica
    }

    @Test func recordsReachAFollowerDuringItsSyncAndCommitAfterIt() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(300)) { cluster in
            _ = try cluster.createTopic("t")
            let replica = try await writeWhileStalled(["a", "b", "c"], in: cluster)
            #expect(try await cluster.consume("t", at: 1) == ["first"])
            try await replica.eventLoop.submit { try replica.resumeFlushes() }.get()
            try await cluster.eventually("they are committed") {
                try await cluster.consume("t", at: 1) == ["first", "a", "b", "c"]
            }
        }
    }

    @Test func aNewLeaderReplacesRecordsThatWereSentOnCredit() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(300)) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["zero"], to: "t", at: 1)
            try await cluster.block(3, 1)
            let replica = try #require(try cluster.manager(2).replica(id))
            try await replica.eventLoop.submit { replica.stallFlushes() }.get()
            for value in ["a", "b"] {
                _ = try await cluster.produce([value], to: "t", at: 1, acks: .leader)
            }
            try await cluster.eventually("2 has both") {
                try await cluster.status("t", at: 2).end == 3
            }
            cluster.elect(3, isr: [1, 2, 3], of: id)
            try await cluster.awaitLeader(3, of: id)
            _ = try await cluster.produce(["c"], to: "t", at: 3, acks: .leader)
            try await cluster.eventually("2 has replaced them") {
                try await cluster.status("t", at: 2).end == 2
            }
            try await replica.eventLoop.submit { try replica.resumeFlushes() }.get()
            _ = try await cluster.produce(["d"], to: "t", at: 3)
            #expect(try await cluster.consume("t", at: 3) == ["zero", "c", "d"])
            #expect(try cluster.segments("t", at: 2) == cluster.segments("t", at: 3))
        }
    }

    @Test func aFlushOverlapsASlowOne() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            try await replica.eventLoop.submit {
                // The last flush took a second, and the running one never completes.
                let now = replica.shard.now
                replica.flushState.pipeline.started(isLarge: false, now: now - .seconds(1))
                replica.flushState.pipeline.completed(now: now)
                replica.flushState.pipeline.started(isLarge: false, now: now)
            }.get()
            #expect(try await cluster.produce(["second"], to: "t", at: 1).baseOffset == 1)
        }
    }
}
