import Essentials
import Raft
import Testing

/// An operator's request is checked against the voters that are live (R25, R26).
struct VoterPlanTests {
    private typealias Replica = SingleReplica
    private var replica: SingleReplica
    private var requestedAt = MonotonicTime.zero
    private let newDisk = Replica.voter(3, disk: 7)

    /// Replica 1 leads the voters 1, 2 and 3, which have all just fetched.
    init() throws {
        replica = SingleReplica(Replica.key(1), voters: try Replica.set(1, 2, 3))
        _ = replica.becomeLeader()
        replica.sync()
        fetch(Replica.key(2), Replica.key(3))
        request()
    }

    private mutating func fetch(_ keys: ReplicaKey...) {
        for key in keys { replica.fetch(by: key, at: replica.node.log.endOffset) }
    }

    /// A request arrives a moment after all earlier fetches.
    private mutating func request() {
        replica.pass(.milliseconds(10))
        requestedAt = replica.now
    }

    /// Only voter 2 fetches for five seconds.
    private mutating func loseVoter3() {
        for _ in 0..<5 {
            replica.pass(.seconds(1))
            fetch(Replica.key(2))
        }
        request()
    }

    private func plan(
        _ change: VoterChange, isForced: Bool = false
    ) -> Result<[VoterChange], VoterChangeError> {
        Result { () throws(VoterChangeError) in
            try replica.node.plan(
                change, isForced: isForced, requestedAt: requestedAt, now: replica.now
            ).steps
        }
    }

    private func removal(_ id: NodeID) -> VoterChange { .remove(id: id, directory: nil) }

    private func withoutDirectory(_ voter: Voter) -> VoterChange {
        .add(Voter(id: voter.id, directory: nil, host: voter.host, port: voter.port))
    }

    @Test mutating func besideADeadVoterOnlyThatOneMayBeRemoved() throws {
        loseVoter3()
        fetch(Replica.key(2))
        let (without1, without2) = (try Replica.set(2, 3), try Replica.set(1, 3))
        #expect(plan(removal(2)) == .failure(.noLiveMajority(of: without2, live: [1])))
        #expect(plan(removal(1)) == .failure(.noLiveMajority(of: without1, live: [2])))
        #expect(plan(removal(3)) == .success([removal(3)]))
        #expect(plan(removal(2), isForced: true) == .success([removal(2)]))
    }

    @Test mutating func aFetchBeforeTheRequestDoesNotProveThatAVoterIsLive() throws {
        let rest = try Replica.set(1, 3)
        #expect(plan(removal(2)) == .failure(.noLiveMajority(of: rest, live: [1])))
        fetch(Replica.key(3))
        #expect(plan(removal(2)) == .success([removal(2)]))
    }

    @Test mutating func aVoterThatIsBehindOrHasAnotherDiskDoesNotCount() throws {
        let rest = try Replica.set(1, 3)
        replica.fetch(by: Replica.key(3), at: 0)
        fetch(newDisk.key)
        #expect(plan(removal(2)) == .failure(.noLiveMajority(of: rest, live: [1])))
    }

    @Test mutating func anAdditionNeedsALiveMajorityOfTheLargerSet() throws {
        loseVoter3()
        let (fourth, all) = (Replica.voter(4), try Replica.set(1, 2, 3, 4))
        fetch(fourth.key)
        #expect(plan(.add(fourth)) == .failure(.noLiveMajority(of: all, live: [1, 4])))
        fetch(Replica.key(2))
        #expect(plan(.add(fourth)) == .success([.add(fourth)]))
    }

    @Test mutating func aNewDiskReplacesASilentVoterInTwoSteps() {
        loseVoter3()
        fetch(Replica.key(2), newDisk.key)
        let steps = [VoterChange.remove(id: 3, directory: Replica.key(3).directory), .add(newDisk)]
        #expect(plan(withoutDirectory(newDisk)) == .success(steps))
        #expect(plan(.add(newDisk)) == .success(steps))
        #expect(replica.node.directoryMismatches(now: replica.now) == [newDisk.key])
    }

    @Test mutating func theOldVoterStaysUntilTheNewDiskHasCaughtUp() {
        loseVoter3()
        fetch(Replica.key(2))
        // The dead voter's entry matches the request, which must not count as success.
        #expect(plan(withoutDirectory(newDisk)) == .failure(.notObserving))
        replica.fetch(by: newDisk.key, at: 0)
        #expect(plan(withoutDirectory(newDisk)) == .failure(.behind(records: 1)))
    }

    @Test mutating func aVoterThatStillFetchesIsNotReplaced() {
        fetch(Replica.key(2), Replica.key(3))
        #expect(plan(withoutDirectory(Replica.voter(3))) == .success([]))
        fetch(newDisk.key)
        #expect(plan(withoutDirectory(newDisk)) == .failure(.replacedVoterIsLive(Replica.voter(3))))
    }

    @Test mutating func onlyDirectoriesThatStillFetchAreCandidates() {
        let earlier = Replica.key(3, disk: 6)
        fetch(earlier, newDisk.key)
        let both = [earlier, newDisk.key].compactMap(\.directory)
        #expect(plan(withoutDirectory(newDisk)) == .failure(.ambiguousDirectory(both)))
        loseVoter3()
        fetch(Replica.key(2), newDisk.key)
        #expect(plan(withoutDirectory(newDisk)).map(\.last) == .success(.add(newDisk)))
    }

    @Test mutating func aVoterThatHasLostItsLogIsNoLongerCaughtUp() throws {
        let rest = try Replica.set(1, 3)
        fetch(Replica.key(3))
        #expect(plan(removal(2)) == .success([removal(2)]))
        replica.fetch(by: Replica.key(3), at: 0)
        #expect(plan(removal(2)) == .failure(.noLiveMajority(of: rest, live: [1])))
    }

    private func check(successor id: NodeID) -> SuccessorCheck {
        replica.node.checkSuccessor(id, requestedAt: requestedAt, now: replica.now)
    }

    @Test mutating func aSuccessorHasToFetchAfterTheRequest() {
        #expect(check(successor: 3) == .pending)
        fetch(Replica.key(3))
        #expect(check(successor: 3) == .passed)
        loseVoter3()
        #expect(check(successor: 3) == .unresponsive)
    }

    @Test mutating func aSuccessorThatDoesNotCatchUpIsLagging() {
        for _ in 0..<3 {
            #expect(check(successor: 3) == .pending)
            replica.pass(.seconds(1))
            fetch(Replica.key(2))
            replica.fetch(by: Replica.key(3), at: 0)
        }
        #expect(check(successor: 3) == .lagging)
    }
}
