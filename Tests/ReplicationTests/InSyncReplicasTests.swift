import Essentials
import Replication
import Testing

@Suite("In-sync replicas")
struct InSyncReplicasTests {
    // MARK: Shrinking

    @Test("L6: a follower that stops fetching leaves the ISR only after the lag time")
    func aSilentFollowerLeavesAfterTheLagTime() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.wait(.seconds(10)) == [])
        #expect(leader.leader.nextDeadline == leader.now + .nanoseconds(1))
        #expect(leader.wait(.nanoseconds(1)) == [leader.proposal([1, 2])])
        // Until the controller has accepted, the HW waits for the silent one.
        #expect(leader.leader.highWatermark == 0)
        let accepted = leader.accepted(1, isr: [1, 2], partitionEpoch: 11)
        // A removed replica may be in the ELR until the metadata log shows otherwise.
        #expect(accepted == [])
        #expect(
            leader.metadata(isr: [1, 2], partitionEpoch: 11) == [.advanceHighWatermark(to: 5)])
    }

    @Test func aSilentFollowerWithNothingToFetchStays() {
        let leader = LeaderHarness()
        #expect(leader.fetch(by: 2, at: 0).effects == [])
        #expect(leader.fetch(by: 3, at: 0).effects == [])
        #expect(leader.wait(.seconds(3600)) == [])
        #expect(leader.leader.nextDeadline == nil)
    }

    @Test("L6: an idle follower's lag starts at its last contact, not at its last fetch")
    func anIdleFollowerInContactIsCaughtUp() {
        let leader = LeaderHarness()
        #expect(leader.fetch(by: 2, at: 0).effects == [])
        #expect(leader.fetch(by: 3, at: 0).effects == [])
        #expect(leader.wait(.seconds(3600)) == [])
        leader.lastContact = [2: leader.now, 3: leader.now - .seconds(4)]
        #expect(leader.write(to: 5) == [])
        #expect(leader.wait(.seconds(6)) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.wait(.nanoseconds(1)) == [leader.proposal([1, 2])])
    }

    @Test func aLaggingFollowerInContactStillLeaves() {
        let leader = LeaderHarness()
        #expect(leader.fetch(by: 2, at: 0).effects == [])
        #expect(leader.fetch(by: 3, at: 0).effects == [])
        #expect(leader.write(to: 1) == [])
        for end in 2...10 {
            #expect(leader.wait(.seconds(1)) == [])
            leader.lastContact = [2: leader.now, 3: leader.now]
            #expect(leader.write(to: Offset(Int64(end))) == [])
            #expect(leader.fetch(by: 2, at: Offset(Int64(end))).effects == [])
        }
        #expect(leader.wait(.seconds(1)) == [])
        #expect(leader.wait(.nanoseconds(1)) == [leader.proposal([1, 2])])
    }

    @Test func aFollowerAlwaysAMomentBehindABusyLeaderStays() {
        let leader = LeaderHarness(replicas: [1, 2], isr: [1, 2])
        var end: Offset = 0
        var follower: Offset = 0
        for _ in 0..<200 {
            end += 10
            leader.now = leader.now + .milliseconds(100)
            let proposals = leader.write(to: end).filter(isProposal)
            let fetched = leader.fetch(by: 2, at: follower).effects.filter(isProposal)
            #expect(proposals == [] && fetched == [])
            follower = end
        }
    }

    @Test func aFollowerThatFetchesButFallsEverFurtherBehindLeaves() {
        let leader = LeaderHarness(replicas: [1, 2, 3], isr: [1, 2, 3])
        var proposed = false
        for step in 1...600 where !proposed {
            let end = Offset(Int64(step) * 10)
            leader.now = leader.now + .milliseconds(100)
            let written = leader.write(to: end)
            let two = leader.fetch(by: 2, at: end).effects
            let three = leader.fetch(by: 3, at: Offset(Int64(step) * 5)).effects
            proposed = (written + two + three).contains(leader.proposal([1, 2]))
        }
        #expect(proposed)
    }

    @Test("D12: a follower that appends but does not sync also leaves")
    func aFollowerWithASlowDiskLeaves() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.fetch(by: 3, at: 5, durable: 0).effects == [])
        leader.now = leader.now + .seconds(11)
        #expect(leader.fetch(by: 2, at: 5).effects == [leader.proposal([1, 2])])
    }

    // MARK: Growing

    @Test("P11, P12: a follower at the HW and the epoch's start joins, and counts at once")
    func aCaughtUpFollowerJoinsAndCountsAtOnce() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.fetch(by: 3, at: 4).effects == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.write(to: 8) == [])
        #expect(leader.fetch(by: 2, at: 8).effects == [])
        #expect(leader.leader.highWatermark == 5)
        #expect(leader.fetch(by: 3, at: 8).effects == [.advanceHighWatermark(to: 8)])
    }

    @Test func whatIsNotDurableDoesNotCountForJoining() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.fetch(by: 3, at: 5, durable: 4).effects == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [leader.proposal([1, 2, 3])])
    }

    @Test(
        "P11: an offline replica does not join, and its progress is reset"
    )
    func anOfflineReplicaDoesNotJoin() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.metadata(isr: [1, 2], offline: [3]) == [])
        // Nor when it still fetches.
        #expect(leader.fetch(by: 3, at: 5).effects == [])
        #expect(leader.wait(.seconds(1)) == [])
        // It is truncated and back online, so its earlier progress is invalid.
        #expect(leader.metadata(isr: [1, 2]) == [])
        #expect(leader.wait(.seconds(1)) == [])
        #expect(leader.fetch(by: 3, at: 2).effects == [])
        let joins = leader.proposal([1, 2, 3], partitionEpoch: 12)
        #expect(leader.fetch(by: 3, at: 5).effects == [joins])
    }

    @Test("P11: a replica removed by the controller rejoins only with new progress")
    func aRemovedReplicaLosesItsProgress() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.metadata(isr: [1, 2]) == [])
        #expect(leader.wait(.seconds(1)) == [])
        #expect(leader.fetch(by: 3, at: 2).effects == [])
        let joins = leader.proposal([1, 2, 3], partitionEpoch: 11)
        #expect(leader.fetch(by: 3, at: 5).effects == [joins])
    }

    @Test(
        "L7, B2: a crashed follower's new incarnation does not inherit its progress")
    func aNewIncarnationStartsWithoutProgress() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.settled(1, .refused) == [])
        // The unsynced suffix is gone; the registration under epoch 301 is known.
        #expect(leader.broker(3, epoch: 301) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.wait(.seconds(1)) == [])
        #expect(leader.fetch(by: 3, at: 2).effects == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [leader.proposal([1, 2, 3], attempt: 2)])
    }

    @Test("B3: a late fetch of an older incarnation is ignored")
    func aStaleIncarnationsFetchIsRefused() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.broker(3, epoch: 301) == [])
        let late = leader.fetch(by: 3, at: 0, brokerEpoch: 300)
        #expect(late.decision == .refused(.staleBrokerEpoch))
        #expect(late.effects == [])
    }

    @Test("B3: a fetch of an incarnation that the metadata do not know changes nothing")
    func anUnknownIncarnationsFetchIsToBeTriedAgain() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        let forged = leader.fetch(by: 3, at: 5, brokerEpoch: BrokerEpoch(1 << 60))
        #expect(forged.decision == .refused(.unknownBrokerEpoch))
        #expect(forged.effects == [])
        // The running one is served as before, and counts.
        let honest = leader.fetch(by: 3, at: 5)
        #expect(honest.decision == .serve)
        #expect(honest.effects == [.advanceHighWatermark(to: 5)])
    }

    @Test func aRestartedFollowerIsServedOnceItsRegistrationIsKnown() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(
            leader.fetch(by: 3, at: 0, brokerEpoch: 301).decision == .refused(.unknownBrokerEpoch))
        #expect(leader.broker(3, epoch: 301) == [])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
    }

    @Test func aFencedOrDepartingBrokerDoesNotJoin() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.broker(3, active: false) == [])
        #expect(leader.fetch(by: 3, at: 0).effects == [])
        #expect(leader.broker(3) == [leader.proposal([1, 2, 3])])
    }

    @Test("L14: a follower at the HW but below the epoch's start is not admitted")
    func aFollowerBelowTheEpochStartIsNotAdmitted() {
        let leader = LeaderHarness(isr: [1, 2], logEnd: 8, highWatermark: 3)
        for _ in 0..<20 {
            leader.now = leader.now + .milliseconds(100)
            #expect(leader.fetch(by: 3, at: 4).effects == [])
        }
        #expect(leader.fetch(by: 3, at: 8).effects == [leader.proposal([1, 2, 3])])
    }

    @Test(
        "L11, L12: progress from an earlier epoch, or from before a removal, is discarded"
    )
    func nothingOfAnEarlierEpochCounts() {
        let before = LeaderHarness(isr: [1, 2], epoch: 5)
        #expect(before.fetch(by: 3, at: 0).effects == [before.proposal([1, 2, 3])])
        // Re-elected with nothing appended; removing a replica raises the leader epoch as well.
        let after = LeaderHarness(isr: [1, 2], epoch: 6)
        #expect(after.start() == [])
        #expect(after.wait(.seconds(1)) == [])
        #expect(
            after.fetch(by: 3, at: 0, leaderEpoch: 5).decision == .refused(.fencedLeaderEpoch))
        #expect(after.wait(.seconds(1)) == [])
        #expect(after.fetch(by: 3, at: 0).effects == [after.proposal([1, 2, 3])])
    }

    // MARK: One change in flight

    @Test("L13: during an unacknowledged expansion, the new member has all committed records")
    func anUnsettledExpansionKeepsCounting() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.settled(1, .unknown) == [])
        #expect(leader.leader.highWatermark == 0)
        #expect(leader.leader.maximalISR == [1, 2, 3])
        #expect(leader.metadata(isr: [1, 2, 3]) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [.advanceHighWatermark(to: 5)])
    }

    @Test func onlyOneProposalIsInFlight() {
        let leader = LeaderHarness(replicas: [1, 2, 3, 4], isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.fetch(by: 4, at: 0).effects == [])
        let next = leader.accepted(1, isr: [1, 2, 3], partitionEpoch: 11)
        #expect(next == [leader.proposal([1, 2, 3, 4], attempt: 2, partitionEpoch: 11)])
    }

    @Test(
        "B11: the controller fenced a member first; the larger set stays until metadata settles it")
    func anOutdatedProposalKeepsTheLargerSet() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.settled(1, .outdated) == [])
        #expect(leader.leader.maximalISR == [1, 2, 3])
        #expect(leader.broker(3, active: false) == [])
        #expect(leader.metadata(isr: [1, 2]) == [.advanceHighWatermark(to: 5)])
    }

    @Test("B12: applied, response lost: metadata settles it, and a late response is ignored")
    func aLostResponseIsSettledByMetadata() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.settled(1, .unknown) == [])
        #expect(leader.metadata(isr: [1, 2, 3]) == [])
        #expect(leader.metadata(isr: [1, 2]) == [])
        #expect(
            leader.fetch(by: 3, at: 0).effects == [
                leader.proposal([1, 2, 3], attempt: 2, partitionEpoch: 12)
            ])
        #expect(leader.accepted(1, isr: [1, 2, 3], partitionEpoch: 11) == [])
        #expect(leader.leader.assignment.isr == [1, 2])
        #expect(leader.settled(1, .refused) == [])
        #expect(leader.leader.maximalISR == [1, 2, 3])
    }

    @Test("B12: a rejected second attempt does not settle the first, whose response is missing")
    func anEarlierAttemptStaysOpenUntilThePartitionEpochMoves() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.settled(1, .unknown) == [])
        #expect(leader.wait(.milliseconds(100)) == [leader.proposal([1, 2, 3], attempt: 2)])
        #expect(leader.settled(2, .refused) == [])
        #expect(leader.leader.maximalISR == [1, 2, 3])
        // Even the unchanged set is proposed, to invalidate the first attempt.
        #expect(leader.broker(3, active: false) == [])
        #expect(leader.wait(.milliseconds(100)) == [leader.proposal([1, 2], attempt: 3)])
        #expect(leader.accepted(3, isr: [1, 2], partitionEpoch: 11) == [])
        #expect(leader.leader.maximalISR == [1, 2])
    }

    @Test func aRefusedProposalIsOverAndIsRepeatedAfterAWhile() {
        let leader = LeaderHarness(isr: [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [leader.proposal([1, 2, 3])])
        #expect(leader.settled(1, .refused) == [])
        #expect(leader.leader.maximalISR == [1, 2])
        #expect(leader.fetch(by: 3, at: 0).effects == [])
        #expect(leader.leader.nextDeadline == leader.now + .milliseconds(100))
        #expect(leader.wait(.milliseconds(100)) == [leader.proposal([1, 2, 3], attempt: 2)])
    }

    private func isProposal(_ effect: PartitionLeader.Effect) -> Bool {
        switch effect {
        case .propose: true
        case .advanceHighWatermark, .fellBelowMinISR: false
        }
    }

    @Test(
        "P22: a replica that is being added counts as one that copies until clients may wait for it"
    )
    func aReplicaThatIsBeingAddedCopiesUntilItIsProposed() {
        let harness = LeaderHarness(
            replicas: [1, 2, 3], isr: [1, 2], logEnd: 10, highWatermark: 10, adding: [3])
        #expect(harness.leader.isCopying(3))
        #expect(!harness.leader.isCopying(2))
        _ = harness.fetch(by: 3, at: 5)
        #expect(harness.leader.isCopying(3))
        #expect(harness.fetch(by: 3, at: 10).effects == [harness.proposal([1, 2, 3])])
        #expect(!harness.leader.isCopying(3))
        _ = harness.accepted(1, isr: [1, 2, 3], partitionEpoch: 11)
        #expect(!harness.leader.isCopying(3))
        // It leaves the ISR again, and writes no longer wait for it.
        _ = harness.metadata(isr: [1, 2])
        #expect(harness.leader.isCopying(3))
    }
}
