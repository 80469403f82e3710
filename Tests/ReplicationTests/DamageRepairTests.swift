import Essentials
import Replication
import Testing

@Suite("A corrupt log is truncated only when it is no longer needed")
struct DamageRepairTests {
    /// Broker 1 has the corrupt log, 2 leads, and the controller knows.
    private func repair(_ change: (inout DamageRepair) -> Void = { _ in }) -> DamageRepair.Verdict {
        var repair = DamageRepair(
            local: 1,
            assignment: PartitionAssignment(
                replicas: [1, 2, 3], isr: [2, 3], offlineReplicas: [1], leader: 2, leaderEpoch: 4,
                partitionEpoch: 7),
            isKnown: true, removesNothing: false)
        change(&repair)
        return repair.verdict
    }

    @Test func leaderIsAskedFirst() {
        #expect(repair() == .ask(2))
        #expect(repair { $0.removesNothing = true } == .cut(from: 2))
    }

    @Test(arguments: [false, true])
    func whatSomebodyMayRelyOnIsKept(removesNothing: Bool) {
        let reasons: [(inout DamageRepair) -> Void] = [
            { $0.isKnown = false },
            { $0.assignment.leader = nil },
            { $0.assignment.leader = 1 },
            { $0.assignment.isr = [1, 2, 3] },
            { $0.assignment.eligibleLeaderReplicas = [1] },
            // The assignment is older than the controller's response.
            { $0.assignment.offlineReplicas = [] },
        ]
        for reason in reasons {
            let verdict = repair { repair in
                repair.removesNothing = removesNothing
                reason(&repair)
            }
            #expect(verdict == .keep)
        }
    }

    @Test func aReplicaIsTheOnlyCandidateOnlyIfNoOtherIsEligible() {
        var repair = DamageRepair(
            local: 1,
            assignment: PartitionAssignment(
                replicas: [1, 2], isr: [], offlineReplicas: [1], leader: nil, leaderEpoch: 4,
                partitionEpoch: 7),
            isKnown: true, removesNothing: true)
        for eligible in [[], [1], [2], [1, 2]] as [[NodeID]] {
            repair.assignment.eligibleLeaderReplicas = eligible
            #expect(repair.isOnlyCandidate == (eligible == [1]))
        }
    }

    /// The log starts at 10, is corrupt from 50 on, and is committed up to 80.
    private func answer(
        _ content: RepairAnswer.Content, highWatermark: Offset = 60, logStart: Offset = 0
    ) -> RepairAnswer {
        RepairAnswer(
            content, damage: 50, logStartOffset: 10, highWatermark: 80,
            leadersHighWatermark: highWatermark, leadersLogStart: logStart)
    }

    @Test func leaderHasToShowThatItHasTheRecords() {
        #expect(answer(.served(hasRecords: true)) == .cut)
        // The leader has no records from there on, but its high watermark is as high as the local one.
        #expect(answer(.served(hasRecords: false), highWatermark: 80) == .cut)
        #expect(answer(.served(hasRecords: false)) == .keep)
        #expect(answer(.failed) == .keep)
        // It has deleted them.
        #expect(answer(.outOfRange, logStart: 51) == .cut)
        // The leader has no epoch as old as the intact records, so this replica restarts its log.
        #expect(answer(.outOfRange, logStart: 50) == .askFrom(10))
    }

    /// The partition is idle, so no later append would trigger a response.
    @Test func leaderWithNothingBehindTheDamageHasAnAnswerAllTheSame() {
        let leader = LeaderHarness(replicas: [1, 2], isr: [1], minISR: 1, logEnd: 5)
        _ = leader.start()
        #expect(leader.leader.highWatermark == 5)
        let question = PartitionFollower.Position(
            ofLogCutAt: 5, lastEpoch: 4, logStartOffset: 0, leaderEpoch: 5)
        let fetch = FollowerFetch(
            follower: 2, brokerEpoch: leader.brokerEpoch(2), leaderEpoch: question.leaderEpoch,
            position: question.offset, lastFetchedEpoch: question.lastFetchedEpoch,
            durableEnd: question.durableEnd, logStartOffset: question.logStartOffset,
            highWatermark: question.highWatermark)
        #expect(leader.leader.hasNews(for: fetch))
    }

    @Test func logsThatPartEarlierAreComparedThere() {
        #expect(answer(.diverging(commonEnd: 30)) == .askFrom(30))
        #expect(answer(.diverging(commonEnd: 5)) == .askFrom(10))
        #expect(answer(.diverging(commonEnd: 50)) == .keep)
    }
}
