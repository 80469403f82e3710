import Essentials
import Logging
import Metadata
import NIOCore
import NIOPosix
import RPC
import Replication
import Synchronization
import Testing

@testable import RPCServer
@testable import Replicas

/// The responses that followers receive over a connection, and their timing.
@Suite struct ReplicaFetchServiceTests {
    /// A scripted follower: broker 2, which is registered but not running.
    private struct Follower {
        let cluster: ReplicaCluster
        let client: RPCClient
        let id: TopicPartition
        let leaderEpoch: LeaderEpoch

        func update(
            _ position: Offset, highWatermark: Offset = 0, of partition: TopicPartition? = nil,
            durable: Offset? = nil, fetchID: UInt64 = 0, credit: Int = 0
        ) -> FollowerUpdate {
            FollowerUpdate(
                id: partition ?? id,
                position: PartitionFollower.Position(
                    leaderEpoch: leaderEpoch, offset: position,
                    lastFetchedEpoch: position == 0 ? .none : leaderEpoch,
                    durableEnd: durable ?? position, logStartOffset: 0,
                    highWatermark: highWatermark), fetchID: fetchID, credit: credit)
        }

        func message(
            _ updates: [FollowerUpdate], clusterID: String = "test",
            brokerEpoch: BrokerEpoch = 2000, streamID: Int = 0
        ) -> ByteBuffer {
            ReplicaFetchCoding.encode(
                ReplicaFetchRequest(
                    clusterID: clusterID, follower: 2, brokerEpoch: brokerEpoch, maxBytes: 1 << 20,
                    updates: updates, streamID: streamID))
        }

        /// Opens a stream.
        func follow(_ updates: FollowerUpdate...) -> Stream { follow(updates) }

        func follow(
            _ updates: [FollowerUpdate], clusterID: String = "test",
            brokerEpoch: BrokerEpoch = 2000, streamID: Int = 0
        ) -> Stream {
            let received = Stream.Received()
            let stream = client.serverStream(
                ReplicaFetchHandler.followPath,
                [
                    message(
                        updates, clusterID: clusterID, brokerEpoch: brokerEpoch, streamID: streamID)
                ],
                isBidirectional: true,
                onMessage: { message in
                    do throws(Failure) {
                        let responses = try ReplicaFetchCoding.decodeResponses(message).partitions
                        received.responses.withLock { $0 += responses }
                    } catch {
                        Issue.record(error)
                    }
                },
                onEnd: { error in
                    received.error.withLock { $0 = error?.code }
                    received.hasEnded.withLock { $0 = true }
                })
            return Stream(follower: self, stream: stream, received: received)
        }
    }

    /// A follower's stream, and everything received on it.
    private struct Stream {
        final class Received: Sendable {
            let responses = Mutex<[FollowerResponse]>([])
            let hasEnded = Mutex(false)
            let error = Mutex<ErrorCode?>(nil)
        }

        let follower: Follower
        let stream: ClientStream
        let received: Received

        func send(_ updates: FollowerUpdate...) { stream.send([follower.message(updates)]) }

        var responses: [FollowerResponse] { received.responses.withLock { $0 } }
        var hasEnded: Bool { received.hasEnded.withLock { $0 } }
        var error: ErrorCode? { received.error.withLock { $0 } }

        /// The error codes of single partitions.
        var partitionErrors: [ErrorCode] {
            responses.compactMap { response -> ErrorCode? in
                if case .failed(let code) = response.content { code } else { nil }
            }
        }

        /// The fetches whose responses had records.
        var records: [UInt64] {
            responses.filter { $0.content.byteCount > 0 }.map(\.fetchID)
        }
    }

    private func withFollower(
        _ body: (ReplicaCluster, Follower) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1], maxReplicaLag: .seconds(300)) { cluster in
            cluster.commit([
                .registerBroker(
                    BrokerRegistration(
                        id: 2, incarnation: .random(), epoch: 2000, host: "127.0.0.1", port: 1,
                        fenced: false))
            ])
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1, 2]), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1, acks: .leader)
            let client = RPCClient(
                host: "127.0.0.1", port: try cluster.port(1),
                eventLoop: MultiThreadedEventLoopGroup.singleton.next(),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            defer { client.close() }
            let epoch = try cluster.partition(id).leaderEpoch
            try await body(
                cluster, Follower(cluster: cluster, client: client, id: id, leaderEpoch: epoch))
        }
    }

    /// Returns whether the follower has a pending fetch.
    private func isWaiting(_ cluster: ReplicaCluster) async throws -> Bool {
        let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
        return try await replica.eventLoop.submit {
            replica.leader?.follower(2)?.isFetchPending ?? false
        }.get()
    }

    @Test func laggingFollowerIsServedAtOnce() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(0, fetchID: 1))
            try await cluster.eventually("it gets the record") { stream.records == [1] }
            #expect(try await !isWaiting(cluster))
            stream.stream.cancel()
        }
    }

    @Test func aStreamWithAStaleBrokerEpochIsRejectedAndEndsNoOther() async throws {
        try await withFollower { cluster, follower in
            let position = follower.update(1, highWatermark: 1, fetchID: 1)
            let current = follower.follow(position)
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            let stale = follower.follow([position], brokerEpoch: 1)
            try await cluster.eventually("it is rejected") { !stale.partitionErrors.isEmpty }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("the other gets the record") { current.records == [1] }
            stale.stream.cancel()
            current.stream.cancel()
        }
    }

    @Test func replacedLeaderFailsPendingFetches() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            cluster.elect(2, isr: [1, 2], of: follower.id)
            try await cluster.eventually("it is refused") {
                stream.partitionErrors == [.notLeaderOrFollower]
            }
            stream.stream.cancel()
        }
    }

    @Test func eachFetchGetsOneResponseAndAPositionUpdateGetsNone() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(0, fetchID: 1))
            try await cluster.eventually("it gets the first record") { stream.records == [1] }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            // The follower reports the record, but does not fetch more yet.
            stream.send(follower.update(1, fetchID: 1))
            try await cluster.eventually("the record is committed") {
                try await cluster.status("t", at: 1).highWatermark == 1
            }
            #expect(stream.records == [1])
            stream.send(follower.update(1, fetchID: 2))
            try await cluster.eventually("it gets the second record") { stream.records == [1, 2] }
            stream.stream.cancel()
        }
    }

    @Test("P25: a fetch with credit gets records until the credit is exhausted, and commits none")
    func aFetchWithCreditStaysOpen() async throws {
        try await withFollower { cluster, follower in
            let credit = 3 * FollowerCursor.minCost
            let stream = follower.follow(follower.update(0, fetchID: 1, credit: credit))
            for count in 1...3 {
                try await cluster.eventually("it gets a record") { stream.records.count == count }
                _ = try await cluster.produce(["next"], to: "t", at: 1, acks: .leader)
            }
            #expect(try await !isWaiting(cluster))
            #expect(stream.responses.map(\.fetchOffset) == [0, 1, 2])
            #expect(stream.responses.map(\.keepsFetchOpen) == [true, true, false])
            #expect(try await cluster.status("t", at: 1).highWatermark == 0)
            stream.stream.cancel()
        }
    }

    @Test func aHighWatermarkUpdateIsSentOnceAndLeavesTheFetchPending() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(1, fetchID: 1))
            try await cluster.eventually("it receives the high watermark") {
                stream.responses.map(\.highWatermark) == [1]
            }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("it gets the second record") { stream.records == [1] }
            #expect(stream.responses.count == 2)
            stream.stream.cancel()
        }
    }

    @Test func aRemovedPartitionGetsNoMoreResponses() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            stream.send(FollowerUpdate(leaving: follower.id))
            try await cluster.eventually("it waits no longer") { try await !isWaiting(cluster) }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            stream.send(follower.update(2, highWatermark: 1, fetchID: 2))
            try await cluster.eventually("it receives the high watermark") {
                stream.responses.map(\.fetchID) == [2]
            }
            stream.stream.cancel()
        }
    }

    @Test("P11: a follower whose progress was reset is asked to report its position again")
    func resetProgressIsRequestedAgain() async throws {
        try await withFollower { cluster, follower in
            let stream = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            // The controller has removed the follower, so its reported position no longer counts.
            cluster.commit([.partitionChange(PartitionChange(id: follower.id, isr: [1]))])
            try await cluster.eventually("a fetch is requested") {
                stream.responses.map(\.fetchID) == [1]
            }
            stream.send(follower.update(1, highWatermark: 1, fetchID: 2))
            try await cluster.eventually("it is in sync again") {
                try cluster.partition(follower.id).isr == [1, 2]
            }
            stream.stream.cancel()
        }
    }

    @Test func aNewerStreamEndsTheOlderOne() async throws {
        try await withFollower { cluster, follower in
            let old = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            let new = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("the old one ends") { old.hasEnded }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("the new stream gets a response") { new.records == [1] }
            #expect(old.records.isEmpty)
            new.stream.cancel()
        }
    }

    @Test func aStreamEndsOnlyThoseThatMayHaveItsPartitions() async throws {
        try await withFollower { cluster, follower in
            let first = follower.follow(
                [follower.update(1, highWatermark: 1, fetchID: 1)], streamID: 1)
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            let second = follower.follow([], streamID: 2)
            let third = follower.follow([], streamID: 2)
            try await cluster.eventually("the same id replaces a stream") { second.hasEnded }
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            try await cluster.eventually("the parallel one is served") { first.records == [1] }
            let only = follower.follow([])
            try await cluster.eventually("id 0 replaces all") { first.hasEnded && third.hasEnded }
            let parallel = follower.follow([], streamID: 1)
            try await cluster.eventually("any id replaces id 0") { only.hasEnded }
            let restarted = follower.follow([], brokerEpoch: 2001, streamID: 2)
            try await cluster.eventually("a new incarnation replaces all") { parallel.hasEnded }
            restarted.stream.cancel()
        }
    }

    /// Otherwise each replaced stream would leak its partitions for as long as a disk hangs.
    @Test func aClosedStreamDoesNotWaitForTheDisk() async throws {
        try await withFollower { cluster, follower in
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let (loop, shard) = (replica.eventLoop, replica.shard)
            let stream = follower.follow(follower.update(1, highWatermark: 1, fetchID: 1))
            try await cluster.eventually("it waits") { try await isWaiting(cluster) }
            let read = try await loop.submit {
                let disk = try #require(replica.inService?.disk)
                let partition = try #require(replica.leader?.follower(2))
                let read = FollowerRead(follower: 2, position: 0, disk: disk, isThrottled: false)
                while shard.acquireReadSlot(read) {}
                shard.awaitSlot(of: read, for: partition)
                #expect(shard.awaitingRead.count == 1)
                return read
            }.get()
            stream.stream.cancel()
            try await cluster.eventually("it waits no longer") {
                try await loop.submit { shard.awaitingRead.isEmpty }.get()
            }
            try await loop.submit {
                for _ in 0..<FollowerRead.limit { shard.releaseReadSlot(read) }
            }.get()
        }
    }

    /// Returns the bytes that wait to be sent to the follower, on all event loops of the leader.
    private func unsentBytes(
        _ cluster: ReplicaCluster, _ ids: [TopicPartition]
    ) async throws -> Int {
        var bytes: [ObjectIdentifier: Int] = [:]
        for id in ids {
            let replica = try #require(try cluster.manager(1).replica(id))
            bytes[ObjectIdentifier(replica.shard)] = try await replica.eventLoop.submit {
                replica.leader?.follower(2)?.feed.unsentBytes ?? 0
            }.get()
        }
        return bytes.values.reduce(0, +)
    }

    @Test("A follower that reads nothing costs bounded memory, whatever it fetches")
    func slowFollowersCostBoundedMemory() async throws {
        try await withFollower { cluster, follower in
            let topic = TopicID.random()
            let ids = (0..<30).map { TopicPartition(topic: topic, partition: Int32($0)) }
            let state = PartitionState(replicas: [1, 2], isr: [1, 2], leader: 1)
            cluster.commit([.topic(id: topic, name: "many")] + ids.map { .partition($0, state) })
            let size = 400_000
            let value = String(repeating: "x", count: size)
            for id in ids {
                _ = try await cluster.produce(
                    [value], to: "many", partition: id.partition, at: 1, acks: .leader)
            }
            let stream = follower.follow(
                ids.map { follower.update(0, of: $0, fetchID: UInt64($0.partition) + 1) })
            try await cluster.eventually("the leader waits for the follower") {
                try await unsentBytes(cluster, ids) > 512 << 10
            }
            // The follower allows a megabyte; each of the two loops may have gone beyond its half by one batch.
            #expect(try await unsentBytes(cluster, ids) <= (1 << 20) + 2 * (size + 1_000))
            #expect(stream.records.count < ids.count)
            try await cluster.eventually("everything arrives once the follower reads") {
                stream.stream.consume(1 << 20)
                return stream.records.count == ids.count
            }
            stream.stream.cancel()
        }
    }

    /// Bulk writes to other partitions do not delay a single record.
    @Test func smallResponsesAreSentBeforeLargeOnes() async throws {
        try await withFollower { cluster, follower in
            let topic = TopicID.random()
            let ids = [0, 1].map { TopicPartition(topic: topic, partition: $0) }
            let state = PartitionState(replicas: [1, 2], isr: [1, 2], leader: 1)
            cluster.commit([.topic(id: topic, name: "bulk")] + ids.map { .partition($0, state) })
            let value = String(repeating: "x", count: 100_000)
            for id in ids {
                _ = try await cluster.produce(
                    [value], to: "bulk", partition: id.partition, at: 1, acks: .leader)
            }
            // Each event loop has an order of its own.
            let little = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let id = try #require(
                try ids.first { id in
                    let large = try cluster.manager(1).replica(
                        topic: "bulk", partition: id.partition)
                    return large?.eventLoop === little.eventLoop
                })
            let stream = follower.follow(
                follower.update(0, of: id, fetchID: 1), follower.update(0, fetchID: 2))
            try await cluster.eventually("both get a response") { stream.records.count == 2 }
            _ = try await cluster.produce(
                [value], to: "bulk", partition: id.partition, at: 1, acks: .leader)
            _ = try await cluster.produce(["second"], to: "t", at: 1, acks: .leader)
            stream.send(follower.update(1, of: id, fetchID: 3), follower.update(1, fetchID: 4))
            try await cluster.eventually("both get a response") { stream.records.count == 4 }
            #expect(stream.records.suffix(2) == [4, 3])
            stream.stream.cancel()
        }
    }

    @Test func fetchesOfOtherClustersAndUnknownPartitionsAreRejected() async throws {
        try await withFollower { cluster, follower in
            let other = follower.follow([follower.update(0, fetchID: 1)], clusterID: "other")
            try await cluster.eventually("it is refused") { other.hasEnded }
            #expect(other.error == .inconsistentClusterID)
            let id = TopicPartition(topic: .random(), partition: 0)
            let unknown = follower.follow(follower.update(0, of: id, fetchID: 1))
            try await cluster.eventually("it is refused") {
                unknown.partitionErrors == [.unknownTopicOrPartition]
            }
            unknown.stream.cancel()
        }
    }
}
