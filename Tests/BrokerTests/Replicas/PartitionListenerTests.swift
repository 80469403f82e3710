import Configuration
import Essentials
import Foundation
import Metadata
import NIOCore
import Records
import Replication
import Synchronization
import Testing

@testable import Replicas

/// Records the events of one partition.
private final class RecordingListener: PartitionListener, Sendable {
    enum Entry: Equatable {
        case startedLeading(LeaderEpoch)
        case records([String], LeaderEpoch)
        case loaded(LeaderEpoch)
        case stoppedLeading(LeaderEpoch)
        case removed
    }

    private let entries = Mutex<[Entry]>([])
    /// The first offset to deliver.
    private let start: Offset
    /// Called on the partition's event loop after each delivery is recorded.
    private let onCommitted: @Sendable (LeaderEpoch) -> Void

    init(start: Offset = 0, onCommitted: @escaping @Sendable (LeaderEpoch) -> Void = { _ in }) {
        self.start = start
        self.onCommitted = onCommitted
    }

    var all: [Entry] { entries.withLock { $0 } }

    func isLoaded(in epoch: LeaderEpoch) -> Bool { all.contains(.loaded(epoch)) }

    /// The values delivered in one epoch, each shortened to its first word.
    func values(in epoch: LeaderEpoch) -> [String] {
        all.flatMap { entry in
            if case .records(let values, epoch) = entry { values } else { [String]() }
        }
    }

    private func add(_ entry: Entry) { entries.withLock { $0.append(entry) } }

    func startedLeading(_ replica: Replica, epoch: LeaderEpoch, start: Offset) -> Offset {
        add(.startedLeading(epoch))
        return self.start
    }

    func committed(_ batches: CommittedBatches, epoch: LeaderEpoch) {
        var values: [String] = []
        do {
            var reader = RecordReader(batches.bytes)
            while let record = try reader.next() {
                guard record.offset >= start else { continue }
                let value = record.value.map { String(buffer: $0) } ?? ""
                values.append(String(value.prefix { $0 != " " }))
            }
        } catch {
            Issue.record("cannot read the delivered batches: \(error)")
        }
        add(.records(values, epoch))
        onCommitted(epoch)
    }

    func loaded(epoch: LeaderEpoch) { add(.loaded(epoch)) }
    func stoppedLeading(epoch: LeaderEpoch) { add(.stoppedLeading(epoch)) }
    func removed() { add(.removed) }
}

@Suite("Partition listeners", .timeLimit(.minutes(10)))
struct PartitionListenerTests {
    private func follow(
        _ topic: String, at broker: NodeID, of cluster: ReplicaCluster,
        with listener: RecordingListener
    ) async throws {
        let manager = try cluster.manager(broker)
        try await manager.controlLoop.submit { manager.follow(topic: topic) { _ in listener } }
            .get()
    }

    @Test("A new leader's listener gets existing records, new records, and the end of leadership")
    func takeover() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            let (first, second) = (RecordingListener(), RecordingListener(start: 1))
            try await follow("t", at: 1, of: cluster, with: first)
            try await follow("t", at: 2, of: cluster, with: second)
            for value in ["a", "b"] { _ = try await cluster.produce([value], to: "t", at: 1) }
            let old = try cluster.partition(id).leaderEpoch
            try await cluster.eventually("1 has received both") {
                first.values(in: old) == ["a", "b"]
            }
            #expect(second.all.isEmpty)

            cluster.elect(2, isr: [1, 2, 3], of: id)
            let new = try cluster.partition(id).leaderEpoch
            try await cluster.eventually("2 has loaded") { second.isLoaded(in: new) }
            // Everything that broker 1 acknowledged has been delivered.
            #expect(second.values(in: new) == ["b"])
            _ = try await cluster.produce(["c"], to: "t", at: 2)
            try await cluster.eventually("2 gets more") { second.values(in: new) == ["b", "c"] }
            try await cluster.eventually("1 stops leading") {
                first.all.last == .stoppedLeading(old)
            }
            #expect(first.values(in: old) == ["a", "b"])

            cluster.commit([.removeTopic(id.topic)])
            try await cluster.eventually("both are notified of the removal") {
                first.all.last == .removed
                    && second.all.suffix(2) == [.stoppedLeading(new), .removed]
            }
        }
    }

    @Test("A listener that stops leading while it loads gets nothing more of that epoch")
    func lossWhileLoading() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1]), partition: 0)
            // Each batch is more than half of what is delivered at once.
            let filler = String(repeating: "x", count: 700_000)
            for value in ["a", "b", "c"] {
                _ = try await cluster.produce(["\(value) \(filler)"], to: "t", at: 1)
            }
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let old = try cluster.partition(id).leaderEpoch
            let listener = RecordingListener { [weak replica] epoch in
                guard epoch == old, let replica, var assignment = replica.assignment else { return }
                assignment.leaderEpoch = old.next
                replica.handle(.assigned(assignment, replica.settings))
            }
            try await follow("t", at: 1, of: cluster, with: listener)
            try await cluster.eventually("it has reloaded") { listener.isLoaded(in: old.next) }
            #expect(
                listener.all == [
                    .startedLeading(old), .records(["a"], old), .stoppedLeading(old),
                    .startedLeading(old.next), .records(["a"], old.next),
                    .records(["b"], old.next), .records(["c"], old.next), .loaded(old.next),
                ])
        }
    }

    @Test("Truncated records are never delivered")
    func truncation() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            let listener = RecordingListener()
            try await follow("t", at: 1, of: cluster, with: listener)
            _ = try await cluster.produce(["common"], to: "t", at: 1)
            cluster.pauseMetadata(1)
            cluster.elect(2, isr: [2, 3], of: id)
            try await cluster.eventually("2 leads") {
                try await cluster.status("t", at: 2).isLeader
            }
            _ = try await cluster.produce(["lost"], to: "t", at: 1, acks: .leader)
            _ = try await cluster.produce(["kept"], to: "t", at: 2)
            cluster.resumeMetadata(1)
            try await cluster.eventually("1 is in sync again") {
                try cluster.partition(id).isr.sorted() == [1, 2, 3]
            }
            cluster.elect(1, isr: [1, 2, 3], of: id)
            let epoch = try cluster.partition(id).leaderEpoch
            try await cluster.eventually("1 has loaded") { listener.isLoaded(in: epoch) }
            #expect(listener.values(in: epoch) == ["common", "kept"])
            let delivered = listener.all.flatMap { entry in
                if case .records(let values, _) = entry { values } else { [String]() }
            }
            #expect(!delivered.contains("lost"))
        }
    }

    @Test("A compacted log with gaps loads to its end, also after a restart")
    func compactionAndRestart() async throws {
        let quick: @Sendable (inout ReplicaManager.Options) -> Void = { options in
            options.cleaner.backoff = .milliseconds(20)
            options.node.fileDeleteDelay = .milliseconds(20)
        }
        try await ReplicaCluster.run(brokers: [1], configure: quick) { cluster in
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1]), partition: 0)
            cluster.commit(
                [("cleanup.policy", "compact"), ("segment.bytes", "1024")].map {
                    .config(ConfigChange(resource: .topic("t"), name: $0.0, value: $0.1))
                })
            let filler = String(repeating: "x", count: 100)
            for number in 0..<100 {
                _ = try await cluster.produce(
                    ["\(number) \(filler)"], keys: ["\(number % 4)"], to: "t", at: 1)
            }
            try await cluster.eventually("it is compacted") {
                try await cluster.consume("t", at: 1).count < 40
            }
            for isRestarted in [false, true] {
                if isRestarted {
                    await cluster.stop(1)
                    try await cluster.start(1)
                }
                let listener = RecordingListener()
                try await follow("t", at: 1, of: cluster, with: listener)
                let epoch = try cluster.partition(id).leaderEpoch
                try await cluster.eventually("it has loaded") { listener.isLoaded(in: epoch) }
                #expect(listener.values(in: epoch).suffix(4) == ["96", "97", "98", "99"])
                #expect(listener.values(in: epoch).count < 40)
            }
        }
    }
}
