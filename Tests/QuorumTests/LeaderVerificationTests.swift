import Configuration
import Essentials
import Raft
import Testing

@testable import Quorum

/// Unit tests of the node's pure components.
struct QuorumComponentTests {
    private func seconds(_ count: Int64) -> MonotonicTime { .zero + .seconds(count) }

    // MARK: Leader verification

    @Test func aLeaderIsVerifiedForItsEpochOnly() {
        var verification = LeaderVerification()
        #expect(!verification.hasVerified(1, in: 5))
        verification.markVerified(1, in: 5)
        #expect(verification.hasVerified(1, in: 5))
        #expect(!verification.hasVerified(1, in: 6))
        #expect(!verification.hasVerified(2, in: 5))
        verification.leaderChanged(isKnown: false, now: .zero)
        #expect(!verification.hasVerified(1, in: 5))
    }

    @Test func anObserverFailsAfterRejectingLeadersForLong() {
        var verification = LeaderVerification()
        var decisions: [LeaderVerification.Decision] = []
        for time in [100, 109, 110, 111] as [Int64] {
            // A verified leader resets the timer.
            if time == 111 { verification.markVerified(1, in: 5) }
            decisions.append(
                verification.rejectLeader(now: seconds(time), fetchTimeout: .seconds(2)))
        }
        #expect(
            decisions == [
                .searchAgain(isFirst: true), .searchAgain(isFirst: false), .fail,
                .searchAgain(isFirst: true),
            ])
    }

    @Test func anUnverifiedEpochExpiresWithoutALeader() {
        var verification = LeaderVerification()
        let mayForget = { (verification: LeaderVerification, time: Int64) in
            verification.mayForgetEpoch(now: self.seconds(time), fetchTimeout: .seconds(2))
        }
        verification.beginSearch(now: seconds(10))
        verification.beginSearch(now: seconds(12))
        #expect(!mayForget(verification, 13))
        #expect(mayForget(verification, 14))
        verification.leaderChanged(isKnown: true, now: seconds(14))
        #expect(!mayForget(verification, 100))
    }

    // MARK: The commit checkpoint

    @Test func checkpointsAreWrittenOneAtATime() {
        let commits = (1...3).map { ObservedCommit(endOffset: Offset(Int64($0)), epoch: 1) }
        var checkpoint = CommitCheckpoint()
        #expect(checkpoint.isNew)
        var written = [checkpoint.beginWriting()]
        var wereRaised = [checkpoint.raise(to: commits[0])]
        written.append(checkpoint.beginWriting())
        for index in [1, 2, 1] { wereRaised.append(checkpoint.raise(to: commits[index])) }
        #expect(wereRaised == [true, true, true, false])
        // The first one is still being written.
        written.append(checkpoint.beginWriting())
        #expect(checkpoint.pendingWrite == commits[2])
        checkpoint.endWriting()
        written.append(checkpoint.beginWriting())
        #expect(written == [nil, commits[0], nil, commits[2]])
        #expect(checkpoint.pendingWrite == nil)
    }

    @Test func aDeferredCheckpointIsWrittenOnceAllowed() {
        var checkpoint = CommitCheckpoint()
        checkpoint.isDeferred = true
        let isRaised = checkpoint.raise(to: ObservedCommit(endOffset: 5, epoch: 1))
        #expect(isRaised)
        let early = checkpoint.beginWriting()
        #expect(early == nil && checkpoint.pendingWrite == nil && checkpoint.isNew)
        checkpoint.isDeferred = false
        let written = checkpoint.beginWriting()
        #expect(written?.endOffset == 5 && !checkpoint.isNew)
    }

    // MARK: Election stalls

    @Test func aStallIsReportedAfterTenSecondsAndThenEveryThirty() {
        var notice = ElectionStallMonitor()
        var given: [Int64] = []
        for time in Int64(0)...60
        where notice.isDue(hasLeaderContact: time == 5, now: seconds(time)) {
            given.append(time)
            notice.markLogged(at: seconds(time))
        }
        #expect(given == [15, 45])
    }

    // MARK: Peer addresses

    private func voter(_ id: NodeID, port: Int) -> Voter {
        Voter(id: id, directory: nil, host: "host", port: port)
    }

    @Test func aLeaderHintAppliesUntilItsVoterEntryChanges() throws {
        var addresses = PeerAddresses(local: 1, listener: nil, bootstrapServers: [])
        let old = try #require(VoterSet([voter(1, port: 1), voter(2, port: 2)]))
        addresses.updateVoters(old.voters)
        #expect(addresses.address(of: 2, in: old)?.port == 2)
        addresses.learn(Endpoint(host: "host", port: 20), of: 2)
        addresses.learn(Endpoint(host: "host", port: 0), of: 2)
        addresses.updateVoters(old.voters)
        #expect(addresses.address(of: 2, in: old)?.port == 20)
        let new = try #require(VoterSet([voter(1, port: 1), voter(2, port: 3)]))
        addresses.updateVoters(new.voters)
        #expect(addresses.address(of: 2, in: new)?.port == 3)
        #expect(addresses.address(of: 3, in: new) == nil)
    }

    @Test func anUnreachableVoterIsResolvedThroughTheBootstrapServers() {
        let servers = [Endpoint(host: "a", port: 1), Endpoint(host: "b", port: 2)]
        var addresses = PeerAddresses(local: 1, listener: nil, bootstrapServers: servers)
        var contacted: [NodeID] = []
        for _ in 0..<7 {
            contacted.append(addresses.destination(for: 2))
            addresses.recordVoteFailure(2)
        }
        #expect(contacted == [2, 2, 2, 2, -2, -3, 2])
        addresses.recordVoteResponse(2, at: -3, in: nil)
        #expect(addresses.destination(for: 2) == 2)
        #expect(addresses.address(of: 2, in: nil) == servers[1])
    }

    // MARK: The delivery queue

    @Test func noEventIsDeliveredWhileASnapshotLoadsOrTheListenerIsBusy() {
        let id = SnapshotID(endOffset: 5, epoch: 1)
        var queue = DeliveryQueue()
        queue.append(.load(id))
        queue.append(.batches(below: 9))
        queue.append(.startedLeading(2))
        // The second caller is rejected, because the first is still delivering.
        var mayDeliver = [queue.begin(), queue.begin()]
        var delivered = [queue.next()]
        queue.beginLoading(id)
        delivered.append(queue.next())
        mayDeliver.append(queue.begin())
        // Replacing the log drops the pending batches.
        queue.dropLog()
        let isWanted = [queue.endLoading(SnapshotID(endOffset: 6, epoch: 1)), queue.endLoading(id)]
        #expect(isWanted == [false, true])
        mayDeliver.append(queue.begin())
        delivered += [queue.next(), queue.next()]
        mayDeliver.append(queue.begin())
        #expect(mayDeliver == [true, false, false, true, true])
        #expect(delivered == [.load(id), nil, .startedLeading(2), nil])
    }
}
