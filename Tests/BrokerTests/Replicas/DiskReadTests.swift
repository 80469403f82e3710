import Configuration
import Essentials
import NIOCore
import NIOPosix
import Network
import RPC
import Records
import Replication
import Storage
import Synchronization
import TestSupport
import Testing

@testable import BrokerServices
@testable import Replicas

/// Reads that wait for the disk without blocking the event loop.
@Suite struct DiskReadTests {
    private final class Box<Value: Sendable>: Sendable {
        private let state = Mutex<[Value]>([])
        func take(_ value: Value) { state.withLock { $0.append(value) } }
        var values: [Value] { state.withLock { $0 } }
    }

    private let connection = ObjectIdentifier(DiskReadTests.self)

    /// Too large to be kept in memory.
    private static let large = String(repeating: "x", count: 1_200_000)

    private func withBroker(
        _ body: (ReplicaCluster, FaultyDisk, Replica) async throws -> Void
    ) async throws {
        let disk = FaultyDisk.withColdLogs()
        try await ReplicaCluster.run(
            brokers: [1], fileSystem: disk, configure: { $0.node.maxMessageBytes = 4 << 20 }
        ) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            for number in 0..<4 {
                _ = try await cluster.produce(["\(number)" + Self.large], to: "t", at: 1)
            }
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let result: Result<Void, any Error>
            do {
                try await body(cluster, disk, replica)
                result = .success(())
            } catch {
                result = .failure(error)
            }
            disk.release()
            try result.get()
        }
    }

    private func fetch(
        _ replica: Replica, from offset: Int64 = 0
    ) -> (fetch: PendingFetch, results: Box<Result<FetchOutcome, Failure>>) {
        let request = FetchRecordsRequest(
            partition: PartitionName(topic: "t", partition: 0), offset: Offset(offset),
            maxWait: .zero)
        let results = Box<Result<FetchOutcome, Failure>>()
        let fetch = PendingFetch(request, from: replica, maxBytes: 1 << 20, owner: connection) {
            results.take($0)
        }
        replica.eventLoop.execute { fetch.start() }
        return (fetch, results)
    }

    private func settle(_ replica: Replica) async throws {
        try await replica.eventLoop.submit {}.get()
    }

    @Test func aLoopDoesNotWaitForTheDisk() async throws {
        try await withBroker { cluster, disk, replica in
            disk.holdReads()
            let (_, results) = fetch(replica, from: 1)
            try await cluster.eventually("the disk is read") { disk.heldCount == 1 }
            _ = try await cluster.produce(["meanwhile"], to: "t", at: 1)
            let (_, tail) = fetch(replica, from: 4)
            try await cluster.eventually("the tail is read") { tail.values.count == 1 }
            #expect(results.values.isEmpty)
            disk.release()
            try await cluster.eventually("the fetch completes") { results.values.count == 1 }
            let outcome = try #require(results.values.first).get()
            #expect(outcome.end == 2)
            let headers = try RecordBatches.validateForAppend(
                outcome.batches, maxBatchBytes: 4 << 20)
            #expect(headers.map(\.baseOffset) == [1])
        }
    }

    /// Reads the first batch, and records how the read ends.
    private final class Reader: LogReader, @unchecked Sendable {
        // Sendable: used on the replica's event loop only.

        let replica: Replica
        let events = Box<String>()
        var suspendedRead: SuspendedRead<ReadBatches>?

        init(_ replica: Replica) { self.replica = replica }

        func start() {
            guard let log = replica.log else { return }
            read(log, at: 0) { () throws(LogError) in
                try log.readCached(from: 0, below: 1, maxBytes: 2 << 20)
            }
        }

        func readCompleted(_ value: ReadBatches?, in log: Log) { events.take("completed") }
        func readFailed(_ failure: Failure) { events.take("failed") }

        func restartRead() {
            events.take("restarted")
            start()
        }
    }

    @Test func aSuspendedReadRestartsInANewEpochUnlessItIsCancelled() async throws {
        try await withBroker { cluster, disk, replica in
            disk.holdReads()
            let (cancelled, reader) = (Reader(replica), Reader(replica))
            replica.eventLoop.execute {
                cancelled.start()
                reader.start()
            }
            try await cluster.eventually("both wait for the disk") { disk.heldCount == 2 }
            try await replica.eventLoop.submit {
                cancelled.suspendedRead?.cancel()
                var assignment = try #require(replica.assignment)
                assignment.leaderEpoch = assignment.leaderEpoch.next
                replica.handle(.assigned(assignment, replica.settings))
            }.get()
            disk.release()
            try await cluster.eventually("the read ends") { reader.events.values.count == 2 }
            #expect(reader.events.values == ["restarted", "completed"])
            #expect(cancelled.events.values.isEmpty)
        }
    }

    @Test func aCancelledFetchReadsNothingAndHoldsNoMemory() async throws {
        try await withBroker { cluster, disk, replica in
            let memory = replica.environment.memory
            disk.holdReads()
            // One more than the number of concurrent reads.
            let fetches = (0..<5).map { _ in fetch(replica) }
            try await cluster.eventually("the disk is read") { disk.heldCount == 4 }
            #expect(memory.usage(of: .responses).bytes > 0)
            for (fetch, _) in fetches {
                try await replica.eventLoop.submit { fetch.cancel() }.get()
            }
            #expect(memory.usage(of: .responses).bytes == 0)
            let reads = disk.diskReadCount
            disk.release()
            let (_, last) = fetch(replica)
            try await cluster.eventually("another fetch completes") { last.values.count == 1 }
            try await settle(replica)
            #expect(fetches.allSatisfy { $0.results.values.isEmpty })
            // The four running reads find that the batch is larger than estimated; the fifth reads nothing.
            #expect(disk.diskReadCount <= reads + 4 + 2)
        }
    }

    @Test func aFetchFailsIfTheLeaderChangesDuringTheRead() async throws {
        let disk = FaultyDisk.withColdLogs()
        try await ReplicaCluster.run(
            fileSystem: disk, configure: { $0.node.maxMessageBytes = 4 << 20 }
        ) { cluster in
            defer { disk.release() }
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            for _ in 0..<2 { _ = try await cluster.produce([Self.large], to: "t", at: 1) }
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            disk.holdReads()
            let (_, results) = fetch(replica)
            try await cluster.eventually("the disk is read") { disk.heldCount == 1 }
            cluster.elect(2, isr: [1, 2, 3], of: id)
            try await cluster.eventually("it is no longer the leader") {
                try await replica.eventLoop.submit { replica.leader == nil }.get()
            }
            disk.release()
            try await cluster.eventually("the fetch completes") { results.values.count == 1 }
            guard case .failure(let error)? = results.values.first else {
                Issue.record("it was not refused")
                return
            }
            #expect(error.code == .notLeaderOrFollower)
        }
    }

    @Test func aFollowerFarBehindCatchesUpFromTheDisk() async throws {
        let disk = FaultyDisk.withColdLogs()
        try await ReplicaCluster.run(
            brokers: [1], maxReplicaLag: .seconds(300), fileSystem: disk,
            configure: { $0.node.maxMessageBytes = 4 << 20 }
        ) { cluster in
            // Several partitions per event loop, so that they compete for read slots.
            for topic in 0..<6 {
                _ = try cluster.createTopic("t\(topic)", replicas: [1, 2])
                for number in 0..<3 {
                    _ = try await cluster.produce(
                        ["\(topic) \(number)" + Self.large], to: "t\(topic)", at: 1, acks: .leader)
                }
            }
            try await cluster.start(2)
            for topic in 0..<6 {
                try await cluster.eventually("t\(topic) is replicated") {
                    try await cluster.status("t\(topic)", at: 1).highWatermark == 3
                }
                #expect(
                    try cluster.segments("t\(topic)", at: 1)
                        == cluster.segments("t\(topic)", at: 2))
            }
        }
    }

    @Test func aSearchByTimeDoesNotWaitForTheDiskEither() async throws {
        try await withBroker { cluster, disk, replica in
            disk.holdReads()
            let found = Box<Result<OffsetOutcome, Failure>>()
            let search = ReplicaOffsets(
                of: replica, .timestamp(1_600_000_000_000), currentLeaderEpoch: nil
            ) { found.take($0) }
            let cancelledSearch = ReplicaOffsets(
                of: replica, .timestamp(0), currentLeaderEpoch: nil
            ) {
                found.take($0)
            }
            try await replica.eventLoop.submit {
                search.start()
                cancelledSearch.start()
                cancelledSearch.cancel()
            }.get()
            try await settle(replica)
            #expect(found.values.isEmpty)
            disk.release()
            try await cluster.eventually("it is found") { !found.values.isEmpty }
            #expect(try found.values.map { try $0.get().offset } == [0])
        }
    }

    @Test func partitionsAreServedRoundRobin() async throws {
        let disk = FaultyDisk.withColdLogs()
        try await ReplicaCluster.run(
            brokers: [1], fileSystem: disk, configure: { $0.node.maxMessageBytes = 4 << 20 }
        ) { cluster in
            defer { disk.release() }
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce([Self.large], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let reads = DiskReads(threads: 1)
            let order = Box<String>()
            final class Partition {}
            let partitions = [Partition(), Partition()]
            disk.holdReads()
            func read(_ name: String, of partition: Partition) async throws {
                let partition = ObjectIdentifier(partition)
                try await replica.eventLoop.submit {
                    let log = try #require(replica.log)
                    guard
                        case .needsDisk(let cold) = try log.readCached(
                            from: 0, below: 1, maxBytes: 2 << 20)
                    else {
                        Issue.record("it is in memory")
                        return
                    }
                    _ = reads.perform(cold, of: partition, on: replica.eventLoop) { _ in
                        order.take(name)
                    }
                }.get()
            }
            for number in 0..<3 { try await read("a\(number)", of: partitions[0]) }
            for number in 0..<2 { try await read("b\(number)", of: partitions[1]) }
            disk.release()
            try await cluster.eventually("all are read") { order.values.count == 5 }
            // The first read may have started before the others were queued.
            #expect(
                order.values == ["a0", "a1", "b0", "a2", "b1"]
                    || order.values == ["a0", "b0", "a1", "b1", "a2"])
            await reads.stop()
        }
    }
}
