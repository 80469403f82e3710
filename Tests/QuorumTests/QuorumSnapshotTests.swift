import Configuration
import Essentials
import Foundation
import NIOCore
import NIOPosix
import Quorum
import Raft
import Storage
import Synchronization
import TestSupport
import Testing

/// Taking, fetching, resuming and rejecting snapshots in a running quorum.
@Suite(.serialized) struct QuorumSnapshotTests {
    /// Takes a snapshot every few batches, with equally small segments.
    static let often: @Sendable (inout QuorumOptions) -> Void = { options in
        options.snapshotBytes = 64 << 10
        options.snapshotInterval = .zero
    }

    /// Appends until each member has taken `count` snapshots and advanced its log start offset.
    func fill(
        _ cluster: QuorumCluster, _ leader: Member, until members: [Member],
        records: inout [String], bytes: Int = 4_000
    ) async throws {
        let filler = String(repeating: "x", count: bytes)
        try await eventually("the log's start moves") {
            let new = "\(records.count) \(filler)"
            _ = try await leader.propose([new])
            records.append(new)
            return try members.allSatisfy {
                try segments(cluster, $0.id).min() ?? 0 > 0 && snapshots(cluster, $0.id).count == 2
            } ? true : nil
        }
    }

    func files(_ cluster: QuorumCluster, _ id: NodeID) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: cluster.logPath(id)).sorted()
    }

    func snapshots(_ cluster: QuorumCluster, _ id: NodeID) throws -> [SnapshotID] {
        try files(cluster, id).compactMap { SnapshotFile.id(named: $0) }.filter { $0.endOffset > 0 }
    }

    func segments(_ cluster: QuorumCluster, _ id: NodeID) throws -> [Int64] {
        try files(cluster, id).filter { $0.hasSuffix(".log") }.compactMap { Int64($0.dropLast(4)) }
    }

    func has(_ records: [String], _ members: [Member]) async throws {
        try await eventually("\(records.count) records everywhere") {
            members.allSatisfy { $0.witness.account.records == records } ? true : nil
        }
        for member in members { #expect(member.witness.account.isInOrder) }
    }

    func withCluster(
        _ voterCount: Int = 3, _ body: (QuorumCluster) async throws -> Void
    ) async throws {
        let cluster = try await QuorumCluster(voterCount: voterCount)
        do {
            try await body(cluster)
        } catch {
            await cluster.remove()
            throw error
        }
        await cluster.remove()
    }

    func startAll(
        _ cluster: QuorumCluster, _ ids: [NodeID]
    ) async throws -> [Member] {
        var members: [Member] = []
        for id in ids { members.append(try await cluster.start(id, change: Self.often)) }
        return members
    }

    @Test func logPrefixIsDeletedAfterSnapshotsAndNotNeededForARestart() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3, 101])
            var records: [String] = []
            try await fill(
                cluster, try await cluster.leader(of: members), until: members, records: &records)
            try await has(records, members)
            let described = try await cluster.leader(of: members).node.onLoop { $0.describe() }
            let leading = try #require(described.leading)
            #expect(leading.logStartOffset > 0)
            let snapshot = try #require(leading.snapshot)
            #expect(snapshot.id.endOffset > leading.logStartOffset)
            #expect(snapshot.bytes ?? 0 > 0)
            for member in members { await member.stop() }

            members = try await startAll(cluster, [1, 2, 3, 101])
            try await has(records, members)
            for member in members { #expect(member.witness.account.snapshotsLoaded.count == 1) }
            let leader = try await cluster.leader(of: members)
            _ = try await leader.propose(["after"])
            try await has(records + ["after"], members)
            for member in members { await member.stop() }
        }
    }

    @Test func sameSnapshotHasTheSameBytesOnEveryNode() async throws {
        try await withCluster { cluster in
            let members = try await startAll(cluster, [1, 2, 3])
            var records: [String] = []
            try await fill(
                cluster, try await cluster.leader(of: members), until: members, records: &records)
            try await has(records, members)
            for member in members { await member.stop() }
            var seen: [String: Data] = [:]
            for id in [1, 2, 3] as [NodeID] {
                for snapshot in try snapshots(cluster, id) {
                    let name = SnapshotFile.name(of: snapshot)
                    let data = try Data(
                        contentsOf: URL(filePath: "\(cluster.logPath(id))/\(name)"))
                    #expect(seen[name] ?? data == data)
                    seen[name] = data
                }
            }
        }
    }

    @Test func nodeFarBehindAndEmptyDiskCatchUpBySnapshot() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3])
            let late = members.removeLast()
            _ = try await cluster.leader(of: members + [late])
            await late.stop()
            var records: [String] = []
            try await fill(
                cluster, try await cluster.leader(of: members), until: members, records: &records)
            // One node is far behind, one is a new controller, and one a new broker.
            let lateJoiners = try await startAll(cluster, [3, 4, 101])
            try await has(records, members + lateJoiners)
            for member in lateJoiners { #expect(member.witness.account.snapshotsLoaded.count == 1) }
            let leader = try await cluster.leader(of: members + lateJoiners)
            _ = try await leader.propose(["after"])
            records.append("after")
            try await has(records, members + lateJoiners)
            for member in members + lateJoiners { await member.stop() }
            // The fetched snapshot is enough for a restart.
            let again = try await startAll(cluster, [1, 3, 4, 101])
            try await has(records, again)
            for member in again { await member.stop() }
        }
    }

    /// Waits until a partial snapshot exists.
    func partBytes(_ cluster: QuorumCluster, _ id: NodeID, over least: Int) async throws {
        try await eventually("a partial snapshot") { () -> Bool? in
            let parts = try files(cluster, id).filter { $0.hasSuffix(".part") }
            guard let part = parts.first,
                let size = try? FileManager.default.attributesOfItem(
                    atPath: "\(cluster.logPath(id))/\(part)")[.size] as? Int
            else { return nil }
            return size > least ? true : nil
        }
    }

    @Test func brokenDownloadIsResumed() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1) { options in
                Self.often(&options)
                options.snapshotChunkBytes = 512
            }
            let leader = try await cluster.leader(of: [member])
            var records: [String] = []
            try await fill(cluster, leader, until: [member], records: &records)
            try FileManager.default.createDirectory(
                atPath: cluster.logPath(4), withIntermediateDirectories: true)
            let disk = FaultyDisk()
            let late = try await cluster.start(4, fileSystem: disk, change: Self.often)
            try await partBytes(cluster, 4, over: 4_000)
            await member.server?.stop()
            // The partial snapshot is kept while the leader is unreachable.
            try await partBytes(cluster, 4, over: 4_000)
            #expect(late.witness.account.records == [])
            let server = cluster.serve(member.node, 1)
            try await has(records, [late])
            #expect(
                disk.calls.count { $0.hasPrefix("create") && $0.hasSuffix(".checkpoint.part") } == 1
            )
            #expect(late.witness.account.snapshotsLoaded.count == 1)
            await late.stop()
            await member.node.stop()
            await server.stop()
        }
    }

    @Test func leaderThatDiesMidTransferIsReplacedByTheNext() async throws {
        try await withCluster { cluster in
            func small(_ options: inout QuorumOptions) {
                Self.often(&options)
                options.snapshotChunkBytes = 512
            }
            var members: [Member] = []
            for id in [1, 2, 3] as [NodeID] {
                members.append(try await cluster.start(id, change: small))
            }
            let behind = members.removeLast()
            _ = try await cluster.leader(of: members + [behind])
            await behind.stop()
            let leader = try await cluster.leader(of: members)
            var records: [String] = []
            try await fill(cluster, leader, until: members, records: &records)
            let late = try await cluster.start(3, change: small)
            try await partBytes(cluster, 3, over: 4_000)
            await leader.stop()
            let rest = members.filter { $0.id != leader.id } + [late]
            let next = try await cluster.leader(of: rest)
            _ = try await next.propose(["after"])
            try await has(records + ["after"], rest)
            #expect(late.witness.account.snapshotsLoaded.count == 1)
            for member in rest { await member.stop() }
        }
    }

    /// The records that follow the first snapshot are gone by the time that it is loaded.
    @Test func aLogReplacedWhileASnapshotLoadsIsHandedOutFromTheNewOne() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1, change: Self.often)
            let leader = try await cluster.leader(of: [member])
            var records: [String] = []
            try await fill(cluster, leader, until: [member], records: &records)
            var late = try await cluster.start(4, change: Self.often)
            try await has(records, [late])
            await late.stop()
            let last = try #require(try snapshots(cluster, 4).max())
            // This record is in no snapshot yet, and is delivered before the next snapshot arrives.
            _ = try await leader.propose(["between"])
            records.append("between")
            let witness = RecordingListener()
            let gate = DispatchSemaphore(value: 0)
            witness.loadGate = gate
            defer { for _ in 1...10 { gate.signal() } }
            late = try await cluster.start(4, witness: witness, change: Self.often)
            let known = try await eventually("it fetches more records") {
                let end = try await late.node.onLoop { $0.highWatermark }
                return end > last.endOffset ? end : nil
            }
            await member.server?.stop()
            try await eventually("the log's start passes what it has") {
                try await fill(cluster, leader, until: [member], records: &records)
                return try segments(cluster, 1).min() ?? 0 > known.rawValue + 100 ? true : nil
            }
            let server = cluster.serve(member.node, 1)
            try await eventually("the log is replaced") {
                try snapshots(cluster, 4).contains { $0.endOffset > known } ? true : nil
            }
            try await eventually("the log is replaced") {
                try segments(cluster, 4).min() ?? 0 > known.rawValue ? true : nil
            }
            for _ in 1...10 { gate.signal() }
            try await has(records, [late])
            #expect(late.failure.error.withLock { $0 } == nil)
            await late.stop()
            await member.node.stop()
            await server.stop()
        }
    }

    @Test(arguments: ["log-start-offset-checkpoint", "recovery-point-offset-checkpoint"])
    func aSlowDiskDoesNotBlockWhileTheLogStartAdvances(file: String) async throws {
        try await withCluster(1) { cluster in
            let disk = FaultyDisk()
            let member = try await cluster.start(1, fileSystem: disk, change: Self.often)
            let leader = try await cluster.leader(of: [member])
            disk.hold { $0.isSync && $0.path.contains(file) }
            let filler = String(repeating: "x", count: 4_000)
            var records: [String] = []
            try await eventually("the log's start is checkpointed") {
                records.append("\(records.count) \(filler)")
                _ = try await leader.propose([records[records.count - 1]])
                return disk.heldCount > 0 ? true : nil
            }
            // The log start offset is still being checkpointed.
            _ = try await leader.propose(["meanwhile"])
            records.append("meanwhile")
            try await has(records, [member])
            #expect(disk.timeoutCount == 0)
            if file.hasPrefix("log-start") { #expect(try segments(cluster, 1).min() == 0) }
            disk.release()
            try await fill(cluster, leader, until: [member], records: &records)
            await member.stop()
            let again = try await cluster.start(1, change: Self.often)
            try await has(records, [again])
            await again.stop()
        }
    }

    @Test func fullDiskDuringASnapshotLeavesTheLogAlone() async throws {
        try await withCluster(1) { cluster in
            let disk = FaultyDisk()
            disk.fail {
                $0.operation == "write" && $0.path.contains(".checkpoint.part") ? ENOSPC : nil
            }
            let member = try await cluster.start(1, fileSystem: disk, change: Self.often)
            let leader = try await cluster.leader(of: [member])
            var records: [String] = []
            for index in 0..<60 {
                records.append("\(index) " + String(repeating: "y", count: 4_000))
                _ = try await leader.propose([records[index]])
            }
            try await has(records, [member])
            try await eventually("a snapshot failed") { disk.failureCount > 0 ? true : nil }
            #expect(try snapshots(cluster, 1) == [])
            #expect(member.failure.error.withLock { $0 } == nil)
            #expect(member.witness.account.epochsLed.count == 1)
            disk.fail(nil)
            // The node retries automatically.
            try await eventually("a snapshot") {
                try snapshots(cluster, 1).isEmpty ? nil : true
            }
            #expect(try files(cluster, 1).allSatisfy { !$0.hasSuffix(".part") })
            await member.stop()
        }
    }

    @Test func fullDiskDuringALogStartCheckpointIsRecoverable() async throws {
        try await withCluster(1) { cluster in
            let disk = FaultyDisk()
            disk.fail {
                $0.isSync && $0.path.contains("log-start-offset-checkpoint.tmp") ? ENOSPC : nil
            }
            let member = try await cluster.start(1, fileSystem: disk, change: Self.often)
            let leader = try await cluster.leader(of: [member])
            let filler = String(repeating: "x", count: 4_000)
            try await eventually("the checkpoint fails") {
                _ = try? await leader.propose([filler])
                return disk.failureCount > 0 ? true : nil
            }
            disk.fail(nil)
            try await eventually("it leads again") {
                (try? await leader.propose(["after"])).map { _ in true }
            }
            try await eventually("it continues") {
                member.witness.account.records.last == "after" ? true : nil
            }
            #expect(member.failure.error.withLock { $0 } == nil)
            // A failed sync may have lost records, so the node must not rejoin.
            disk.fail { $0.isSync && $0.path.contains(".log") ? EIO : nil }
            _ = try? await leader.propose(["lost"])
            try await eventually("the node fails") { member.failure.error.withLock { $0 } }
            #expect(!member.witness.account.epochFell)
            disk.fail(nil)
            await member.stop()
        }
    }

    @Test func observerThatLosesItsLogWhileItRunsRecovers() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1, change: Self.often)
            let leader = try await cluster.leader(of: [member])
            var records: [String] = []
            try await fill(cluster, leader, until: [member], records: &records)
            let disk = FaultyDisk()
            let broker = try await cluster.start(101, fileSystem: disk, change: Self.often)
            // These records are in no snapshot of the leader.
            for name in ["a", "b", "c"] {
                _ = try await leader.propose([name])
                records.append(name)
            }
            try await has(records, [broker])
            disk.fail { $0.operation == "write" && $0.path.contains(".log") ? ENOSPC : nil }
            for id in try snapshots(cluster, 101) {
                try FileManager.default.removeItem(
                    atPath: "\(cluster.logPath(101))/\(SnapshotFile.name(of: id))")
            }
            _ = try await leader.propose(["d"])
            records.append("d")
            try await eventually("it can't be written") { disk.failureCount > 0 ? true : nil }
            disk.fail(nil)
            try await has(records, [broker])
            _ = try await leader.propose(["after"])
            try await has(records + ["after"], [broker])
            #expect(broker.failure.error.withLock { $0 } == nil)
            await broker.stop()
            await member.stop()
        }
    }
}
