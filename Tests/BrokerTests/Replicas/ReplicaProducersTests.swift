import DataProtos
import Essentials
import Metadata
import NIOCore
import RPC
import Records
import Replication
import Storage
import Testing

@testable import BrokerServices
@testable import RPCServer
@testable import Replicas

@Suite("Idempotent producers at replicas")
struct ReplicaProducersTests {
    private func batch(
        _ id: Int64 = 7, _ epoch: Int16 = 0, sequence: Int32, _ values: [String],
        transactional: Bool = false
    ) -> ByteBuffer {
        var builder = RecordBatchBuilder(isTransactional: transactional)
        builder.producerID = id
        builder.producerEpoch = epoch
        builder.baseSequence = sequence
        for value in values {
            builder.append(key: nil, value: ByteBuffer(string: value), timestamp: 1_700_000_000_000)
        }
        return builder.finish()
    }

    private func rejection(_ body: () async throws -> ProduceOutcome) async -> ErrorCode? {
        do {
            _ = try await body()
            return nil
        } catch {
            return (error as? Failure)?.code
        }
    }

    /// E1, E2, T1, T3.
    @Test func duplicatesGetTheirOriginalOffsetFromEveryLeader() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            for (sequence, values) in [(0, ["a", "b"]), (2, ["c"]), (3, ["d"])]
                as [(Int32, [String])]
            {
                let outcome = try await cluster.produce(
                    batch(sequence: sequence, values), to: "t", at: 1)
                #expect(outcome.baseOffset == Offset(Int64(sequence) + 1))
                #expect(outcome.count == values.count)
            }
            func check(at leader: NodeID) async throws {
                let again = try await cluster.produce(
                    batch(sequence: 0, ["a", "b"]), to: "t", at: leader)
                #expect(again == ProduceOutcome(baseOffset: 1, count: 2))
                let gap = await rejection {
                    try await cluster.produce(batch(sequence: 9, ["z"]), to: "t", at: leader)
                }
                #expect(gap == .outOfOrderSequenceNumber)
                // A new leader learns of the last commit only from its followers.
                try await cluster.eventually("all is committed") {
                    try await cluster.status("t", at: leader).highWatermark >= 5
                }
                let values = try await cluster.consume("t", at: leader)
                #expect(values == ["before", "a", "b", "c", "d"])
            }
            try await check(at: 1)
            cluster.elect(2, isr: [1, 2, 3], of: id)
            try await check(at: 2)
            // The producer state is loaded from disk.
            await cluster.stop(3)
            try await cluster.start(3)
            cluster.elect(3, isr: [1, 2, 3], of: id)
            try await check(at: 3)
            let next = try await cluster.produce(
                batch(7, 1, sequence: 0, ["e"]), to: "t", at: 3)
            #expect(next.baseOffset == 5)
            let stale = await rejection {
                try await cluster.produce(batch(sequence: 4, ["z"]), to: "t", at: 3)
            }
            #expect(stale == .invalidProducerEpoch)
        }
    }

    /// T2.
    @Test func anUnknownProducerIsRejectedOnlyByAPartitionThatNeverHadARecord() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            let early = await rejection {
                try await cluster.produce(batch(sequence: 1, ["b"]), to: "t", at: 1)
            }
            #expect(early == .unknownProducerID)
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            _ = try await cluster.produce(batch(sequence: 1, ["b"]), to: "t", at: 1)
            _ = try await cluster.produce(batch(sequence: 2, ["c"]), to: "t", at: 1)
            #expect(try await cluster.consume("t", at: 1) == ["a", "b", "c"])
        }
    }

    /// T2.
    @Test func theSecondBatchOfAnUnknownProducerWaitsForARejectedFirstOne() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1, 2]), partition: 0)
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(2).replica(id))
            let (first, second) = (batch(sequence: 5, ["a"]), batch(sequence: 6, ["b"]))
            let refused = replica.eventLoop.makePromise(of: ProduceOutcome.self)
            replica.eventLoop.execute {
                replica.produce(
                    first, from: ObjectIdentifier(cluster), acks: .all, timeout: .seconds(9)
                ) {
                    refused.completeWith($0.mapError { $0 })
                }
            }
            #expect(
                await rejection { try await refused.futureResult.get() } == .notLeaderOrFollower)
            cluster.elect(2, isr: [1, 2], of: id)
            #expect(
                await rejection { try await cluster.produce(second, to: "t", at: 2) }
                    == .notEnoughReplicas)
            _ = try await cluster.produce(first, to: "t", at: 2)
            _ = try await cluster.produce(second, to: "t", at: 2)
            #expect(try await cluster.consume("t", at: 2) == ["before", "a", "b"])
        }
    }

    @Test func aDuplicateIsAcknowledgedOnlyOnceItIsCommitted() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(300)) { cluster in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            try await cluster.block(2, 1)
            try await cluster.block(3, 1)
            let first = await rejection {
                try await cluster.produce(
                    batch(sequence: 0, ["a"]), to: "t", at: 1, timeout: .milliseconds(50))
            }
            #expect(first == .requestTimedOut)
            let second = await rejection {
                try await cluster.produce(
                    batch(sequence: 0, ["a"]), to: "t", at: 1, timeout: .milliseconds(50))
            }
            #expect(second == .requestTimedOut)
            // The duplicate waits at a lower offset than a later write.
            async let later = cluster.produce(batch(sequence: 1, ["b"]), to: "t", at: 1)
            try await cluster.eventually("that is appended") {
                try await cluster.status("t", at: 1).end == 3
            }
            async let repeated = cluster.produce(batch(sequence: 0, ["a"]), to: "t", at: 1)
            try await cluster.block(2, 1, false)
            try await cluster.block(3, 1, false)
            #expect(try await repeated.baseOffset == 1)
            #expect(try await later.baseOffset == 2)
            #expect(try await cluster.consume("t", at: 1) == ["before", "a", "b"])
        }
    }

    @Test func aChangedExpirationAppliesToOpenLogs() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(batch(sequence: 0, ["a"]), to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let change = ConfigChange(
                resource: .clusterDefault, name: "producer.id.expiration.ms", value: "1000")
            cluster.commit([.config(change)])
            try await cluster.eventually("the producer has expired") {
                try await replica.eventLoop.submit {
                    replica.producers.expire(now: replica.shard.now)
                    return replica.log?.producerStates.producers.isEmpty == true
                }.get()
            }
        }
    }

    @Test func onlyContinuouslyIdleProducersExpire() {
        let start = MonotonicTime.zero + .seconds(1_000_000)
        var expiry = ProducerExpiry(expiration: .seconds(800), end: 50, now: start)
        #expect(expiry.nextCheck == start + .seconds(100))
        // Producers that were in the log when it was opened may have been idle for long.
        #expect(expiry.advance(now: start + .seconds(100), end: 60) == 50)
        #expect(expiry.advance(now: start + .seconds(200), end: 70) == 50)
        #expect(expiry.advance(now: start + .seconds(899), end: 80) == 50)
        #expect(expiry.advance(now: start + .seconds(900), end: 80) == 60)
        #expect(expiry.advance(now: start + .seconds(1_698), end: 90) == 70)
        // The limit never exceeds the log end offset.
        #expect(expiry.advance(now: start + .seconds(1_900), end: 75) == 75)
    }

    /// No coordinator would end it, so the last stable offset would never advance.
    @Test func noTransactionBeginsWithoutACoordinator() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            let code = await rejection {
                try await cluster.produce(
                    batch(sequence: 0, ["a"], transactional: true), to: "t", at: 1)
            }
            #expect(code == .invalidTransactionState)
            #expect(try await cluster.status("t", at: 1).end == 0)
            _ = try await cluster.produce(batch(sequence: 0, ["a"]), to: "t", at: 1)
        }
    }

    /// T10.
    @Test func readCommittedSeesOnlyCommittedTransactions() async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1, 2])
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            func write(_ id: Int64, _ sequence: Int32, _ value: String) async throws {
                let batch = batch(id, sequence: sequence, [value], transactional: true)
                let headers = try RecordBatches.validateForAppend(batch, maxBatchBytes: 1 << 20)
                try await replica.eventLoop.submit {
                    let log = try #require(replica.log)
                    _ = try log.appendAsLeader(
                        batch, headers: headers,
                        leaderEpoch: try #require(replica.leader?.leaderEpoch))
                    let (end, now) = (log.logEndOffset, replica.shard.now)
                    replica.withLeader { $0.appended(to: end, now: now) }
                    replica.leader?.wakeFollowers()
                    replica.flusher.schedule()
                }.get()
                try await committed()
            }
            func committed() async throws {
                try await cluster.eventually("all is committed") {
                    let status = try await cluster.status("t", at: 1)
                    return status.highWatermark == status.end
                }
            }
            func end(_ id: Int64, _ outcome: TransactionMarker.Outcome) async throws {
                try await replica.eventLoop.submit {
                    let log = try #require(replica.log)
                    _ = try log.appendMarker(
                        TransactionMarker(outcome, coordinatorEpoch: 0), producerID: id,
                        producerEpoch: 1, timestamp: 1,
                        leaderEpoch: try #require(replica.leader?.leaderEpoch))
                    let (end, now) = (log.logEndOffset, replica.shard.now)
                    replica.withLeader { $0.appended(to: end, now: now) }
                    replica.leader?.wakeFollowers()
                    replica.flusher.schedule()
                }.get()
                try await committed()
            }
            func read(
                _ isolation: ReadIsolation, at other: Replica? = nil
            ) async throws -> (FetchOutcome, [String]) {
                let replica = other ?? replica
                let outcome = try await withCheckedThrowingContinuation {
                    (continuation: CheckedContinuation<FetchOutcome, any Error>) in
                    replica.eventLoop.execute {
                        ReplicaRead(
                            of: replica, from: 0, maxBytes: 1 << 20, currentLeaderEpoch: nil,
                            isolation: isolation, byFollower: true, owner: ObjectIdentifier(cluster)
                        ) { continuation.resume(with: $0) }.start()
                    }
                }
                let (records, next) = try ReadableRecords.page(
                    in: outcome.batches, from: 0, leavingOut: outcome.abortedRecords)
                #expect(next == outcome.end)
                return (outcome, records.map(\.value.text))
            }
            func latest(_ isolation: ReadIsolation) async throws -> Offset? {
                try await withCheckedThrowingContinuation {
                    (continuation: CheckedContinuation<OffsetOutcome, any Error>) in
                    replica.eventLoop.execute {
                        ReplicaOffsets(
                            of: replica, .latest, currentLeaderEpoch: nil, isolation: isolation
                        ) { continuation.resume(with: $0) }.start()
                    }
                }.offset
            }
            try await write(1, 0, "a1")
            try await write(2, 0, "b1")
            try await write(1, 1, "a2")
            #expect(try await read(.uncommitted).1 == ["before", "a1", "b1", "a2"])
            #expect(try await read(.committed).1 == ["before"])
            #expect(try await read(.committed).0.lastStableOffset == 1)
            #expect(try await latest(.committed) == 1)
            #expect(try await latest(.uncommitted) == 4)
            try await end(1, .commit)
            #expect(try await read(.committed).1 == ["before", "a1"])
            try await end(2, .abort)
            _ = try await cluster.produce(["after"], to: "t", at: 1)
            let (outcome, values) = try await read(.committed)
            #expect(values == ["before", "a1", "a2", "after"])
            #expect(outcome.lastStableOffset == 7)
            #expect(outcome.aborted.map(\.producerID) == [2])
            #expect(try await read(.uncommitted).0.aborted.isEmpty)
            #expect(try await latest(.committed) == 7)

            let follower = try #require(try cluster.manager(2).replica(topic: "t", partition: 0))
            try await cluster.eventually("the follower shows the same") {
                let (copy, copied) = try await read(.committed, at: follower)
                return copied == values && copy.aborted == outcome.aborted
                    && copy.lastStableOffset == 7
            }

            // The result survives a round trip through the wire format.
            let encoded = outcome.buffers.reduce(into: ByteBuffer()) {
                $0.writeImmutableBuffer($1)
            }
            let response = try PayloadEncoding.protobuf.decode(
                WireFetchResponse.self, from: encoded)
            #expect(response.lastStableOffset == 7)
            #expect(response.abortedTransactions.map(\.firstOffset) == [2])
            #expect(response.abortedTransactions.map(\.lastOffset) == [5])
            #expect(response.recordBatches.count == outcome.batches.readableBytes)
        }
    }
}
