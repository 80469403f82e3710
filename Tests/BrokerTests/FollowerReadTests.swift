import Essentials
import Metadata
import NIOCore
import Storage
import Synchronization
import Testing

@testable import Replicas

/// Fetching from followers (KIP-392); broker 1 is the leader.
extension PendingFetchTests {
    private func withFollower(
        _ body: (ReplicaCluster, Replica, TopicPartition) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let follower = try #require(try cluster.manager(2).replica(topic: "t", partition: 0))
            try await cluster.eventually("the follower knows that it is committed") {
                try await cluster.status("t", at: 2).highWatermark == 1
            }
            try await body(cluster, follower, id)
        }
    }

    @Test func followerServesOptInFetchesAndWakesThemOnCommit() async throws {
        try await withFollower { cluster, follower, _ in
            let (_, refused) = try await start(follower, from: 0)
            #expect(refused.errorCode == .notLeaderOrFollower)
            let (_, first) = try await start(follower, from: 0, fromReplica: true)
            #expect(try #require(first.outcome).get().end == 1)
            let (_, next) = try await start(follower, from: 1, fromReplica: true)
            #expect(next.outcome == nil)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            try await cluster.eventually("the fetch completes") { next.count == 1 }
            let outcome = try #require(next.outcome).get()
            #expect(outcome.end == 2 && outcome.highWatermark == 2)
            #expect(try await readers(follower) == 0)
        }
    }

    @Test("P13: a follower serves only records below its high watermark")
    func followersServeBelowTheirHighWatermark() async throws {
        try await withFollower { cluster, follower, _ in
            // The high watermark stalls, because broker 3 cannot fetch.
            try await cluster.block(3, 1)
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("the follower has the record") {
                try await cluster.status("t", at: 2).end == 2
            }
            let (_, all) = try await start(follower, from: 0, fromReplica: true)
            #expect(try #require(all.outcome).get().end == 1)
            let (_, next) = try await start(follower, from: 1, fromReplica: true)
            #expect(next.outcome == nil)
            try await cluster.block(3, 1, false)
            try await cluster.eventually("it is committed") { next.count == 1 }
            #expect(try #require(next.outcome).get().end == 2)
        }
    }

    @Test("L25, P21: a read with a minimum offset waits for it, and fails at its deadline")
    func aReadWithAMinimumOffsetNeverGetsOlderRecords() async throws {
        try await withFollower { cluster, follower, _ in
            let (_, late) = try await start(
                follower, from: 0, fromReplica: true, minHighWatermark: 2)
            #expect(late.outcome == nil)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            try await cluster.eventually("the fetch completes") { late.count == 1 }
            #expect(try #require(late.outcome).get().end == 2)

            try await cluster.block(2, 1)
            _ = try await cluster.produce(["third"], to: "t", at: 1, acks: .leader)
            // Longer than a follower without a leader lets other fetches wait.
            let begin = ContinuousClock.now
            let (_, never) = try await start(
                follower, from: 0, maxWait: .seconds(3), fromReplica: true, minHighWatermark: 3)
            try await cluster.eventually("the fetch times out") { never.count == 1 }
            #expect(ContinuousClock.now - begin >= .seconds(3))
            #expect(never.errorCode == .requestTimedOut)
            #expect(never.outcome?.failure?.message.contains("t-0 on broker 2 is 2,") == true)

            let (_, healed) = try await start(
                follower, from: 0, fromReplica: true, minHighWatermark: 3)
            try await cluster.block(2, 1, false)
            try await cluster.eventually("the fetch completes") { healed.count == 1 }
            #expect(try #require(healed.outcome).get().end == 3)
        }
    }

    @Test func leadersAlsoWaitForAMinimumHighWatermark() async throws {
        try await withFollower { cluster, _, _ in
            let leader = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let (_, soon) = try await start(leader, from: 0, maxWait: .zero, minHighWatermark: 2)
            #expect(soon.errorCode == .requestTimedOut)
            let (_, response) = try await start(leader, from: 0, minHighWatermark: 2)
            #expect(response.outcome == nil)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            try await cluster.eventually("the fetch completes") { response.count == 1 }
            #expect(try #require(response.outcome).get().end == 2)
        }
    }

    @Test("L24: a partitioned follower serves what it has, and fails fetches that would wait")
    func partitionedFollowerFailsWaitingFetches() async throws {
        try await withFollower { cluster, follower, _ in
            let (_, waiting) = try await start(follower, from: 1, fromReplica: true)
            #expect(waiting.outcome == nil)
            try await cluster.block(2, 1)
            try await cluster.eventually("the fetch fails") { waiting.count == 1 }
            #expect(waiting.errorCode == .offsetNotAvailable)
            let (_, old) = try await start(follower, from: 0, fromReplica: true)
            #expect(try #require(old.outcome).get().end == 1)
            let (_, empty) = try await start(
                follower, from: 1, maxWait: .zero, fromReplica: true)
            #expect(empty.errorCode == .offsetNotAvailable)
            // A consumer that has read the newest records from another replica.
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            let (_, ahead) = try await start(follower, from: 2, fromReplica: true)
            try await cluster.eventually("the fetch fails") { ahead.count == 1 }
            #expect(ahead.errorCode == .offsetNotAvailable)
        }
    }

    @Test func outOfSyncFollowerFailsWaitingFetches() async throws {
        try await withFollower { cluster, follower, id in
            let (_, waiting) = try await start(follower, from: 1, fromReplica: true)
            // Keeps the follower from rejoining the ISR immediately.
            try await cluster.block(2, 1)
            cluster.commit([.partitionChange(PartitionChange(id: id, isr: [1, 3]))])
            try await cluster.eventually("the fetch fails") { waiting.count == 1 }
            #expect(waiting.errorCode == .offsetNotAvailable)
        }
    }

    @Test func electedFollowerFailsWaitingFetchesAndServesNewOnes() async throws {
        try await withFollower { cluster, follower, id in
            let (_, waiting) = try await start(follower, from: 1, fromReplica: true)
            cluster.elect(2, isr: [1, 2, 3], of: id)
            try await cluster.eventually("the fetch fails") { waiting.count == 1 }
            #expect(waiting.errorCode == .notLeaderOrFollower)
            _ = try await cluster.produce(["second"], to: "t", at: 2)
            let (_, next) = try await start(follower, from: 1, fromReplica: true)
            #expect(try #require(next.outcome).get().end == 2)
        }
    }

    @Test("P20: a follower rejects a fetch whose last fetched epoch it does not have")
    func aPossiblyDivergentFollowerRejectsFetches() async throws {
        try await withFollower { cluster, follower, id in
            let epoch = try cluster.partition(id).leaderEpoch.rawValue
            for (lastRead, isPresent) in [(epoch, true), (epoch + 1, false)] {
                let (_, response) = try await start(
                    follower, from: 1, maxWait: .zero, lastFetchedEpoch: lastRead, fromReplica: true
                )
                if isPresent {
                    #expect(try #require(response.outcome).get().highWatermark == 1)
                } else {
                    #expect(response.errorCode == .offsetNotAvailable)
                }
            }
        }
    }

    @Test func fetchDuringTruncationFails() async throws {
        try await withFollower { cluster, follower, id in
            let epoch = try cluster.partition(id).leaderEpoch.rawValue
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            // Broker 3 misses the last record, and is elected anyway.
            await cluster.stop(3)
            cluster.commit([.partitionChange(PartitionChange(id: id, isr: [1, 2]))])
            _ = try await cluster.produce(["lost"], to: "t", at: 1)
            try await cluster.eventually("2 has that") {
                try await cluster.status("t", at: 2).highWatermark == 3
            }
            try await cluster.start(3)
            cluster.elect(3, isr: [3], of: id)
            _ = try await cluster.produce(["other"], to: "t", at: 3, acks: .leader)
            let (_, response) = try await start(
                follower, from: 3, maxWait: .seconds(20), lastFetchedEpoch: epoch, fromReplica: true
            )
            try await cluster.eventually("it is refused") { response.count == 1 }
            #expect(response.outcome?.failure != nil)
            // The high watermark alone is not enough: it is also 3 before the truncation.
            let newEpoch = try cluster.partition(id).leaderEpoch
            try await cluster.eventually("2 has what 3 has") {
                try await follower.eventLoop.submit {
                    follower.log?.latestEpoch == newEpoch && follower.highWatermark == 3
                }.get()
            }
            let (_, again) = try await start(
                follower, from: 3, lastFetchedEpoch: epoch, fromReplica: true)
            try await cluster.eventually("it is refused again") { again.count == 1 }
            #expect(again.errorCode == .offsetNotAvailable)
        }
    }
}
