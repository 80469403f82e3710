import Configuration
import Essentials
import Metadata
import NIOCore
import Records
import Replication
import Storage
import Synchronization
import Testing

@testable import Replicas

@Suite("Compaction overtakes a replica or a checkpoint")
struct ReplicaPurgeTests {
    private let quick: @Sendable (inout ReplicaManager.Options) -> Void = { options in
        options.cleaner.backoff = .milliseconds(20)
        options.node.fileDeleteDelay = .milliseconds(20)
    }

    private func createTopic(in cluster: ReplicaCluster, replicas: [NodeID]) throws
        -> TopicPartition
    {
        let id = TopicPartition(
            topic: try cluster.createTopic("t", replicas: replicas), partition: 0)
        let configs = [
            ("cleanup.policy", "compact"), ("delete.retention.ms", "1"),
            ("min.cleanable.dirty.ratio", "0"), ("segment.bytes", "1024"),
        ]
        cluster.commit(
            configs.map { .config(ConfigChange(resource: .topic("t"), name: $0, value: $1)) })
        return id
    }

    private func onReplica<Value: Sendable>(
        at broker: NodeID, of cluster: ReplicaCluster,
        _ body: @escaping @Sendable (Replica, Log) throws -> Value
    ) async throws -> Value {
        let notOpen = Failure(.leaderNotAvailable, "not open")
        guard let replica = try cluster.manager(broker).replica(topic: "t", partition: 0) else {
            throw notOpen
        }
        return try await replica.eventLoop.submit {
            guard let log = replica.log else { throw notOpen }
            return try body(replica, log)
        }.get()
    }

    /// Appends at broker 1 without a transaction coordinator, and waits for the commit.
    private func append(_ batch: ByteBuffer, to cluster: ReplicaCluster) async throws {
        let end = try await onReplica(at: 1, of: cluster) { replica, log in
            let end = try log.appendAsLeader(
                batch, headers: RecordBatches.headers(of: batch),
                leaderEpoch: try #require(replica.leader?.leaderEpoch)
            ).upperBound
            let now = replica.shard.now
            replica.withLeader { $0.appended(to: end, now: now) }
            replica.leader?.wakeFollowers()
            replica.flusher.schedule()
            return end
        }
        try await cluster.eventually("it is committed") {
            try await cluster.status("t", at: 1).highWatermark >= end
        }
    }

    /// - Parameter epoch: the epoch of producer 7, for a transactional record.
    private func record(_ key: String, _ value: String?, epoch: Int16? = nil) -> ByteBuffer {
        var builder = RecordBatchBuilder(isTransactional: epoch != nil)
        if let epoch {
            (builder.producerID, builder.producerEpoch, builder.baseSequence) = (7, epoch, 0)
        }
        builder.append(
            key: ByteBuffer(string: key), value: value.map { ByteBuffer(string: $0) },
            timestamp: 1_700_000_000_000)
        return builder.finish()
    }

    private func marker(_ outcome: TransactionMarker.Outcome, epoch: Int16) -> ByteBuffer {
        TransactionMarker(outcome, coordinatorEpoch: 0)
            .batch(producerID: 7, producerEpoch: epoch, timestamp: 1_700_000_000_000)
    }

    @Test func aTransactionThatStaysOpenIsReportedAsAStuckLastStableOffset() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            func findings(after time: Duration) async throws -> [String] {
                let samples = try await onReplica(at: 1, of: cluster) { replica, _ in
                    replica.stallSamples(transactionTimeout: .seconds(60))
                }
                var detector = StallDetector()
                _ = detector.update(samples, now: .zero)
                return detector.update(samples, now: .zero + time)
            }
            try await append(record("order", "open", epoch: 0), to: cluster)
            let early = try await findings(after: .seconds(60))
            #expect(early.isEmpty)
            let late = try await findings(after: .seconds(70))
            #expect(late.count == 1)
            #expect(
                late.first?.hasPrefix("the last stable offset of t-0 has been stuck at offset 1")
                    == true)
            try await append(marker(.abort, epoch: 1), to: cluster)
            let ended = try await findings(after: .seconds(70))
            #expect(ended.isEmpty)
        }
    }

    /// The keys of all records in a log.
    private func keys(at broker: NodeID, of cluster: ReplicaCluster) async throws -> Set<String> {
        try await onReplica(at: broker, of: cluster) { _, log in
            var (keys, offset) = (Set<String>(), log.logStartOffset)
            while offset < log.logEndOffset {
                var reader = RecordReader(
                    try log.read(from: offset, below: .max, maxBytes: 1 << 20))
                while let record = try reader.next() {
                    keys.insert(record.key.map { String(buffer: $0) } ?? "")
                }
                offset = try #require(reader.nextOffset)
            }
            return keys
        }
    }

    /// P24.
    @Test(arguments: [true, false])
    func aReplicaThatMissedAPurgeRefetchesTheLog(isAborted: Bool) async throws {
        try await ReplicaCluster.run(configure: quick) { cluster in
            let id = try createTopic(in: cluster, replicas: [1, 2, 3])
            try await cluster.awaitLeader(1, of: id)
            try await append(record("kept", "1"), to: cluster)
            try await append(record("order", "1", epoch: isAborted ? 0 : nil), to: cluster)
            await cluster.stop(3)
            cluster.elect(1, isr: [1, 2], of: id)
            try await cluster.awaitLeader(1, of: id)
            try await append(
                isAborted ? marker(.abort, epoch: 1) : record("order", nil), to: cluster)
            var epoch: Int16 = 1
            try await cluster.eventually("offset 2 is purged without broker 3") {
                try await append(record("other", "1", epoch: epoch), to: cluster)
                epoch += 1
                try await append(marker(.commit, epoch: epoch), to: cluster)
                return try await onReplica(at: 1, of: cluster) { _, log in
                    try RecordBatchHeader(log.read(from: 2, below: .max, maxBytes: 1), at: 0)
                        .isPurged
                }
            }
            try await cluster.start(3)
            try await cluster.eventually("broker 3 is in sync") {
                try cluster.partition(id).isr.contains(3)
            }
            #expect(try await keys(at: 3, of: cluster) == ["kept", "other"])
            let isStable = try await onReplica(at: 3, of: cluster) { _, log in
                log.lastStableOffset(highWatermark: log.logEndOffset) == log.logEndOffset
            }
            #expect(isStable)
            #expect(try cluster.manager(3).environment.lostRecords.notes == [])
        }
    }

    /// P24: the record that superseded it is lost, so the old one counts again.
    @Test func aFollowerRefetchesCompactedRecordsAfterAnUncleanElection() async throws {
        try await ReplicaCluster.run(configure: quick) { cluster in
            let id = try createTopic(in: cluster, replicas: [1, 2, 3])
            try await cluster.awaitLeader(1, of: id)
            try await append(record("order", "1"), to: cluster)
            try await append(record("kept", "1"), to: cluster)
            await cluster.stop(3)
            cluster.elect(1, isr: [1, 2], of: id)
            try await cluster.awaitLeader(1, of: id)
            try await append(record("order", nil), to: cluster)
            try await cluster.eventually("broker 2 has compacted the key away") {
                try await append(record("other", "1"), to: cluster)
                return try await !keys(at: 2, of: cluster).contains("order")
            }
            await cluster.stop(1)
            cluster.elect(3, isr: [3], of: id)
            try await cluster.start(3)
            try await cluster.eventually("broker 2 is in sync") {
                try cluster.partition(id).isr.contains(2)
            }
            #expect(try await keys(at: 2, of: cluster) == ["order", "kept"])
        }
    }

    private final class Loader: PartitionListener, Sendable {
        let end = Mutex<Offset>(0)

        func startedLeading(_ replica: Replica, epoch: LeaderEpoch, start: Offset) -> Offset {
            start
        }
        func committed(_ batches: CommittedBatches, epoch: LeaderEpoch) {
            end.withLock { $0 = batches.end }
        }
        func loaded(epoch: LeaderEpoch) {}
        func stoppedLeading(epoch: LeaderEpoch) {}
        func removed() {}
    }

    /// S17: after a crash the high watermark is that of an old checkpoint until the followers fetch.
    @Test func aCoordinatorLoadsUpToAHighWatermarkWithinAPlaceholder() async throws {
        try await ReplicaCluster.run(brokers: [1, 2], configure: quick) { cluster in
            let id = try createTopic(in: cluster, replicas: [1, 2])
            try await cluster.awaitLeader(1, of: id)
            try await cluster.eventually("offsets 0 to 9 are one placeholder") {
                try await append(record("key", "1"), to: cluster)
                return try await onReplica(at: 1, of: cluster) { _, log in
                    try RecordBatchHeader(log.read(from: 0, below: .max, maxBytes: 1), at: 0)
                        .nextOffset > 9
                }
            }
            await cluster.stop(2)
            let loader = Loader()
            try await onReplica(at: 1, of: cluster) { replica, _ in
                replica.setRole(.idle)
                replica.restore(highWatermark: 5)
                replica.add(loader)
                replica.assumeRole(try #require(replica.assignment))
            }
            try await cluster.eventually("it has read up to there") {
                loader.end.withLock { $0 } == 5
            }
            let waiting = try await onReplica(at: 1, of: cluster) { replica, _ in
                replica.stallSamples(transactionTimeout: .zero).map(\.subject.kind)
            }
            #expect(waiting == [.coordinatorLoad, .highWatermark])
            try await cluster.start(2)
            let end = try await cluster.status("t", at: 1).end
            try await cluster.eventually("it has read everything") {
                loader.end.withLock { $0 } == end
            }
        }
    }
}
