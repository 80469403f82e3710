import Essentials
import Raft
import Testing

@testable import Quorum

/// How voter 1 of three votes, and what it advises, when state may have been lost.
struct LostStateTests {
    private static func key(_ id: Int32) -> ReplicaKey {
        ReplicaKey(id: NodeID(id), directory: DirectoryID(high: 1, low: UInt64(id)))
    }

    private func voter(epoch: LeaderEpoch, acknowledged: EpochEnd? = nil) -> RaftNode {
        let voters = ([1, 2, 3] as [Int32]).map { id in
            Voter(id: NodeID(id), directory: Self.key(id).directory, host: "host", port: 1)
        }
        return RaftNode(
            local: Self.key(1), voters: VoterHistory(base: VoterSet(voters), baseOffset: 0),
            config: RaftConfig(), election: ElectionState(epoch: epoch), log: .empty,
            acknowledged: acknowledged, generator: SeededGenerator(seed: 1), now: .zero)
    }

    /// Voter 2 asks for a pre-vote; returns whether it is granted.
    private func preVote(
        _ raft: inout RaftNode, lastEpoch: LeaderEpoch = 0, hasPast: Bool = true,
        at seconds: Int = 0
    ) -> Bool {
        let request = VoteRequest(
            candidate: Self.key(2), epoch: max(raft.election.epoch, lastEpoch),
            lastEpoch: lastEpoch,
            endOffset: 1_000_000, isPreVote: true, voter: Self.key(1), isStateIntact: hasPast)
        let now = MonotonicTime.zero + .seconds(seconds)
        var effects = raft.step(
            .request(.vote(request), token: RequestToken(rawValue: 1)), now: now)
        for case .persistElectionState(_, let write) in effects {
            effects += raft.step(.electionStatePersisted(write: write), now: now)
        }
        return effects.contains { effect in
            if case .respond(_, .vote(let response)) = effect { response.isGranted } else { false }
        }
    }

    /// Returns the advice after 20 seconds without a leader.
    private func advice(_ raft: RaftNode) throws -> String {
        var notice = ElectionStallMonitor()
        _ = notice.isDue(hasLeaderContact: true, now: .zero)
        return try #require(notice.reason(raft, now: .zero + .seconds(20)))
    }

    @Test("R27") func aRefetchingVoterElectsNoLogThatEndsInItsOwnEpoch() {
        var raft = voter(epoch: 5, acknowledged: EpochEnd(epoch: 5, endOffset: .max))
        let inOwnEpoch = preVote(&raft, lastEpoch: 5)
        let inLaterEpoch = preVote(&raft, lastEpoch: 6)
        #expect(!inOwnEpoch && inLaterEpoch)
    }

    @Test("R28") func whatVotersReportedInTheFirstElectionIsNoEvidenceOfLostDisks() throws {
        var raft = voter(epoch: 1)
        _ = preVote(&raft, hasPast: false)
        let text = try advice(raft)
        #expect(text.contains("do not respond: 2, 3") && !text.contains("accept-quorum"))
    }

    @Test("R28") func aRunningVoterThatReportsLostStateIsEvidence() throws {
        var raft = voter(epoch: 1)
        _ = preVote(&raft, hasPast: false, at: 19)
        #expect(try advice(raft).contains("accept-quorum"))
    }
}
