import Configuration
import Controller
import Essentials
import Foundation
import Metadata
import NIOCore
import RPC
import Storage
import Testing

@testable import Replicas

/// The detection and repair of corrupt logs.
@Suite(.timeLimit(.minutes(10))) struct CorruptReplicaTests {
    private static let rounds = 12

    /// Three brokers whose replicas of `t` have several segments each, with committed records.
    private func withRecords(
        _ body: (ReplicaCluster, TopicPartition) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(configure: { $0.node.segmentBytes = 300 }) { cluster in
            let topic = try cluster.createTopic("t")
            for round in 0..<Self.rounds {
                _ = try await cluster.produce([value(round)], to: "t", at: 1)
            }
            let id = TopicPartition(topic: topic, partition: 0)
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
            try await body(cluster, id)
        }
    }

    private func value(_ round: Int) -> String { "\(round)-" + String(repeating: "x", count: 60) }

    private func untilEqual(
        _ cluster: ReplicaCluster, end: Offset,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        try await cluster.eventually("all replicas are equal", sourceLocation: sourceLocation) {
            for broker in [1, 2, 3] as [NodeID] {
                let status = try await cluster.status("t", at: broker)
                guard status.end == end, status.durable == end else { return false }
            }
            return try cluster.segments("t", at: 1) == cluster.segments("t", at: 2)
                && cluster.segments("t", at: 1) == cluster.segments("t", at: 3)
        }
    }

    /// Flips a bit in the second segment that `broker` has.
    private func flip(_ position: Int, of broker: NodeID, in cluster: ReplicaCluster) throws {
        let names = try cluster.segments("t", at: broker).keys.sorted()
        let path = "\(cluster.directory)/\(broker)/t-0/\(names[1])"
        let handle = try #require(FileHandle(forUpdatingAtPath: path))
        defer { try? handle.close() }
        try handle.seek(toOffset: UInt64(position))
        var byte = try #require(try handle.read(upToCount: 1))
        byte[byte.startIndex] ^= 0x10
        try handle.seek(toOffset: UInt64(position))
        try handle.write(contentsOf: byte)
    }

    @Test(
        "D6, S4: a follower that opens a corrupt log reports it, and refetches the corrupt part",
        arguments: [16, 75])
    func followerRefetchesALogThatIsCorruptAtStartup(position: Int) async throws {
        try await withRecords { cluster, id in
            await cluster.stop(2)
            cluster.elect(1, isr: [1, 3], of: id)
            try flip(position, of: 2, in: cluster)
            // Forces a full recovery.
            for name in [".clean-shutdown", "recovery-point-offset-checkpoint"] {
                try FileManager.default.removeItem(atPath: "\(cluster.directory)/2/\(name)")
            }
            try await cluster.start(2)
            try await cluster.eventually("it is back in sync") {
                try cluster.partition(id).isr.contains(2)
                    && cluster.reports(of: id, by: 2).last == .online
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
        }
    }

    @Test("A corrupt replica that may be the last one keeps its log")
    func lastReplica() async throws {
        try await withRecords { cluster, id in
            await cluster.stop(2)
            let before = try cluster.segments("t", at: 2)
            try flip(16, of: 2, in: cluster)
            let corrupt = try cluster.segments("t", at: 2)
            #expect(before != corrupt)
            for name in [".clean-shutdown", "recovery-point-offset-checkpoint"] {
                try FileManager.default.removeItem(atPath: "\(cluster.directory)/2/\(name)")
            }
            // The controller's state when no other replica is left.
            cluster.commit([
                .partitionChange(
                    PartitionChange(
                        id: id, isr: [], eligibleLeaderReplicas: [2],
                        leader: PartitionChange.NewLeader.none))
            ])
            try await cluster.start(2)
            try await cluster.eventually("it is reported") {
                cluster.reports(of: id, by: 2).contains(.corrupt)
            }
            #expect(try cluster.segments("t", at: 2) == corrupt)
            // Another replica leads, but this one is still in the ELR.
            cluster.elect(1, isr: [1, 3], of: id)
            try await cluster.eventually("it is reported again") {
                cluster.reports(of: id, by: 2).count { $0 == .corrupt } >= 2
            }
            #expect(try cluster.segments("t", at: 2) == corrupt)
            cluster.commit([.partitionChange(PartitionChange(id: id, eligibleLeaderReplicas: []))])
            try await cluster.eventually("it is fetched again") {
                try cluster.partition(id).isr.contains(2)
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
        }
    }

    @Test("A leader that reads a corrupt header loses its leadership, and is repaired")
    func leaderReadsCorruption() async throws {
        try await withRecords { cluster, id in
            // The restart clears the cache.
            await cluster.stop(1)
            try flip(16, of: 1, in: cluster)
            try await cluster.start(1)
            cluster.elect(1, isr: [1, 2, 3], of: id)
            try await cluster.eventually("its records are read") {
                guard let replica = try cluster.manager(1).replica(topic: "t", partition: 0) else {
                    return false
                }
                // The repair may have completed before this check.
                guard cluster.reports(of: id, by: 1).isEmpty else { return true }
                return try await replica.eventLoop.submit {
                    for offset in 0..<Int64(Self.rounds) where replica.leader != nil {
                        ReplicaRead(
                            of: replica, from: Offset(offset), maxBytes: 10,
                            currentLeaderEpoch: nil, owner: ObjectIdentifier(replica)
                        ) { _ in }.start()
                    }
                    return replica.offlineReason != nil
                }.get()
            }
            try await cluster.eventually("another leads, and it is back in sync") {
                let state = try cluster.partition(id)
                return state.leader != 1 && state.isr.contains(1)
                    && cluster.reports(of: id, by: 1).last == .online
            }
            let leader = try #require(try cluster.partition(id).leader)
            _ = try await cluster.produce([value(99)], to: "t", at: leader)
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds) + 1))
        }
    }

    @Test(
        "D6: a leader verifies records that a follower rejects, and loses its leadership"
    )
    func leaderVerifiesRecordsThatAFollowerRejects() async throws {
        try await withRecords { cluster, id in
            await cluster.stop(2)
            await cluster.stop(1)
            // Corrupts the records, not the header.
            try flip(75, of: 1, in: cluster)
            try await cluster.start(1)
            cluster.elect(1, isr: [1, 3], of: id)
            // A replica that starts from nothing fetches everything.
            try FileManager.default.removeItem(atPath: "\(cluster.directory)/2")
            try await cluster.start(2)
            try await cluster.eventually("3 leads, and all are back in sync") {
                let state = try cluster.partition(id)
                return state.leader == 3 && Set(state.isr) == [1, 2, 3]
                    && cluster.reports(of: id, by: 1).last == .online
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
        }
    }

    @Test("D6: the scrubber finds unread corruption on a follower, which is then repaired")
    func scrubbing() async throws {
        try await ReplicaCluster.run(
            configure: { options in
                options.node.segmentBytes = 300
                options.scrubber = LogScrubber.Options(
                    maxBytesPerSecond: 1 << 30, pause: .milliseconds(50))
            }
        ) { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            for round in 0..<Self.rounds {
                _ = try await cluster.produce([value(round)], to: "t", at: 1)
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
            #expect(cluster.reports(of: id, by: 2) == [])
            try flip(75, of: 2, in: cluster)
            try await cluster.eventually("it is found, and the replica back in sync") {
                let reports = cluster.reports(of: id, by: 2)
                return try reports.contains(.corrupt) && reports.last == .online
                    && cluster.partition(id).isr.contains(2)
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
        }
    }

    @Test(
        "D6: a replica whose folder is removed goes offline, and returns with all records"
    )
    func removedFolder() async throws {
        try await withRecords { cluster, id in
            try FileManager.default.removeItem(atPath: "\(cluster.directory)/1/t-0")
            var round = Self.rounds
            try await cluster.eventually("the loss is noticed") {
                let leader = try #require(try cluster.partition(id).leader)
                _ = try? await cluster.produce([value(round)], to: "t", at: leader)
                round += 1
                return cluster.reports(of: id, by: 1).contains(.corrupt)
            }
            try await cluster.eventually("it is back in sync") {
                try cluster.partition(id).isr.contains(1)
                    && cluster.reports(of: id, by: 1).last == .online
            }
            #expect(try cluster.manager(1).disks.disks.allSatisfy { !$0.hasFailed })
            let leader = try #require(try cluster.partition(id).leader)
            try await untilEqual(cluster, end: try await cluster.status("t", at: leader).end)
        }
    }

    @Test("A replica that has lost its folder recovers even if its partition is empty")
    func removedFolderOfAnEmptyPartition() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            try await cluster.eventually("the log is there") {
                try await cluster.status("t", at: 2).end == 0
            }
            try FileManager.default.removeItem(atPath: "\(cluster.directory)/2/t-0")
            let replica = try #require(try cluster.manager(2).replica(topic: "t", partition: 0))
            replica.eventLoop.execute { replica.repair.foundCorruption("the folder is gone") }
            try await cluster.eventually("it is back in sync") {
                let reports = cluster.reports(of: id, by: 2)
                return try reports.contains(.corrupt) && reports.last == .online
                    && cluster.partition(id).isr.contains(2)
            }
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            try await untilEqual(cluster, end: 1)
        }
    }

    @Test("An epoch that appears only in a corrupt header counts as corruption across restarts")
    func corruptEpoch() async throws {
        try await withRecords { cluster, id in
            await cluster.stop(2)
            // Without a leader to fetch from, the log is not repaired.
            cluster.commit([
                .partitionChange(
                    PartitionChange(id: id, isr: [1, 3], leader: PartitionChange.NewLeader.none))
            ])
            let name = try #require(try cluster.segments("t", at: 2).keys.max())
            let url = URL(fileURLWithPath: "\(cluster.directory)/2/t-0/\(name)")
            var bytes = [UInt8](try Data(contentsOf: url))
            var last = 0
            while true {
                let length = bytes[(last + 8)..<(last + 12)].reduce(0) { $0 << 8 | Int($1) }
                guard last + 12 + length < bytes.count else { break }
                last += 12 + length
            }
            bytes[last + 15] ^= 0x10
            try Data(bytes).write(to: url)
            for name in [".clean-shutdown", "recovery-point-offset-checkpoint"] {
                try FileManager.default.removeItem(atPath: "\(cluster.directory)/2/\(name)")
            }
            for start in 1...3 {
                try await cluster.start(2)
                try await cluster.eventually("it is reported after start \(start)") {
                    cluster.reports(of: id, by: 2).count { $0 == .corrupt } >= start
                }
                if start < 3 { await cluster.stop(2) }
            }
            #expect(!cluster.reports(of: id, by: 2).contains(.offline))
            cluster.elect(1, isr: [1, 3], of: id)
            try await cluster.eventually("it is back in sync") {
                try cluster.partition(id).isr.contains(2)
            }
            try await untilEqual(cluster, end: Offset(Int64(Self.rounds)))
        }
    }

    /// Reads at `offset` as a consumer does.
    private func read(
        _ offset: Offset, at broker: NodeID, in cluster: ReplicaCluster
    ) async throws -> Result<FetchOutcome, Failure> {
        guard let replica = try cluster.manager(broker).replica(topic: "t", partition: 0) else {
            return .failure(Failure(.leaderNotAvailable, "not open yet"))
        }
        return await withCheckedContinuation { continuation in
            replica.eventLoop.execute {
                ReplicaRead(
                    of: replica, from: offset, maxBytes: 1, currentLeaderEpoch: nil,
                    owner: ObjectIdentifier(replica)
                ) { continuation.resume(returning: $0) }.start()
            }
        }
    }

    @Test(
        "A sole replica serves its intact records, and names the corrupt range and where to resume",
        arguments: [16, 75])
    func onlyReplica(position: Int) async throws {
        try await ReplicaCluster.run(brokers: [1, 2], configure: { $0.node.segmentBytes = 300 }) {
            cluster in
            let topic = try cluster.createTopic("t", replicas: [1])
            let id = TopicPartition(topic: topic, partition: 0)
            for round in 0..<Self.rounds {
                _ = try await cluster.produce([value(round)], to: "t", at: 1)
            }
            await cluster.stop(1)
            let bad = try cluster.segments("t", at: 1).keys.sorted()[1]
            let first = Offset(try #require(Int64(bad.prefix(20))))
            try flip(position, of: 1, in: cluster)
            try await cluster.start(1)
            var message = ""
            try await cluster.eventually("the corrupt records are reported") {
                guard case .failure(let error) = try await read(first, at: 1, in: cluster) else {
                    return false
                }
                message = error.message
                return error.status == .dataLoss && !error.isRetriable
            }
            #expect(message.contains("from offset \(first) "))
            // All records before the corruption, and from the named offset on, are readable.
            let next = try #require(
                message.split(separator: "resume from offset ").last?.prefix { $0.isNumber })
            for offset in Array(0..<first.rawValue) + Array(try #require(Int64(next))..<12) {
                let outcome = try await read(Offset(offset), at: 1, in: cluster).get()
                #expect(outcome.end.map { $0 > Offset(offset) } == true)
            }
            _ = try await cluster.produce(["new"], to: "t", at: 1)
            #expect(cluster.reports(of: id, by: 1) == [])
            // Once another replica could serve, this one is verified and repaired.
            cluster.commit([
                .partitionChange(PartitionChange(id: id, replicas: [1, 2], isr: [1, 2]))
            ])
            try await cluster.eventually("the corruption is reported") {
                cluster.reports(of: id, by: 1).contains(.corrupt)
            }
        }
    }
}
