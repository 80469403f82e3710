import Configuration
import Essentials
import Foundation
import Logging
import NIOCore
import NIOPosix
import Raft
import Storage
import Synchronization
import TestSupport
import Testing

@testable import Quorum

/// Complete nodes with real files and threads, which the Raft simulator does not cover.
@Suite(.serialized) struct QuorumNodeTests {
    private func has(_ records: [String], _ members: [Member]) async throws {
        try await eventually("\(records.suffix(3)) everywhere") {
            members.allSatisfy { $0.witness.account.records == records } ? true : nil
        }
        for member in members { #expect(member.witness.account.isInOrder) }
    }

    private func withCluster(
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

    @Test func committedRecordsReachEveryVoterAndObserver() async throws {
        try await withCluster { cluster in
            var members: [Member] = []
            for id in [1, 2, 3, 101] as [NodeID] { members.append(try await cluster.start(id)) }
            let leader = try await cluster.leader(of: members)
            var records: [String] = []
            for batch in 0..<20 {
                let new = (0...batch % 3).map { "batch \(batch), record \($0)" }
                _ = try await leader.propose(new)
                records += new
            }
            try await has(records, members)
            let described = try await leader.node.onLoop { $0.describe() }
            #expect(described.leader == leader.id)
            let leading = try #require(described.leading)
            #expect(leading.voters.map(\.id) == [1, 2, 3])
            #expect(leading.observers.map(\.id) == [101])
            #expect(leading.highWatermark == leading.voters.compactMap(\.logEndOffset).max())
            for member in members { await member.stop() }
        }
    }

    @Test func anotherLeaderTakesOverAndTheOldOneRejoins() async throws {
        try await withCluster { cluster in
            var members: [Member] = []
            for id in [1, 2, 3, 101] as [NodeID] { members.append(try await cluster.start(id)) }
            let first = try await cluster.leader(of: members)
            let firstEpoch = try #require(first.witness.account.leading)
            _ = try await first.propose(["before"])
            try await has(["before"], members)

            await first.stop()
            members.removeAll { $0.id == first.id }
            let second = try await cluster.leader(of: members)
            let secondEpoch = try #require(second.witness.account.leading)
            #expect(secondEpoch > firstEpoch)
            _ = try await second.propose(["after"])
            try await has(["before", "after"], members)

            members.append(try await cluster.start(first.id))
            try await has(["before", "after"], members)
            #expect(second.witness.account.leading == secondEpoch)
            for member in members { await member.stop() }
        }
    }

    @Test func unreachableLeaderIsReplacedAndFollows() async throws {
        try await withCluster { cluster in
            var members: [Member] = []
            for id in [1, 2, 3, 101] as [NodeID] { members.append(try await cluster.start(id)) }
            let first = try await cluster.leader(of: members)
            _ = try await first.propose(["before"])
            try await has(["before"], members)
            // The leader can reach the others, but they cannot reach it.
            await first.server?.stop()
            let others = members.filter { $0.id != first.id }
            let second = try await cluster.leader(of: others)
            _ = try? await first.propose(["void"])
            _ = try await second.propose(["after"])
            try await has(["before", "after"], members)
            #expect(first.witness.account.leading == nil)
            for member in members { await member.stop() }
        }
    }

    @Test func restartFromDiskDeliversEverythingAgain() async throws {
        try await withCluster { cluster in
            var records: [String] = []
            var epochs: [LeaderEpoch] = []
            for round in 0..<3 {
                var members: [Member] = []
                for id in [1, 2, 3, 101] as [NodeID] { members.append(try await cluster.start(id)) }
                let leader = try await cluster.leader(of: members)
                epochs.append(try #require(leader.witness.account.leading))
                try await has(records, members)
                _ = try await leader.propose(["round \(round)"])
                records.append("round \(round)")
                try await has(records, members)
                for member in members { await member.stop() }
            }
            #expect(epochs == epochs.sorted() && Set(epochs).count == epochs.count)
        }
    }

    @Test func oneVoterCommitsAlone() async throws {
        try await withCluster(1) { cluster in
            for round in 0..<3 {
                let member = try await cluster.start(1)
                _ = try await cluster.leader(of: [member])
                _ = try await member.propose(["\(round)"])
                try await has((0...round).map { "\($0)" }, [member])
                await member.stop()
            }
        }
    }

    @Test func proposalsAreRejectedWithoutALeader() async throws {
        try await withCluster { cluster in
            let member = try await cluster.start(1)
            await #expect(throws: QuorumError.self) { try await member.propose(["x"]) }
            await member.stop()
            await #expect(throws: QuorumError.self) { try await member.propose(["x"]) }
        }
    }

    @Test func oversizedProposalIsRefused() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            let large = String(repeating: "x", count: 5 << 20)
            await #expect(throws: QuorumError.self) { try await member.propose([large]) }
            _ = try await member.propose(["small"])
            try await has(["small"], [member])
            await member.stop()
        }
    }

    // MARK: The disk

    /// A single voter can only have voted for itself.
    @Test func corruptStateFileOfASingleVoterIsQuarantined() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            await member.stop()
            let file = "\(cluster.path(1))/quorum-state"
            let good = try Data(contentsOf: URL(filePath: file))
            let corrupted = [
                Data(), good.prefix(good.count / 2), Data("garbage".utf8),
                Data(repeating: 0, count: good.count), Data(repeating: 32, count: 1 << 17),
            ]
            for bytes in corrupted {
                try bytes.write(to: URL(filePath: file))
                let again = try await cluster.start(1)
                _ = try await cluster.leader(of: [again])
                await again.stop()
                #expect(try Data(contentsOf: URL(filePath: file + ".damaged")) == bytes)
            }
            // A crash during a write leaves a temporary file, which is ignored.
            try good.write(to: URL(filePath: file))
            try Data("{\"leaderEpoch\":".utf8).write(to: URL(filePath: file + ".tmp"))
            let again = try await cluster.start(1)
            _ = try await cluster.leader(of: [again])
            await again.stop()
        }
    }

    @Test func everyChangedByteOfTheStateFileIsNoticed() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            await member.stop()
            let file = QuorumStateFile(directory: cluster.path(1), fileSystem: .local)
            guard case .state(let state) = try file.read(clusterID: cluster.clusterID) else {
                Issue.record("the file can't be read")
                return
            }
            let good = try Data(contentsOf: URL(filePath: file.path))
            for index in good.indices.dropLast() {
                var bytes = good
                bytes[index] ^= 1
                try bytes.write(to: URL(filePath: file.path))
                // A corrupt field name can hide the checksum, but changes nothing else.
                if case .state(let found) = try file.read(clusterID: cluster.clusterID) {
                    #expect(found == state, "byte \(index)")
                }
            }
        }
    }

    @Test func missingStateFileOfALoneVoterIsNoLoss() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            await member.stop()
            let file = "\(cluster.path(1))/quorum-state"
            try FileManager.default.removeItem(atPath: file)
            let again = try await cluster.start(1)
            _ = try await cluster.leader(of: [again])
            await again.stop()
        }
    }

    @Test func stateFileIsThereBeforeThereAreRecords() async throws {
        try await withCluster { cluster in
            let member = try await cluster.start(1)
            #expect(FileManager.default.fileExists(atPath: "\(cluster.path(1))/quorum-state"))
            await member.stop()
        }
    }

    @Test func anotherClustersStateFileIsRefused() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            await member.stop()
            await #expect(throws: QuorumError.self) {
                _ = try await cluster.start(1, clusterID: "another-cluster-00000")
            }
        }
    }

    @Test func fullDiskOfTheLeaderHandsOverAndHealsWhenThereIsSpace() async throws {
        try await withCluster { cluster in
            let disks = (0..<3).map { _ in FaultyDisk() }
            var members: [Member] = []
            for (index, id) in ([1, 2, 3] as [NodeID]).enumerated() {
                members.append(try await cluster.start(id, fileSystem: disks[index]))
            }
            let first = try await cluster.leader(of: members)
            _ = try await first.propose(["before"])
            try await has(["before"], members)

            let disk = disks[Int(first.id.rawValue) - 1]
            disk.fail { $0.operation == "write" ? ENOSPC : nil }
            _ = try? await first.propose(["lost"])
            let others = members.filter { $0.id != first.id }
            let second = try await cluster.leader(of: others)
            #expect(first.witness.account.leading == nil)
            _ = try await second.propose(["meanwhile"])
            try await has(["before", "meanwhile"], others)

            disk.fail(nil)
            try await has(["before", "meanwhile"], members)
            #expect(first.failure.error.withLock { $0 } == nil)
            for member in members { await member.stop() }
        }
    }

    @Test func failedSyncStopsTheNodePermanently() async throws {
        try await withCluster { cluster in
            let disks = (0..<3).map { _ in FaultyDisk() }
            var members: [Member] = []
            for (index, id) in ([1, 2, 3] as [NodeID]).enumerated() {
                members.append(try await cluster.start(id, fileSystem: disks[index]))
            }
            let first = try await cluster.leader(of: members)
            disks[Int(first.id.rawValue) - 1].fail { $0.isSync ? EIO : nil }
            _ = try? await first.propose(["never durable here"])
            _ = try await eventually("the failure") { first.failure.error.withLock { $0 } }
            await #expect(throws: QuorumError.self) { try await first.propose(["x"]) }
            let others = members.filter { $0.id != first.id }
            let second = try await cluster.leader(of: others)
            _ = try await second.propose(["after"])
            try await eventually("the others continue") {
                others.allSatisfy { $0.witness.account.records.last == "after" } ? true : nil
            }
            for member in members { await member.stop() }
        }
    }

    @Test func failedSyncWhileRejoiningIsNotRetried() async throws {
        try await withCluster { cluster in
            let disks = (0..<3).map { _ in FaultyDisk() }
            var members: [Member] = []
            for (index, id) in ([1, 2, 3] as [NodeID]).enumerated() {
                members.append(try await cluster.start(id, fileSystem: disks[index]))
            }
            let first = try await cluster.leader(of: members)
            let disk = disks[Int(first.id.rawValue) - 1]
            disk.fail { $0.operation == "write" ? ENOSPC : nil }
            _ = try? await first.propose(["lost"])
            _ = try await eventually("it leaves") {
                first.witness.account.leading == nil ? true : nil
            }
            disk.fail { $0.isSync ? EIO : nil }
            _ = try await eventually("the failure") { first.failure.error.withLock { $0 } }
            disk.fail(nil)
            await #expect(throws: QuorumError.self) { try await first.propose(["x"]) }
            for member in members { await member.stop() }
        }
    }

    @Test func committedBatchThatCannotBeReadIsNeverApplied() async throws {
        try await withCluster { cluster in
            var members: [Member] = []
            for id in [1, 2, 3] as [NodeID] { members.append(try await cluster.start(id)) }
            let leader = try await cluster.leader(of: members)
            _ = try await leader.propose(["kept"])
            try await has(["kept"], members)
            for member in members { await member.stop() }

            let disk = FaultyDisk()
            members = [try await cluster.start(1, fileSystem: disk)]
            // The node learns the high watermark, and reads the batch, only once another voter is up.
            disk.corruptsReads = true
            for id in [2, 3] as [NodeID] { members.append(try await cluster.start(id)) }
            let first = members[0]
            try await eventually("the corruption is found") {
                try await first.node.onLoop {
                    $0.problems.map(\.text).first { $0.contains("is corrupt") }
                }
            }
            #expect(members[0].witness.account.records == [])
            disk.corruptsReads = false
            try await has(["kept"], members)
            for member in members { await member.stop() }
        }
    }

    @Test func observerWithAFullDiskStillNamesTheLeaderAndCatchesUp() async throws {
        try await withCluster { cluster in
            var members: [Member] = []
            for id in [1, 2, 3] as [NodeID] { members.append(try await cluster.start(id)) }
            let disk = FaultyDisk()
            let observer = try await cluster.start(101, fileSystem: disk)
            members.append(observer)
            let leader = try await cluster.leader(of: members)
            _ = try await leader.propose(["before"])
            try await has(["before"], members)
            disk.fail { $0.operation == "write" ? ENOSPC : nil }
            _ = try await leader.propose(["meanwhile"])
            try await eventually("the disk is full") { disk.failureCount > 0 ? true : nil }
            _ = try await eventually("it names the leader") {
                try await observer.node.onLoop { $0.leader }
            }
            disk.fail(nil)
            try await has(["before", "meanwhile"], members)
            #expect(observer.failure.error.withLock { $0 } == nil)
            for member in members { await member.stop() }
        }
    }

    @Test func listenerOfAStoppedNodeSeesTheLogWhereItEnded() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            _ = try await member.propose(["x"])
            try await has(["x"], [member])
            let end = try await member.node.onLoop { $0.logEndOffset }
            await member.stop()
            #expect(try await member.node.onLoop { $0.logEndOffset } == end)
            #expect(member.witness.account.leading == nil)
        }
    }

    // MARK: Bad input

    @Test func malformedRequestsAreRejected() async throws {
        try await withCluster(1) { cluster in
            let member = try await cluster.start(1)
            _ = try await cluster.leader(of: [member])
            let epoch = try await member.node.onLoop { $0.epoch }
            func sendRequest(
                _ request: RaftRequest, clusterID: String = cluster.clusterID
            ) async -> Result<PeerResponse, Failure> {
                await withCheckedContinuation { continuation in
                    member.node.receive(PeerRequest(.raft(request)), clusterID: clusterID) {
                        continuation.resume(returning: $0)
                    }
                }
            }
            var vote = VoteRequest(
                candidate: ReplicaKey(id: 9), epoch: 1_000, lastEpoch: 0, endOffset: 0,
                isPreVote: false, voter: ReplicaKey(id: 1))
            let foreignResponse = await sendRequest(.vote(vote), clusterID: "another-cluster")
            #expect(throws: Failure.self) { try foreignResponse.get() }
            vote.epoch = LeaderEpoch(.max)
            let lastEpoch = await sendRequest(.vote(vote))
            #expect(throws: Failure.self) { try lastEpoch.get() }
            let fetch = await sendRequest(
                .fetch(
                    FetchRequest(
                        replica: ReplicaKey(id: -7), epoch: 0, fetchOffset: Offset(.min),
                        lastFetchedEpoch: LeaderEpoch(.min), highWatermark: nil, maxWait: .zero)))
            #expect(throws: Failure.self) { try fetch.get() }
            #expect(try await member.node.onLoop { $0.epoch } == epoch)
            _ = try await member.propose(["fine"])
            try await has(["fine"], [member])
            await member.stop()
        }
    }
}
