import Essentials
import Foundation
import Raft
import Storage
import Testing

@testable import Quorum

/// A controller with a corrupt log or snapshot refetches it from the leader (R27).
extension QuorumSnapshotTests {
    /// Flips one bit in a file of the metadata log, where it holds `text`.
    private func flip(_ text: String, in name: String, of id: NodeID, _ cluster: QuorumCluster)
        throws
    {
        let url = URL(filePath: "\(cluster.logPath(id))/\(name)")
        let content = try Data(contentsOf: url)
        let position = try #require(content.firstRange(of: Data(text.utf8))).lowerBound
        let file = try FileHandle(forWritingTo: url)
        try file.seek(toOffset: UInt64(position))
        try file.write(contentsOf: [content[position] ^ 1])
        try file.close()
    }

    private var firstSegment: String { "00000000000000000000.log" }

    private func isQuarantined(_ id: NodeID, _ cluster: QuorumCluster) -> Bool {
        FileManager.default.fileExists(
            atPath: "\(cluster.path(id))/\(LogDirectory.corruptMetadataFolder)")
    }

    @Test("Q19") func aCorruptLogIsKeptUntilThereIsALeaderAndThenRefetched() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3])
            let leader = try await cluster.leader(of: members)
            for record in ["first", "second"] { _ = try await leader.propose([record]) }
            try await has(["first", "second"], members)
            for member in members { await member.stop() }
            try flip("first", in: firstSegment, of: 1, cluster)

            members = try await startAll(cluster, [1, 2])
            let problems = try await members[0].node.onLoop { $0.problems.map(\.text) }
            #expect(problems.first?.contains("does not vote") == true)
            #expect(!isQuarantined(1, cluster))
            members += try await startAll(cluster, [3])
            try await has(["first", "second"], members)
            #expect(isQuarantined(1, cluster))

            // It votes again: the other two have no majority without it.
            let repaired = members[0]
            try await eventually("the repair") {
                try await repaired.node.onLoop { $0.problems.isEmpty ? true : nil }
            }
            let second = try await cluster.leader(of: members)
            await second.stop()
            members.removeAll { $0.id == second.id }
            _ = try await cluster.leader(of: members).propose(["third"])
            try await has(["first", "second", "third"], members)
            for member in members { await member.stop() }
        }
    }

    @Test func aCorruptSnapshotIsRefetched() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3])
            let leader = try await cluster.leader(of: members)
            var records: [String] = []
            try await fill(cluster, leader, until: members, records: &records)
            try await has(records, members)
            let index = try #require(members.firstIndex { $0.id != leader.id })
            let id = members[index].id
            await members[index].stop()
            let newest = try #require(try snapshots(cluster, id).max())
            try flip("9 xxx", in: SnapshotFile.name(of: newest), of: id, cluster)
            members[index] = try await cluster.start(id, change: Self.often)
            try await has(records, members)
            #expect(isQuarantined(id, cluster))
            for member in members { await member.stop() }

            // Without a readable bound it can't know that the refetch had finished.
            try Data("garbage".utf8).write(
                to: URL(filePath: "\(cluster.path(id))/\(AcknowledgedEnd.fileName)"))
            let alone = try await cluster.start(id, change: Self.often)
            let problems = try await alone.node.onLoop { $0.problems.map(\.text) }
            #expect(problems.first?.contains("lost") == true)
            await alone.stop()
        }
    }

    @Test func aLeaderWithACorruptSnapshotDoesNotKeepANewBrokerOut() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3])
            let leader = try await cluster.leader(of: members)
            var records: [String] = []
            try await fill(cluster, leader, until: members, records: &records)
            try await has(records, members)
            for id in try snapshots(cluster, leader.id) {
                // The older snapshot may be removed at this moment.
                try? flip("9 xxx", in: SnapshotFile.name(of: id), of: leader.id, cluster)
            }
            members += try await startAll(cluster, [101])
            try await has(records, members)
            for member in members { await member.stop() }
        }
    }

    @Test func aLeaderThatCannotServeItsLogStepsDownAndRefetchesIt() async throws {
        try await withCluster { cluster in
            var members = try await startAll(cluster, [1, 2, 3])
            let writer = try await cluster.leader(of: members)
            for record in ["first", "second"] { _ = try await writer.propose([record]) }
            try await has(["first", "second"], members)
            // After a restart the records are served from the disk, and not from memory.
            for member in members { await member.stop() }
            members = try await startAll(cluster, [1, 2, 3])
            try await has(["first", "second"], members)
            let leader = try await cluster.leader(of: members)
            try flip("first", in: firstSegment, of: leader.id, cluster)
            members += try await startAll(cluster, [101])
            try await has(["first", "second"], members)
            try await eventually("the quarantine") {
                isQuarantined(leader.id, cluster) ? true : nil
            }
            _ = try await cluster.leader(of: members).propose(["third"])
            try await has(["first", "second", "third"], members)
            for member in members { await member.stop() }
        }
    }

    @Test func aLeaderThatTheQuorumNeedsOffersASnapshotPastItsCorruptLog() async throws {
        try await withCluster(1) { cluster in
            var members = try await startAll(cluster, [1])
            let writer = try await cluster.leader(of: members)
            for record in ["first", "second"] { _ = try await writer.propose([record]) }
            // After a restart the records are served from the disk, and not from memory.
            await writer.stop()
            members = try await startAll(cluster, [1])
            try await has(["first", "second"], members)
            try flip("first", in: firstSegment, of: 1, cluster)
            members += try await startAll(cluster, [101])
            try await has(["first", "second"], members)
            #expect(try !snapshots(cluster, 1).isEmpty)
            #expect(!isQuarantined(1, cluster))
            for member in members { await member.stop() }
        }
    }
}
