import Configuration
import Essentials
import Foundation
import NIOCore
import Raft
import Records
import Storage
import Synchronization
import Testing

@testable import Quorum

/// A broker detects that the metadata log differs from the one that it has followed.
@Suite(.serialized) struct ReplacedQuorumTests {
    private let committed = ObservedCommit(
        endOffset: 40, epoch: 3,
        batch: ObservedCommit.Batch(baseOffset: 38, epochBefore: 2, checksum: 7))

    private func fetchResponse(_ outcome: FetchResponse.Outcome) -> FetchResponse {
        FetchResponse(epoch: 4, leader: 1, outcome: outcome)
    }

    private func header(
        _ base: Offset, count: Int32 = 2, epoch: LeaderEpoch = 3, crc: UInt32 = 7
    ) throws -> RecordBatchHeader {
        var builder = RecordBatchBuilder()
        for _ in 0..<count { builder.append(key: nil, value: ByteBuffer(), timestamp: 0) }
        let batch = builder.finish(baseOffset: base, leaderEpoch: epoch)
        var header = try #require(try RecordBatches.headers(of: batch).first)
        header.crc = crc
        return header
    }

    @Test func aLeaderIsVerifiedByTheLastCommittedBatch() throws {
        let records = fetchResponse(.records([], highWatermark: 50, logStartOffset: 0))
        #expect(committed.compare(with: records, first: try header(38)) == .same)
        for other in [
            try header(38, crc: 8), try header(38, epoch: 4), try header(38, count: 3), nil,
        ] {
            guard case .different = committed.compare(with: records, first: other) else {
                Issue.record("\(String(describing: other)) is taken for the same batch")
                continue
            }
        }
    }

    @Test func aLeaderThatLacksCommittedRecordsBelongsToAnotherQuorum() {
        let diverging = fetchResponse(.diverging(EpochEnd(epoch: 2, endOffset: 30)))
        guard case .different = committed.compare(with: diverging, first: nil) else {
            Issue.record("a log that ends before is taken for the same")
            return
        }
        let older = fetchResponse(.snapshot(SnapshotID(endOffset: 39, epoch: 3)))
        guard case .different = committed.compare(with: older, first: nil) else {
            Issue.record("a snapshot that ends before is taken for the same")
            return
        }
        let newer = fetchResponse(.snapshot(SnapshotID(endOffset: 40, epoch: 3)))
        #expect(committed.compare(with: newer, first: nil) == .same)
        #expect(committed.compare(with: fetchResponse(.notLeader), first: nil) == .unknown)
    }

    @Test func commitCheckpointIsReadBackUnlessCorrupt() throws {
        let directory = FileManager.default.temporaryDirectory
            .appending(path: "millrace-commit-\(UUID().uuidString)").path
        let fileSystem: any FileSystem = .local
        try fileSystem.makeDirectories(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        #expect(try ObservedCommit.read(from: directory, fileSystem) == nil)
        for commit in [committed, ObservedCommit(SnapshotID(endOffset: 5, epoch: 1))] {
            try commit.write(to: directory, fileSystem)
            #expect(try ObservedCommit.read(from: directory, fileSystem) == commit)
        }
        let path = "\(directory)/\(ObservedCommit.fileName)"
        let bytes = try #require(try fileSystem.readFile(path))
        for index in bytes.indices {
            var corrupted = bytes
            corrupted[index] ^= 1
            #expect(ObservedCommit(decoding: corrupted) == nil, "byte \(index)")
        }
    }

    // MARK: With a quorum

    private func withCluster(_ body: (QuorumCluster) async throws -> Void) async throws {
        let cluster = try await QuorumCluster(voterCount: 1)
        do {
            try await body(cluster)
        } catch {
            await cluster.remove()
            throw error
        }
        await cluster.remove()
    }

    private func has(_ records: [String], _ members: [Member]) async throws {
        try await eventually("\(records.suffix(3)) everywhere") {
            members.allSatisfy { $0.witness.account.records == records } ? true : nil
        }
    }

    /// The controller's disk is lost, and it is formatted again with the same ids.
    private func replaceQuorum(_ cluster: QuorumCluster) throws {
        try FileManager.default.removeItem(atPath: cluster.path(1))
        try BootstrapSnapshot.write(
            to: cluster.path(1),
            voters: VoterSet([
                Voter(
                    id: 1, directory: cluster.directory(of: 1), host: cluster.endpoint(1).host,
                    port: cluster.endpoint(1).port)
            ]), records: [])
    }

    private func files(_ directory: String) throws -> [String: Data] {
        let names = try FileManager.default.subpathsOfDirectory(atPath: directory)
        return Dictionary(
            uniqueKeysWithValues: names.filter { $0.hasSuffix(".log") }.map {
                ($0, FileManager.default.contents(atPath: "\(directory)/\($0)") ?? Data())
            })
    }

    private func expectRejection(_ member: Member) async throws {
        let error = try await eventually("the broker fails") {
            member.failure.error.withLock { $0 }
        }
        guard case .replacedQuorum? = error as? QuorumError else {
            Issue.record("\(error)")
            return
        }
    }

    /// - Parameter count: how many records the new log gets; with many it is longer than the old one.
    @Test(arguments: [0, 9])
    func aStartingBrokerRejectsAReformattedQuorum(count: Int) async throws {
        try await withCluster { cluster in
            var controller = try await cluster.start(1)
            var broker = try await cluster.start(101)
            _ = try await cluster.leader(of: [controller]).propose(["one", "two"])
            try await has(["one", "two"], [controller, broker])
            await broker.stop()
            await controller.stop()
            let before = try files(cluster.path(101))

            try replaceQuorum(cluster)
            controller = try await cluster.start(1)
            let leader = try await cluster.leader(of: [controller])
            for index in 0..<count { _ = try await leader.propose(["new \(index)"]) }
            broker = try await cluster.start(101)
            try await expectRejection(broker)
            #expect(broker.witness.account.records == [])
            #expect(broker.witness.account.leader == nil)
            await broker.stop()
            #expect(try files(cluster.path(101)) == before)

            let moved = try ObserverCopy.quarantine(
                in: cluster.path(101), logDirectories: [], timestamp: 1)
            #expect(moved.count == 2)
            broker = try await cluster.start(101)
            try await has((0..<count).map { "new \($0)" }, [broker])
            try await eventually("it follows") { broker.witness.account.leader }
            await broker.stop()
            await controller.stop()
        }
    }

    /// The old quorum was in a later epoch than the new one, as after some elections.
    @Test func aRunningBrokerRejectsAReplacedQuorum() async throws {
        try await withCluster { cluster in
            for _ in 0..<2 {
                let controller = try await cluster.start(1)
                _ = try await cluster.leader(of: [controller])
                await controller.stop()
            }
            var controller = try await cluster.start(1)
            let broker = try await cluster.start(101)
            _ = try await cluster.leader(of: [controller]).propose(["one"])
            try await has(["one"], [controller, broker])
            await controller.stop()
            try replaceQuorum(cluster)
            controller = try await cluster.start(1)
            _ = try await cluster.leader(of: [controller]).propose(["other"])
            try await expectRejection(broker)
            #expect(broker.witness.account.records == ["one"])
            await broker.stop()
            await controller.stop()
        }
    }

    @Test func aBrokerThatLostItsCopyFetchesItAgain() async throws {
        try await withCluster { cluster in
            let controller = try await cluster.start(1)
            var broker = try await cluster.start(101)
            _ = try await cluster.leader(of: [controller]).propose(["one", "two"])
            try await has(["one", "two"], [broker])
            await broker.stop()
            try FileManager.default.removeItem(atPath: cluster.logPath(101))
            broker = try await cluster.start(101)
            try await has(["one", "two"], [broker])
            await broker.stop()
            await controller.stop()
        }
    }
}
