import Essentials
import Metadata
import NIOCore
import RPC
import Replication
import Storage
import Testing

@testable import Replicas

@Suite("Replicas change their roles")
struct ReplicaRoleTests {
    @Test("A flush in progress when the leader epoch changes is still reported to the leader")
    func aFlushAcrossEpochsIsReported() async throws {
        // No replica may leave the ISR meanwhile.
        try await ReplicaCluster.run(maxReplicaLag: .seconds(300)) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(2).replica(topic: "t", partition: 0))
            // Simulate a slow flush on broker 2.
            try await replica.eventLoop.submit { replica.stallFlushes() }.get()
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("2 has the record, but not durably") {
                let status = try await cluster.status("t", at: 2)
                return status.end == 2 && status.durable == 1
            }
            cluster.elect(1, isr: [1, 2, 3], of: id)
            let epoch = try cluster.partition(id).leaderEpoch
            try await cluster.eventually("2 follows in the new epoch") {
                try await replica.eventLoop.submit { replica.follower?.leaderEpoch == epoch }.get()
            }
            #expect(try await cluster.consume("t", at: 1) == ["first"])
            try await replica.eventLoop.submit { try replica.resumeFlushes() }.get()
            try await cluster.eventually("it is committed, though nothing more is written") {
                try await cluster.consume("t", at: 1) == ["first", "second"]
            }
        }
    }

    @Test func cancelledReadersAreRemoved() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["x"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            try await replica.eventLoop.submit {
                for _ in 0..<1_000 { replica.whenReadable(beyond: 1) {}.cancel() }
                #expect(replica.readers.tokens.count < WaitingReaders.minLimit)
            }.get()
        }
    }
}

extension Replica {
    /// Simulates a flush that takes until `resumeFlushes`, and that no other overlaps.
    func stallFlushes() { flushState.pipeline.started(isLarge: true, now: shard.now) }

    func resumeFlushes() throws {
        let log = try #require(log)
        let ticket = log.prepareFlush()
        try log.flush()
        flusher.completed(ticket, .success(()))
    }
}
