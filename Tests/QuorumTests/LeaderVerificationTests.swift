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
        var recognition = LeaderVerification()
        #expect(!recognition.hasVerified(1, in: 5))
        recognition.markVerified(1, in: 5)
        #expect(recognition.hasVerified(1, in: 5))
        #expect(!recognition.hasVerified(1, in: 6))
        #expect(!recognition.hasVerified(2, in: 5))
        recognition.leaderChanged(isKnown: false, now: .zero)
        #expect(!recognition.hasVerified(1, in: 5))
    }

    @Test func anObserverFailsAfterRejectingLeadersForLong() {
        var recognition = LeaderVerification()
        var verdicts: [LeaderVerification.Decision] = []
        for time in [100, 109, 110, 111] as [Int64] {
            // A verified leader resets the timer.
            if time == 111 { recognition.markVerified(1, in: 5) }
            verdicts.append(
                recognition.refuseLeader(now: seconds(time), fetchTimeout: .seconds(2)))
        }
        #expect(
            verdicts == [
                .searchAgain(isFirst: true), .searchAgain(isFirst: false), .fail,
                .searchAgain(isFirst: true),
            ])
    }

    @Test func anEpochThatWasOnlyHeardOfIsForgottenAfterAWhileWithoutALeader() {
        var recognition = LeaderVerification()
        let mayForget = { (recognition: LeaderVerification, time: Int64) in
            recognition.mayForgetEpoch(now: self.seconds(time), fetchTimeout: .seconds(2))
        }
        recognition.beginSearch(now: seconds(10))
        recognition.beginSearch(now: seconds(12))
        #expect(!mayForget(recognition, 13))
        #expect(mayForget(recognition, 14))
        recognition.leaderChanged(isKnown: true, now: seconds(14))
        #expect(!mayForget(recognition, 100))
    }

    // MARK: The commit checkpoint

    @Test func checkpointsAreWrittenOneAtATime() {
        let commits = (1...3).map { ObservedCommit(endOffset: Offset(Int64($0)), epoch: 1) }
        var note = CommitCheckpoint()
        #expect(note.isNew)
        var written = [note.beginWriting()]
        var areNews = [note.raise(to: commits[0])]
        written.append(note.beginWriting())
        for index in [1, 2, 1] { areNews.append(note.raise(to: commits[index])) }
        #expect(areNews == [true, true, true, false])
        // The first one is still being written.
        written.append(note.beginWriting())
        #expect(note.unwritten == commits[2])
        note.endWriting()
        written.append(note.beginWriting())
        #expect(written == [nil, commits[0], nil, commits[2]])
        #expect(note.unwritten == nil)
    }

    @Test func aDeferredCheckpointIsWrittenOnceAllowed() {
        var note = CommitCheckpoint()
        note.isDeferred = true
        let isRaised = note.raise(to: ObservedCommit(endOffset: 5, epoch: 1))
        #expect(isRaised)
        let early = note.beginWriting()
        #expect(early == nil && note.unwritten == nil && note.isNew)
        note.isDeferred = false
        let written = note.beginWriting()
        #expect(written?.endOffset == 5 && !note.isNew)
    }

    // MARK: Election stalls

    @Test func aStandstillIsExplainedAfterTenSecondsAndThenEveryThirty() {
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

    @Test func aLeadersWordCountsUntilTheVoterSetChangesItsEntry() throws {
        var addresses = PeerAddresses(local: 1, listener: nil, bootstrapServers: [])
        let old = try #require(VoterSet([voter(1, port: 1), voter(2, port: 2)]))
        addresses.adopt(old.voters)
        #expect(addresses.address(of: 2, in: old)?.port == 2)
        addresses.learn(Endpoint(host: "host", port: 20), of: 2)
        addresses.learn(Endpoint(host: "host", port: 0), of: 2)
        addresses.adopt(old.voters)
        #expect(addresses.address(of: 2, in: old)?.port == 20)
        let new = try #require(VoterSet([voter(1, port: 1), voter(2, port: 3)]))
        addresses.adopt(new.voters)
        #expect(addresses.address(of: 2, in: new)?.port == 3)
        #expect(addresses.address(of: 3, in: new) == nil)
    }

    @Test func aVoterThatIsNotFoundIsLookedForAtTheBootstrapServers() {
        let servers = [Endpoint(host: "a", port: 1), Endpoint(host: "b", port: 2)]
        var addresses = PeerAddresses(local: 1, listener: nil, bootstrapServers: servers)
        var asked: [NodeID] = []
        for _ in 0..<7 {
            asked.append(addresses.respondent(for: 2))
            addresses.missed(2)
        }
        #expect(asked == [2, 2, 2, 2, -2, -3, 2])
        addresses.found(2, at: -3, in: nil)
        #expect(addresses.respondent(for: 2) == 2)
        #expect(addresses.address(of: 2, in: nil) == servers[1])
    }

    // MARK: The delivery queue

    @Test func nothingIsToldWhileASnapshotLoadsOrTheListenerIsBusy() {
        let id = SnapshotID(endOffset: 5, epoch: 1)
        var queue = DeliveryQueue()
        queue.append(.load(id))
        queue.append(.batches(below: 9))
        queue.append(.startedLeading(2))
        // The second caller is rejected, because the first is still delivering.
        var mayTell = [queue.begin(), queue.begin()]
        var told = [queue.next()]
        queue.beginLoading(id)
        told.append(queue.next())
        mayTell.append(queue.begin())
        // Replacing the log drops the pending batches.
        queue.dropLog()
        let isWanted = [queue.endLoading(SnapshotID(endOffset: 6, epoch: 1)), queue.endLoading(id)]
        #expect(isWanted == [false, true])
        mayTell.append(queue.begin())
        told += [queue.next(), queue.next()]
        mayTell.append(queue.begin())
        #expect(mayTell == [true, false, false, true, true])
        #expect(told == [.load(id), nil, .startedLeading(2), nil])
    }
}
