import Controller
import Essentials
import Foundation
import Metadata
import Logging
import NIOCore
import NIOPosix
import Storage
import TestSupport
import Testing

@testable import Replicas

/// Followers whose logs have diverged from their leader's.
@Suite(.timeLimit(.minutes(10))) struct ReplicaTruncationTests {
    /// Gives broker 1 records that its successor lacks, and calls `body` before it learns of that successor.
    private func withSuffix(
        fileSystem: any FileSystem = .local,
        _ body: (ReplicaCluster, TopicPartition) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(fileSystem: fileSystem) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["common"], to: "t", at: 1)
            try await body(cluster, id)
        }
    }

    private func diverge(_ cluster: ReplicaCluster, _ id: TopicPartition) async throws {
        cluster.pauseMetadata(1)
        cluster.elect(2, isr: [2, 3], of: id)
        try await cluster.eventually("2 leads") { try await cluster.status("t", at: 2).isLeader }
        for number in 0..<5 {
            _ = try await cluster.produce(["lost \(number)"], to: "t", at: 1, acks: .leader)
        }
        _ = try await cluster.produce(["kept"], to: "t", at: 2)
    }

    private func untilInSync(_ cluster: ReplicaCluster, _ id: TopicPartition) async throws {
        try await cluster.eventually("1 is in sync again") {
            try cluster.partition(id).isr.sorted() == [1, 2, 3]
        }
        #expect(try await cluster.consume("t", at: 2) == ["common", "kept"])
        #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
    }

    @Test func truncationDoesNotBlockTheEventLoop() async throws {
        let disk = FaultyDisk.withColdLogs()
        try await withSuffix(fileSystem: disk) { cluster, id in
            defer { disk.release() }
            // Several, so that some are on the same loop.
            _ = try cluster.createTopic("u", replicas: [1], partitions: 6)
            try await diverge(cluster, id)
            disk.hold { $0.operation == "truncate" && $0.path.contains("/t-0/") }
            cluster.resumeMetadata(1)
            try await cluster.eventually("the truncation has started") { disk.heldCount == 1 }
            for partition in 0..<Int32(6) {
                _ = try await cluster.produce(["on"], to: "u", partition: partition, at: 1)
            }
            #expect(disk.heldCount == 1)
            disk.release()
            try await untilInSync(cluster, id)
        }
    }

    @Test("D6: a corrupt batch that a truncation finds is reported and refetched")
    func corruptionBelowTheTruncationOffset() async throws {
        try await withSuffix { cluster, id in
            try await diverge(cluster, id)
            let name = try #require(try cluster.segments("t", at: 1).keys.first)
            let path = "\(cluster.directory)/1/t-0/\(name)"
            let handle = try #require(FileHandle(forUpdatingAtPath: path))
            // Corrupt the magic byte of the first batch.
            try handle.seek(toOffset: 16)
            try handle.write(contentsOf: Data([9]))
            try handle.close()
            cluster.resumeMetadata(1)
            try await cluster.eventually("it is reported") {
                cluster.reports(of: id, by: 1).contains(.corrupt)
            }
            try await untilInSync(cluster, id)
        }
    }

    @Test("D6: a batch with a leader epoch that never existed is corrupt, and is refetched")
    func unknownLeaderEpoch() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["common"], to: "t", at: 1)
            await cluster.stop(2)
            cluster.elect(1, isr: [1, 3], of: id)
            let name = try #require(try cluster.segments("t", at: 2).keys.first)
            let handle = try #require(
                FileHandle(forUpdatingAtPath: "\(cluster.directory)/2/t-0/\(name)"))
            try handle.seek(toOffset: 13)
            try handle.write(contentsOf: Data([4]))
            try handle.close()
            // Only the batch header records its epoch.
            for name in [
                ".clean-shutdown", "recovery-point-offset-checkpoint",
                "t-0/leader-epoch-checkpoint",
            ] {
                try FileManager.default.removeItem(atPath: "\(cluster.directory)/2/\(name)")
            }
            try await cluster.start(2)
            try await cluster.eventually("2 is in sync again") {
                try cluster.partition(id).isr.sorted() == [1, 2, 3]
            }
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
        }
    }

    @Test("C10, L18: a replica reports the committed records that an unclean election has lost")
    func anUncleanElectionReportsLostRecords() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["common"], to: "t", at: 1)
            await cluster.stop(3)
            cluster.elect(1, isr: [1, 2], of: id)
            try await cluster.awaitLeader(1, of: id)
            for number in 0..<2 {
                _ = try await cluster.produce(["lost \(number)"], to: "t", at: 1)
            }
            // A follower reports only the records that it knew to be committed.
            try await cluster.eventually("2 knows that they are committed") {
                try await cluster.status("t", at: 2).highWatermark == 3
            }
            cluster.commit([
                .partitionChange(
                    PartitionChange(id: id, isr: [], leader: PartitionChange.NewLeader.none))
            ])
            try await cluster.start(3)
            cluster.elect(3, isr: [3], of: id)
            for broker in [1, 2] as [NodeID] {
                try await cluster.eventually("\(broker) reports it") {
                    let losses = try cluster.manager(broker).environment.lostRecords.notes
                    return losses.count == 1 && losses[0].contains("t-0")
                        && losses[0].contains("from offset 1 to 2")
                }
            }
            try await cluster.eventually("all are in sync") {
                try cluster.partition(id).isr.count == 3
            }
            #expect(try cluster.manager(3).environment.lostRecords.notes.isEmpty)
        }
    }

    @Test(
        "P22: neither a hung disk nor replicas that are being added use up the reads of others"
    )
    func followerReadsAreCountedSeparately() async throws {
        let path = NSTemporaryDirectory() + "disks-\(UniqueID.random())"
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disks = try (0..<2).map { number in
            try LocalFileSystem().makeDirectories("\(path)/\(number)")
            let fence = FencedFileSystem(LocalFileSystem())
            let directory = try LogDirectory.open("\(path)/\(number)", fileSystem: fence)
            return try ReplicaDisk(
                directory: directory, fence: fence, properties: nil, journalBytes: 1 << 20,
                logger: Logger(label: "test"))
        }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        try await loop.submit {
            let shard = ReplicaShard(
                eventLoop: loop, maxReplicaLag: .seconds(1), maxWriteWait: .seconds(1))
            func read(_ disk: Int, isThrottled: Bool = false) -> FollowerRead {
                FollowerRead(follower: 2, position: 0, disk: disks[disk], isThrottled: isThrottled)
            }
            while shard.acquireReadSlot(read(0, isThrottled: true)) {}
            while shard.acquireReadSlot(read(0)) {}
            #expect(shard.acquireReadSlot(read(1)))
            shard.releaseReadSlot(read(0))
            #expect(!shard.acquireReadSlot(read(0, isThrottled: true)))
            #expect(shard.acquireReadSlot(read(0)))
        }.get()
        for disk in disks { disk.stopFlushing() }
    }
}
