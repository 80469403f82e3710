import Controller
import Essentials
import Foundation
import Metadata
import NIOCore
import RPC
import Records
import Storage
import Testing

@testable import Replicas

@Suite("Replicas of several brokers")
struct ReplicaManagerTests {
    @Test func acksAllMeansDurableOnEveryInSyncReplica() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t")
            for number in 0..<20 {
                let outcome = try await cluster.produce(["value \(number)"], to: "t", at: 1)
                #expect(outcome == ProduceOutcome(baseOffset: Offset(Int64(number)), count: 1))
                for broker: NodeID in [1, 2, 3] {
                    let status = try await cluster.status("t", at: broker)
                    #expect(status.durable > outcome.baseOffset)
                }
            }
            #expect(
                try await cluster.consume("t", at: 1) == (0..<20).map { "value \($0)" })
            try await cluster.eventually("followers know the high watermark") {
                for broker: NodeID in [2, 3] {
                    guard try await cluster.status("t", at: broker).highWatermark == 20 else {
                        return false
                    }
                }
                return true
            }
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 3))
        }
    }

    @Test func manyPartitionsAcceptConcurrentWrites() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t", partitions: 12)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for partition in 0..<12 {
                    group.addTask {
                        for number in 0..<15 {
                            _ = try await cluster.produce(
                                ["\(partition)-\(number)"], to: "t", partition: Int32(partition),
                                at: NodeID(Int32(partition % 3 + 1)))
                        }
                    }
                }
                try await group.waitForAll()
            }
            for partition in 0..<12 {
                #expect(
                    try await cluster.consume(
                        "t", partition: Int32(partition), at: NodeID(Int32(partition % 3 + 1)))
                        == (0..<15).map { "\(partition)-\($0)" })
            }
        }
    }

    @Test(
        "P16: acks=all times out as unknown while an in-sync replica is silent; acks=1 does not wait"
    )
    func anUnresponsiveInSyncReplicaBlocksAcksAll() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            try await cluster.block(3, 1)
            await #expect {
                try await cluster.produce(
                    ["second"], to: "t", at: 1, timeout: .milliseconds(300))
            } throws: { error in
                (error as? Failure)?.code == .requestTimedOut
            }
            let outcome = try await cluster.produce(["third"], to: "t", at: 1, acks: .leader)
            #expect(outcome.baseOffset == 2)
            // Readers see only what every in-sync replica has.
            #expect(try await cluster.consume("t", at: 1) == ["first"])
            try await cluster.block(3, 1, false)
            try await cluster.eventually("all is committed") {
                try await cluster.consume("t", at: 1) == ["first", "second", "third"]
            }
        }
    }

    @Test("L6: a silent follower leaves the ISR and writes resume; it catches up and rejoins")
    func anUnresponsiveFollowerLeavesAndRejoinsTheISR() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            try await cluster.block(3, 1)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            #expect(try cluster.partition(id).isr.sorted() == [1, 2])
            try await cluster.block(3, 1, false)
            try await cluster.eventually("3 is in sync again") {
                try cluster.partition(id).isr.sorted() == [1, 2, 3]
            }
            _ = try await cluster.produce(["third"], to: "t", at: 1)
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 3))
        }
    }

    @Test("P16, L20: below min ISR acks=all is rejected, and pending writes fail as unknown")
    func belowMinISRWritesFail() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            try await cluster.block(2, 1)
            try await cluster.block(3, 1)
            await #expect {
                try await cluster.produce(["second"], to: "t", at: 1)
            } throws: { error in
                (error as? Failure)?.code == .notEnoughReplicasAfterAppend
            }
            await #expect {
                try await cluster.produce(["refused"], to: "t", at: 1)
            } throws: { error in
                (error as? Failure)?.code == .notEnoughReplicas
            }
            try await cluster.block(2, 1, false)
            try await cluster.eventually("the write that was unknown is committed once") {
                try await cluster.consume("t", at: 1) == ["first", "second"]
            }
        }
    }

    @Test func aFollowerThatWasStoppedCatchesUp() async throws {
        try await ReplicaCluster.run(maxReplicaLag: .seconds(1)) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            await cluster.stop(3)
            for number in 0..<10 {
                _ = try await cluster.produce(["\(number)"], to: "t", at: 1)
            }
            #expect(try cluster.partition(id).isr.sorted() == [1, 2])
            try await cluster.start(3)
            try await cluster.eventually("3 is in sync again") {
                try cluster.partition(id).isr.sorted() == [1, 2, 3]
            }
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 3))
        }
    }

    @Test("L3: a deposed leader's unreplicated records are truncated, and were never readable")
    func aDeposedLeadersSuffixIsTruncated() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["common"], to: "t", at: 1)
            cluster.pauseMetadata(1)
            cluster.elect(2, isr: [2, 3], of: id)
            try await cluster.eventually("2 leads") {
                try await cluster.status("t", at: 2).isLeader
            }
            // Fetches of the old epoch may still be pending at broker 1; their responses arrive too late.
            for number in 0..<5 {
                _ = try await cluster.produce(["lost \(number)"], to: "t", at: 1, acks: .leader)
            }
            for number in 0..<3 {
                _ = try await cluster.produce(["kept \(number)"], to: "t", at: 2)
            }
            #expect(try await cluster.consume("t", at: 1) == ["common"])
            cluster.resumeMetadata(1)
            try await cluster.eventually("1 is in sync again") {
                try cluster.partition(id).isr.sorted() == [1, 2, 3]
            }
            #expect(
                try await cluster.consume("t", at: 2) == ["common", "kept 0", "kept 1", "kept 2"])
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 3))
        }
    }

    @Test("C12: a topic recreated under its old name inherits nothing")
    func aRecreatedTopicIsEmpty() async throws {
        try await ReplicaCluster.run { cluster in
            let old = try cluster.createTopic("t")
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            cluster.commit([.removeTopic(old)])
            let new = try cluster.createTopic("t")
            try await cluster.eventually("broker 1 has applied it") {
                try cluster.manager(1).replica(topic: "t", partition: 0)?.id.topic == new
            }
            let outcome = try await cluster.produce(["new"], to: "t", at: 1)
            #expect(outcome.baseOffset == 0)
            #expect(try await cluster.consume("t", at: 1) == ["new"])
        }
    }

    @Test("B10: a topic deleted while a broker is down is deleted there when it returns")
    func aTopicDeletedDuringDowntimeIsDeletedAtRestart() async throws {
        try await ReplicaCluster.run { cluster in
            let doomed = try cluster.createTopic("doomed")
            _ = try cluster.createTopic("kept")
            _ = try await cluster.produce(["x"], to: "doomed", at: 1)
            _ = try await cluster.produce(["y"], to: "kept", at: 1)
            await cluster.stop(3)
            cluster.commit([.removeTopic(doomed)])
            try await cluster.start(3)
            try await cluster.eventually("the log is gone") {
                try FileManager.default.contentsOfDirectory(atPath: "\(cluster.directory)/3")
                    .allSatisfy { !$0.hasPrefix("doomed") }
            }
            try await cluster.eventually("the other is there") {
                try await cluster.status("kept", at: 3).end == 1
            }
        }
    }

    @Test(
        "P1: a topic that the metadata has lost keeps its records, and is restored with them",
        arguments: [true, false])
    func topicLostFromTheMetadataIsRestored(whileBrokersRun: Bool) async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t")
            for value in ["a", "b"] { _ = try await cluster.produce([value], to: "t", at: 1) }
            let before = try cluster.segments("t", at: 2)
            let brokers: [NodeID] = [1, 2, 3]
            if !whileBrokersRun { for broker in brokers { await cluster.stop(broker) } }
            cluster.loseMetadata()
            if !whileBrokersRun { for broker in brokers { try await cluster.start(broker) } }
            for broker in brokers {
                let directory = try cluster.manager(broker).disks.disks[0].directory
                try await cluster.eventually("broker \(broker) has quarantined it") {
                    try directory.strays().map(\.topicID) == [topic]
                }
            }
            cluster.commit([
                .topic(id: topic, name: "t"),
                .partition(
                    TopicPartition(topic: topic, partition: 0),
                    PartitionState(replicas: [2, 1, 3], isr: [2], leader: 2, leaderEpoch: 1)),
            ])
            try await cluster.eventually("it serves again") {
                try await cluster.consume("t", at: 2) == ["a", "b"]
            }
            #expect(try cluster.segments("t", at: 2) == before)
            try await cluster.eventually("all are in sync") {
                try cluster.partition(TopicPartition(topic: topic, partition: 0)).isr.count == 3
            }
            _ = try await cluster.produce(["c"], to: "t", at: 2)
        }
    }

    @Test("Replicas whose logs are newer than the metadata report that and truncate nothing")
    func metadataIsOlderThanLogs() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t")
            let id = TopicPartition(topic: topic, partition: 0)
            for leader: NodeID in [2, 3] {
                cluster.elect(leader, isr: [1, 2, 3], of: id)
                _ = try await cluster.produce(["by \(leader)"], to: "t", at: leader)
            }
            for broker: NodeID in [1, 2, 3] { await cluster.stop(broker) }
            // The controllers are restored to the time when the topic was created.
            cluster.loseMetadata()
            let state = PartitionState(replicas: [1, 2, 3], isr: [1, 2, 3], leader: 1)
            cluster.commit([.topic(id: topic, name: "t"), .partition(id, state)])
            for broker: NodeID in [1, 2, 3] { try await cluster.start(broker) }
            for broker: NodeID in [1, 2, 3] {
                try await cluster.eventually("broker \(broker) reports it") {
                    cluster.reports(of: id, by: broker).contains(.offline)
                }
                #expect(try await cluster.status("t", at: broker).end == 2)
            }
            #expect(try cluster.partition(id).leader == nil)
            cluster.commit([
                .partitionChange(
                    PartitionChange(
                        id: id, isr: [1, 2, 3], leader: .broker(2), offlineReplicas: [],
                        leaderEpoch: 9))
            ])
            try await cluster.eventually("it serves again") {
                try await cluster.consume("t", at: 2) == ["by 2", "by 3"]
            }
            _ = try await cluster.produce(["more"], to: "t", at: 2)
        }
    }

    @Test("A log with an unreadable topic id can be used if no other replica has the records")
    func onlyLogIsUnreadable() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let topic = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            await cluster.stop(1)
            let directory = "\(cluster.directory)/1"
            for name in [
                "t-0/partition.metadata", "partition-metadata-checkpoint", ".clean-shutdown",
            ] {
                try FileManager.default.removeItem(atPath: "\(directory)/\(name)")
            }
            try await cluster.start(1)
            let id = TopicPartition(topic: topic, partition: 0)
            try await cluster.eventually("it is reported") {
                cluster.reports(of: id, by: 1).last == .corrupt
            }
            let manager = try cluster.manager(1)
            let stray = try #require(try manager.disks.disks[0].directory.strays().first)
            #expect(stray.topicID == nil)
            try await manager.useStray(named: stray.name).get()
            try await cluster.eventually("it is online") {
                cluster.reports(of: id, by: 1).last == .online
            }
            cluster.elect(1, isr: [1], of: id)
            try await cluster.eventually("the record is there") {
                try await cluster.consume("t", at: 1) == ["a"]
            }
        }
    }

    @Test func recordsSurviveARestartOfAllBrokers() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t")
            for number in 0..<10 {
                _ = try await cluster.produce(["\(number)"], to: "t", at: 1)
            }
            for broker: NodeID in [1, 2, 3] { await cluster.stop(broker) }
            for broker: NodeID in [1, 2, 3] { try await cluster.start(broker) }
            let disks = try cluster.manager(1).disks
            #expect(disks.previousBrokerEpoch == 1001)
            #expect(disks.disks[0].directory.checkpoint(of: "t-0").highWatermark == 10)
            _ = try await cluster.produce(["more"], to: "t", at: 1)
            #expect(
                try await cluster.consume("t", at: 1) == (0..<10).map { "\($0)" } + ["more"])
        }
    }

    @Test func batchesUseTheProducersOrTheTopicsCodec() async throws {
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("kept")
            _ = try cluster.createTopic("packed")
            let name = "compression.type"
            cluster.commit([
                .config(ConfigChange(resource: .topic("packed"), name: name, value: "zstd"))
            ])
            let values = (0..<200).map { "value \($0)" }
            for topic in ["kept", "packed"] {
                for codec in Compression.allCases {
                    _ = try await cluster.produce(values, to: topic, at: 1, compression: codec)
                }
                let all = Compression.allCases.flatMap { _ in values }
                #expect(try await cluster.consume(topic, at: 1) == all)
            }
            func codecs(_ topic: String) async throws -> [Compression?] {
                try RecordBatches.headers(of: try await cluster.batches(topic, at: 1))
                    .map(\.compression)
            }
            #expect(try await codecs("kept") == Compression.allCases)
            #expect(try await codecs("packed") == Compression.allCases.map { _ in .zstd })

            cluster.commit([
                .config(ConfigChange(resource: .topic("packed"), name: name, value: "uncompressed"))
            ])
            try await cluster.eventually("the new setting is in force") {
                _ = try await cluster.produce(values, to: "packed", at: 1, compression: .gzip)
                return try await codecs("packed").last == Compression.none
            }
        }
    }

    @Test(
        "P14: batches validated on a worker keep their connection's order, and block no other connection"
    )
    func batchesThatAreSlowToDecompressKeepTheirOrder() async throws {
        func batch(_ value: ByteBuffer, _ sequence: Int32) -> ByteBuffer {
            var builder = RecordBatchBuilder()
            (builder.producerID, builder.producerEpoch, builder.baseSequence) = (7, 0, sequence)
            builder.append(key: nil, value: value, timestamp: 1_700_000_000_000)
            return builder.finish(compression: .gzip)
        }
        try await ReplicaCluster.run { cluster in
            _ = try cluster.createTopic("t")
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let own = ObjectIdentifier(cluster)
            let other = ObjectIdentifier(ReplicaCluster.self)
            let large = batch(ByteBuffer(repeating: 0, count: 20 << 20), 0)
            #expect(large.readableBytes < 100_000)
            var batches = [(bytes: large, connection: own)]
            for sequence in 1..<20 as Range<Int32> {
                batches.append((batch(ByteBuffer(string: "small"), sequence), own))
            }
            var plain = RecordBatchBuilder()
            plain.append(key: nil, value: ByteBuffer(string: "other"), timestamp: 1_700_000_000_000)
            batches.append((plain.finish(), other))
            let offsets = try await cluster.produceAtOnce(batches, to: "t", at: 1)
            #expect(offsets == (0..<20).map { Offset(Int64($0) + 2) } + [1])
        }
    }

    @Test("S4: only the corrupt replica goes offline, and reports the reason")
    func onlyTheCorruptReplicaGoesOffline() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("bad", replicas: [1])
            _ = try cluster.createTopic("good", replicas: [1])
            _ = try await cluster.produce(["x", "y", "z"], to: "bad", at: 1)
            _ = try await cluster.produce(["x"], to: "good", at: 1)
            await cluster.stop(1)
            // As after a crash, so that the log is verified.
            try LocalFileSystem.local.remove("\(cluster.directory)/1/.clean-shutdown")
            let path = "\(cluster.directory)/1/bad-0/00000000000000000000.log"
            let file = try LocalFileSystem.local.open(path, .readWrite)
            try [UInt8](repeating: 0xAA, count: 8).withUnsafeBytes { bytes in
                try file.write(bytes, at: 70)
            }
            try await cluster.start(1)
            try await cluster.eventually("the good one leads") {
                try await cluster.consume("good", at: 1) == ["x"]
            }
            try await cluster.eventually("the corrupt replica reports why it is offline") {
                do {
                    _ = try await cluster.consume("bad", at: 1)
                    return false
                } catch let error as Failure {
                    return error.code == .kafkaStorageError && error.message.contains("corrupt")
                }
            }
        }
    }
}
