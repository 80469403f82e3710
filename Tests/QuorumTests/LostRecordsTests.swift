import Configuration
import Essentials
import Foundation
import Raft
import Storage
import Testing

@testable import Quorum

/// A voter that lost acknowledged records elects no leader that lacks them.
@Suite(.serialized) struct LostRecordsTests {
    private func withCluster(_ body: (QuorumCluster) async throws -> Void) async throws {
        let cluster = try await QuorumCluster(voterCount: 3)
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

    /// Commits two records on two of three voters, then stops all of them, in `epoch` at most.
    private func leaveOneBehind(
        _ cluster: QuorumCluster
    ) async throws -> (full: [NodeID], behind: NodeID, epoch: LeaderEpoch) {
        var members: [Member] = []
        for id in [1, 2, 3] as [NodeID] { members.append(try await cluster.start(id)) }
        let leader = try await cluster.leader(of: members)
        _ = try await leader.propose(["old"])
        try await has(["old"], members)
        let behind = try #require(members.last { $0.id != leader.id })
        await behind.stop()
        members.removeAll { $0.id == behind.id }
        for record in ["new", "newer"] { _ = try await leader.propose([record]) }
        try await has(["old", "new", "newer"], members)
        var epoch = LeaderEpoch.none
        for member in members {
            await member.stop()
            epoch = max(epoch, try await member.node.onLoop { $0.lastEpoch })
        }
        return (members.map(\.id), behind.id, epoch)
    }

    /// Starts two voters, one of which has lost records, and later the voter that has all records.
    private func elect(
        _ cluster: QuorumCluster, corrupted: NodeID, behind: NodeID, whole: NodeID,
        after epoch: LeaderEpoch
    ) async throws {
        var members = [try await cluster.start(corrupted), try await cluster.start(behind)]
        // Many election timeouts.
        try await Task.sleep(for: .seconds(3))
        for member in members {
            // A voter periodically returns to its last leader and names it. A candidate with enough pre-votes would
            // have started a newer epoch.
            let account = member.witness.account
            #expect(account.epochsLed == [] && account.leader != member.id)
            #expect(account.leaderEpoch <= epoch)
        }
        members.append(try await cluster.start(whole))
        try await has(["old", "new", "newer"], members)
        // The voter has recovered its records, and votes again.
        let last = members.removeLast()
        await last.stop()
        _ = try await cluster.leader(of: members).propose(["newest"])
        try await has(["old", "new", "newer", "newest"], members)
        for member in members { await member.stop() }
    }

    @Test func aVoterThatLostItsTailRejectsShorterLogs() async throws {
        try await withCluster { cluster in
            let (full, behind, epoch) = try await leaveOneBehind(cluster)
            let directory = try LogDirectory.open(cluster.path(full[0]))
            let (log, _) = try directory.openLog(LogDirectory.metadataFolder)
            try log.truncate(to: log.logEndOffset + -2)
            try directory.closeLog(log)
            try directory.close(clean: true)
            try await elect(
                cluster, corrupted: full[0], behind: behind, whole: full[1], after: epoch)
        }
    }

    @Test func aDiskFormattedWithItsOldIDsElectsNoLeader() async throws {
        try await withCluster { cluster in
            let (full, behind, epoch) = try await leaveOneBehind(cluster)
            try FileManager.default.removeItem(atPath: cluster.path(full[0]))
            try BootstrapSnapshot.write(
                to: cluster.path(full[0]),
                voters: VoterSet(
                    cluster.voters.map { id in
                        Voter(
                            id: id, directory: cluster.directory(of: id),
                            host: cluster.endpoint(id).host, port: cluster.endpoint(id).port)
                    }), records: [])
            try await elect(
                cluster, corrupted: full[0], behind: behind, whole: full[1], after: epoch)
        }
    }

    /// The other two voters are permanently lost, and the operator has enabled unsafe recovery.
    @Test func aFormattedDiskVotesOnceUnsafeRecoveryIsEnabled() async throws {
        try await withCluster { cluster in
            let (full, _, _) = try await leaveOneBehind(cluster)
            try FileManager.default.removeItem(atPath: "\(cluster.path(full[0]))/quorum-state")
            let whole = try await cluster.start(full[1])
            try ControllerDisk.enableUnsafeRecovery(
                in: cluster.path(full[0]), clusterID: cluster.clusterID)
            let accepted = try await cluster.start(full[0])
            try await has(["old", "new", "newer"], [whole, accepted])
            for member in [whole, accepted] { await member.stop() }
        }
    }
}
