import Configuration
import Controller
import Essentials
import Foundation
import Metadata
import NIOCore
import Storage
import Synchronization
import TestSupport
import Testing

@testable import Replicas

/// Replicas recover from transient read and sync failures without an operator.
@Suite(.timeLimit(.minutes(10))) struct TransientDiskFaultTests {
    private let disk = FaultyDisk()
    private let values = (0..<8).map { "\($0)-" + String(repeating: "x", count: 60) }

    /// Runs `body` with a partition that broker 1 leads, and that has `values` in several segments.
    private func withRecords(
        replicas: [NodeID], policy: FlushPolicy = .commit,
        _ body: (ReplicaCluster, TopicPartition) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(
            brokers: replicas, fileSystem: disk,
            configure: { options in
                options.node.segmentBytes = 300
                options.node.flushPolicy = policy
            }
        ) { cluster in
            let topic = try cluster.createTopic("t", replicas: replicas)
            for value in values { _ = try await cluster.produce([value], to: "t", at: 1) }
            try await body(cluster, TopicPartition(topic: topic, partition: 0))
        }
    }

    /// Makes `operation` fail on broker 1's files whose names end in `suffix`.
    private func fail(
        _ operation: String, of suffix: String = ".log", times: Int = .max,
        in cluster: ReplicaCluster
    ) {
        let folder = "\(cluster.directory)/1/t-0/"
        disk.fail(times: times) {
            $0.operation == operation && $0.path.hasPrefix(folder) && $0.path.hasSuffix(suffix)
                ? EIO : nil
        }
    }

    private func read(_ offset: Offset, in cluster: ReplicaCluster) async throws -> Failure? {
        let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
        let result: Result<FetchOutcome, Failure> = await withCheckedContinuation { continuation in
            replica.eventLoop.execute {
                ReplicaRead(
                    of: replica, from: offset, maxBytes: 1, currentLeaderEpoch: nil,
                    owner: ObjectIdentifier(replica)
                ) { continuation.resume(returning: $0) }.start()
            }
        }
        if case .failure(let failure) = result { return failure }
        return nil
    }

    private func findings(_ cluster: ReplicaCluster) throws -> [String] {
        try cluster.manager(1).environment.unreadableLogs.findings
    }

    private func isMarked(_ cluster: ReplicaCluster) -> Bool {
        FileManager.default.fileExists(atPath: "\(cluster.directory)/1/t-0/damaged")
    }

    private func awaitOnline(_ id: TopicPartition, in cluster: ReplicaCluster) async throws {
        try await cluster.eventually("the replica is online again") {
            cluster.reports(of: id, by: 1).last == .online
        }
    }

    /// Restarts broker 1, so that no records are in its memory.
    private func restart(_ id: TopicPartition, in cluster: ReplicaCluster) async throws {
        await cluster.stop(1)
        try await cluster.start(1)
        try await cluster.awaitLeader(1, of: id)
    }

    // MARK: Reads

    @Test("S15: readers of a sole replica get a retriable error, and health names the log")
    func failedReadsWhileServing() async throws {
        try await withRecords(replicas: [1]) { cluster, id in
            try await restart(id, in: cluster)
            fail("read", in: cluster)
            for _ in 0..<5 {
                let failure = try #require(try await read(0, in: cluster))
                #expect(failure.code == .kafkaStorageError && failure.isRetriable)
            }
            #expect(try findings(cluster).first?.hasPrefix("t-0 is temporarily unreadable") == true)
            disk.fail(nil)
            #expect(try await read(0, in: cluster) == nil)
            try await cluster.eventually("the finding is gone") { try findings(cluster).isEmpty }
            #expect(cluster.reports(of: id, by: 1) == [] && !isMarked(cluster))
        }
    }

    @Test("S15: a sole replica that is unreadable at startup comes online automatically")
    func failedReadsAtTheStart() async throws {
        try await withRecords(replicas: [1]) { cluster, id in
            await cluster.stop(1)
            try FileManager.default.removeItem(atPath: "\(cluster.directory)/1/.clean-shutdown")
            fail("read", in: cluster)
            try await cluster.start(1)
            try await cluster.eventually("health names the log") { try !findings(cluster).isEmpty }
            disk.fail(nil)
            try await awaitOnline(id, in: cluster)
            cluster.elect(1, isr: [1], of: id)
            try await cluster.awaitLeader(1, of: id)
            #expect(try await cluster.consume("t", at: 1) == values)
            #expect(!cluster.reports(of: id, by: 1).contains(.corrupt) && !isMarked(cluster))
            #expect(try findings(cluster) == [])
        }
    }

    @Test("S15, D6: records that stay unreadable are fetched again", arguments: [false, true])
    func badSector(isAtTheStart: Bool) async throws {
        try await withRecords(replicas: [1, 2]) { cluster, id in
            let segment = try #require(try cluster.segments("t", at: 1).keys.max())
            let path = "\(cluster.directory)/1/t-0/\(segment)"
            let size = try #require(try cluster.segments("t", at: 1)[segment]).count
            let isBad = BadSector()
            await cluster.stop(1)
            if isAtTheStart {
                try FileManager.default.removeItem(atPath: "\(cluster.directory)/1/.clean-shutdown")
            } else {
                try await cluster.start(1)
                try await cluster.awaitLeader(1, of: id)
            }
            disk.fail { call in
                guard call.path == path else { return nil }
                if call.operation == "truncate" { isBad.end() }
                return call.operation == "read" && isBad.isActive ? EIO : nil
            }
            if isAtTheStart {
                try await cluster.start(1)
            } else {
                #expect(try await read(7, in: cluster) != nil)
            }
            try await awaitOnline(id, in: cluster)
            try await cluster.eventually("it is in sync") {
                try cluster.partition(id).isr.contains(1)
            }
            #expect(try !isBad.isActive && cluster.partition(id).leader == 2)
            #expect(try cluster.segments("t", at: 1)[segment]?.count == size)
            #expect(!disk.calls.contains("create damaged"))
        }
    }

    // MARK: Syncs

    @Test("D7, S16: a replica comes back after a failed sync, and fetches what was not durable")
    func failedSync() async throws {
        try await withRecords(replicas: [1, 2]) { cluster, id in
            fail("sync", times: 1, in: cluster)
            await #expect(throws: Failure.self) { try await cluster.produce(["?"], to: "t", at: 1) }
            try await awaitOnline(id, in: cluster)
            try await cluster.eventually("it is in sync") {
                try cluster.partition(id).isr.contains(1)
            }
            _ = try await cluster.produce(["last"], to: "t", at: 2)
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
            #expect(try cluster.manager(1).disks.disks.allSatisfy { !$0.hasFailed })
            // S5: a restart must not hide what the failure may have lost.
            await cluster.stop(1)
            try await cluster.start(1)
            #expect(try cluster.manager(1).disks.previousBrokerEpoch == .none)
        }
    }

    @Test("S16: a leader drops its unsynced records, and never resumes leading in the same epoch")
    func neverLeadsAgainInTheSameEpoch() async throws {
        try await withRecords(replicas: [1]) { cluster, id in
            let manager = try cluster.manager(1)
            let replica = try #require(manager.replica(id))
            cluster.pauseMetadata(1)
            fail("sync", times: 1, in: cluster)
            await #expect(throws: Failure.self) { try await cluster.produce(["?"], to: "t", at: 1) }
            try await cluster.eventually("it has twice declined to open its log") {
                try await replica.eventLoop.submit { replica.reopener.failures >= 3 }.get()
            }
            #expect(!cluster.reports(of: id, by: 1).contains(.online))
            cluster.resumeMetadata(1)
            try await awaitOnline(id, in: cluster)
            cluster.elect(1, isr: [1], of: id)
            try await cluster.awaitLeader(1, of: id)
            #expect(try await cluster.consume("t", at: 1) == values)
        }
    }

    @Test(
        "S16: records that were committed without a sync are kept, as far as they are still there",
        arguments: [false, true])
    func committedWithoutASync(isLastSegmentLost: Bool) async throws {
        try await withRecords(replicas: [1], policy: .os) { cluster, id in
            var kept = values.count
            if isLastSegmentLost {
                let last = try #require(try cluster.segments("t", at: 1).keys.max())
                try Data().write(to: URL(fileURLWithPath: "\(cluster.directory)/1/t-0/\(last)"))
                kept = try #require(Int(last.prefix(20)))
            }
            try cluster.manager(1).disks.disks[0].directory.health.fail("a sync failed")
            try await awaitOnline(id, in: cluster)
            #expect(cluster.reports(of: id, by: 1).contains(.corrupt) == isLastSegmentLost)
            cluster.elect(1, isr: [1], of: id)
            try await cluster.awaitLeader(1, of: id)
            #expect(try await cluster.consume("t", at: 1) == Array(values.prefix(kept)))
        }
    }
}

/// A sector that stays unreadable until its file is truncated.
private final class BadSector: Sendable {
    private let isBad = Mutex(true)

    var isActive: Bool { isBad.withLock { $0 } }

    func end() { isBad.withLock { $0 = false } }
}
