import Essentials
import Replication
import Testing

@Suite("A corrupt log is truncated only when it is no longer needed")
struct CorruptionRepairTests {
    /// Broker 1 has the corrupt log, 2 leads, and the controller knows.
    private func repair(_ change: (inout CorruptionRepair) -> Void = { _ in })
        -> CorruptionRepair.Decision
    {
        var repair = CorruptionRepair(
            local: 1,
            assignment: PartitionAssignment(
                replicas: [1, 2, 3], isr: [2, 3], offlineReplicas: [1], leader: 2, leaderEpoch: 4,
                partitionEpoch: 7),
            isAcknowledged: true, removesNothing: false)
        change(&repair)
        return repair.decision
    }

    @Test func leaderIsAskedFirst() {
        #expect(repair() == .probe(2))
        #expect(repair { $0.removesNothing = true } == .truncate(from: 2))
    }

    @Test(arguments: [false, true])
    func aLogThatMayBeNeededIsKept(removesNothing: Bool) {
        let reasons: [(inout CorruptionRepair) -> Void] = [
            { $0.isAcknowledged = false },
            { $0.assignment.leader = nil },
            { $0.assignment.leader = 1 },
            { $0.assignment.isr = [1, 2, 3] },
            { $0.assignment.eligibleLeaderReplicas = [1] },
            // The assignment is older than the controller's response.
            { $0.assignment.offlineReplicas = [] },
        ]
        for reason in reasons {
            let decision = repair { repair in
                repair.removesNothing = removesNothing
                reason(&repair)
            }
            #expect(decision == .keep)
        }
    }

    @Test func aReplicaIsTheOnlyCandidateOnlyIfNoOtherIsEligible() {
        var repair = CorruptionRepair(
            local: 1,
            assignment: PartitionAssignment(
                replicas: [1, 2], isr: [], offlineReplicas: [1], leader: nil, leaderEpoch: 4,
                partitionEpoch: 7),
            isAcknowledged: true, removesNothing: true)
        for eligible in [[], [1], [2], [1, 2]] as [[NodeID]] {
            repair.assignment.eligibleLeaderReplicas = eligible
            #expect(repair.isOnlyCandidate == (eligible == [1]))
        }
    }

    /// The log starts at 10, is corrupt from 50 on, and is committed up to 80.
    private func probeResult(
        _ content: RepairProbeResult.Content, highWatermark: Offset = 60, logStart: Offset = 0
    ) -> RepairProbeResult {
        RepairProbeResult(
            content, corruptOffset: 50, logStartOffset: 10, highWatermark: 80,
            leaderHighWatermark: highWatermark, leaderLogStartOffset: logStart)
    }

    @Test func leaderHasToShowThatItHasTheRecords() {
        #expect(probeResult(.served(hasRecords: true)) == .truncate)
        // The leader has no records from there on, but its high watermark is as high as the local one.
        #expect(probeResult(.served(hasRecords: false), highWatermark: 80) == .truncate)
        #expect(probeResult(.served(hasRecords: false)) == .keep)
        #expect(probeResult(.failed) == .keep)
        // It has deleted them.
        #expect(probeResult(.outOfRange, logStart: 51) == .truncate)
        // The leader has no epoch as old as the intact records, so this replica restarts its log.
        #expect(probeResult(.outOfRange, logStart: 50) == .probeFrom(10))
    }

    /// The partition is idle, so no later append would trigger a response.
    @Test func leaderWithoutLaterRecordsStillResponds() {
        let leader = LeaderHarness(replicas: [1, 2], isr: [1], minISR: 1, logEnd: 5)
        _ = leader.start()
        #expect(leader.leader.highWatermark == 5)
        let probe = PartitionFollower.Position(
            ofLogTruncatedTo: 5, lastEpoch: 4, logStartOffset: 0, leaderEpoch: 5)
        let fetch = FollowerFetch(
            follower: 2, brokerEpoch: leader.brokerEpoch(2), leaderEpoch: probe.leaderEpoch,
            position: probe.offset, lastFetchedEpoch: probe.lastFetchedEpoch,
            durableEnd: probe.durableEnd, logStartOffset: probe.logStartOffset,
            highWatermark: probe.highWatermark)
        #expect(leader.leader.hasUpdate(for: fetch))
    }

    @Test func logsThatDivergeEarlierAreComparedThere() {
        #expect(probeResult(.diverging(commonEnd: 30)) == .probeFrom(30))
        #expect(probeResult(.diverging(commonEnd: 5)) == .probeFrom(10))
        #expect(probeResult(.diverging(commonEnd: 50)) == .keep)
    }
}
