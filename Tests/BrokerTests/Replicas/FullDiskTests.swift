import Controller
import Essentials
import Foundation
import Metadata
import NIOCore
import RPC
import Replication
import Storage
import TestSupport
import Testing

@testable import Replicas

/// Log directories whose disks fill up and are freed again.
@Suite(.timeLimit(.minutes(10))) struct FullDiskTests {
    @Test("D8: a leader on a full disk is replaced, and rejoins the ISR once space is freed")
    func leaderIsReplaced() async throws {
        let disk = FaultyDisk()
        try await ReplicaCluster.run(brokers: [1, 2], fileSystem: disk) { cluster in
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1, 2]), partition: 0)
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            disk.fill("\(cluster.directory)/1")
            let rejection = await #expect(throws: Failure.self) {
                try await cluster.produce(["lost"], to: "t", at: 1)
            }
            #expect(
                rejection?.isRetriable == true
                    && rejection?.message.contains("no free space") == true)
            try await cluster.eventually("broker 2 leads alone") {
                let state = try cluster.partition(id)
                return state.leader == 2 && state.isr == [2] && state.offlineReplicas == [1]
            }
            for value in ["b", "c"] { _ = try await cluster.produce([value], to: "t", at: 2) }
            #expect(try await cluster.status("t", at: 1).end == 1)
            disk.fail(nil)
            try await cluster.eventually("broker 1 has everything, and is in sync") {
                try await cluster.status("t", at: 1).end == 3
                    && cluster.partition(id).isr.contains(1)
            }
            #expect(Set(cluster.reports(of: id, by: 1)) == [.full, .online])
        }
    }

    @Test("D8: a sole replica on a full disk serves reads, and rejects writes with the reason")
    func onlyReplica() async throws {
        let disk = FaultyDisk()
        try await ReplicaCluster.run(brokers: [1], fileSystem: disk) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            let path = "\(cluster.directory)/1"
            disk.fill(path)
            for _ in 0..<2 {
                let rejection = await #expect(throws: Failure.self) {
                    try await cluster.produce(["lost"], to: "t", at: 1)
                }
                #expect(rejection?.isRetriable == false)
                #expect(rejection?.message.contains(path) == true)
            }
            #expect(try await cluster.consume("t", at: 1) == ["a"])
            // The disk is still full when the broker starts.
            await cluster.stop(1)
            disk.setSpace(FileSystemSpace(free: 0, total: 1 << 30), at: path)
            try await cluster.start(1)
            try await cluster.eventually("it leads") {
                try await cluster.status("t", at: 1).isLeader
            }
            #expect(try cluster.manager(1).disks.disks[0].isFull)
            #expect(try await cluster.consume("t", at: 1) == ["a"])
            disk.fail(nil)
            disk.setSpace(FileSystemSpace(free: 1 << 29, total: 1 << 30), at: path)
            try await cluster.eventually("it accepts writes again") {
                (try? await cluster.produce(["b"], to: "t", at: 1)) != nil
            }
            #expect(try await cluster.consume("t", at: 1) == ["a", "b"])
        }
    }

    @Test("The state reported for a replica depends on whether another could lead")
    func reportedStateDependsOnOtherEligibleLeaders() {
        func reported(
            leader: NodeID?, isr: [NodeID], offline: [NodeID] = [], isFull: Bool = true,
            isLast: Bool = false
        ) -> ReplicaReporter.State? {
            PartitionAssignment(
                replicas: [1, 2, 3], isr: isr, offlineReplicas: offline, leader: leader,
                leaderEpoch: 1, partitionEpoch: 1
            ).stateToReport(by: 1, isFull: isFull, isLastAvailableReplica: isLast)
        }
        #expect(reported(leader: 1, isr: [1, 2]) == .full)
        #expect(reported(leader: 1, isr: [1], isLast: true) == nil)
        #expect(reported(leader: 2, isr: [1, 2]) == .full)
        #expect(reported(leader: 2, isr: [2], offline: [1]) == nil)
        #expect(reported(leader: 2, isr: [2]) == nil, "no leader waits for it")
        #expect(
            reported(leader: nil, isr: [], offline: [1], isLast: true) == .online, "it can be read")
        #expect(reported(leader: 2, isr: [2], offline: [1], isFull: false) == .online)
        #expect(reported(leader: 1, isr: [1, 2], isFull: false) == nil)
    }
}
