import Essentials
import Replication
import Testing

/// P18: log starts never fall, never pass the high watermark, and reach every replica.
@Suite("Log start")
struct LogStartTests {
    private func leader(
        isr: [NodeID] = [1, 2, 3], eligible: [NodeID] = []
    ) -> PartitionLeader {
        var assignment = PartitionAssignment(
            replicas: [1, 2, 3], isr: isr, leader: 1, leaderEpoch: 5, partitionEpoch: 10)
        assignment.eligibleLeaderReplicas = eligible
        var brokers: [NodeID: BrokerStatus] = [:]
        for id: NodeID in [1, 2, 3] { brokers[id] = BrokerStatus(epoch: 7, isActive: true) }
        return PartitionLeader(
            id: 1, assignment: assignment, configuration: .init(minInSyncReplicas: 1),
            brokers: brokers, logStartOffset: 0, logEndOffset: 10, durableEnd: 10,
            highWatermark: 10, now: .zero)
    }

    private func fetch(
        by follower: NodeID, at position: Offset = 10, start: Offset?
    ) -> FollowerFetch {
        FollowerFetch(
            follower: follower, brokerEpoch: 7, leaderEpoch: 5, position: position,
            lastFetchedEpoch: .none, durableEnd: position, logStartOffset: start,
            highWatermark: position)
    }

    @Test("A follower with a lower log start gets an update, up to its fetch offset")
    func logStartUpdate() {
        var leader = leader()
        #expect(!leader.hasUpdate(for: fetch(by: 2, start: 0)))
        leader.logStartMoved(to: 6)
        #expect(leader.hasUpdate(for: fetch(by: 2, start: 0)))
        #expect(leader.hasUpdate(for: fetch(by: 2, start: 5)))
        #expect(!leader.hasUpdate(for: fetch(by: 2, start: 6)))
        #expect(!leader.hasUpdate(for: fetch(by: 2, start: 8)))
        #expect(!leader.hasUpdate(for: fetch(by: 2, start: nil)))
        leader.logStartMoved(to: 3)
        #expect(leader.logStartOffset == 6)
    }

    @Test("The low watermark is known once all ISR members have reported their log start")
    func least() {
        var leader = leader()
        leader.logStartMoved(to: 6)
        let epochEnd: (LeaderEpoch) -> EpochEnd = { EpochEnd(epoch: $0, endOffset: 10) }
        #expect(leader.lowWatermark == 0)
        _ = leader.fetched(fetch(by: 2, start: 6), epochEnd: epochEnd, now: .zero)
        #expect(leader.lowWatermark == 0)
        _ = leader.fetched(fetch(by: 3, start: 4), epochEnd: epochEnd, now: .zero)
        #expect(leader.lowWatermark == 4)
        _ = leader.fetched(fetch(by: 3, start: 9), epochEnd: epochEnd, now: .zero)
        #expect(leader.lowWatermark == 6)
    }

    @Test(
        "The low watermark includes proposed ISR members and the ELR")
    func lowWatermarkIncludesProposedMembersAndTheELR() {
        var leader = leader(isr: [1, 2], eligible: [])
        leader.logStartMoved(to: 6)
        let epochEnd: (LeaderEpoch) -> EpochEnd = { EpochEnd(epoch: $0, endOffset: 10) }
        _ = leader.fetched(fetch(by: 2, start: 6), epochEnd: epochEnd, now: .zero)
        #expect(leader.lowWatermark == 6)
        // It has caught up and is proposed, so the controller may already have it in the ISR.
        let (_, effects) = leader.fetched(
            fetch(by: 3, start: 0), epochEnd: epochEnd, now: .zero)
        #expect(effects.contains { if case .propose = $0 { true } else { false } })
        #expect(leader.lowWatermark == 0)
        var alone = self.leader(isr: [1], eligible: [2])
        alone.logStartMoved(to: 6)
        #expect(alone.lowWatermark == 0)
    }

    @Test("A follower's start neither falls nor passes the end of its log")
    func follower() {
        var follower = PartitionFollower(
            leader: 1, leaderEpoch: 5, logStartOffset: 2, logEndOffset: 10, durableEnd: 10,
            lastEpoch: 5, highWatermark: 8)
        follower.logStartMoved(to: 6)
        #expect(follower.logStartOffset == 6 && follower.position.logStartOffset == 6)
        follower.logStartMoved(to: 4)
        #expect(follower.logStartOffset == 6)
        follower.logStartMoved(to: 99)
        #expect(follower.logStartOffset == 10 && follower.highWatermark == 10)
        follower.checkInvariants()
    }
}
