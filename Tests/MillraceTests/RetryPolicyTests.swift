import Essentials
import RPC
import Testing

@testable internal import Millrace

@Suite struct RetryPolicyTests {
    @Test func aMovedOrLostLeaderTriggersAMetadataRefresh() {
        #expect(FailureKind(Failure(.notLeaderOrFollower, "")) == .wrongServer)
        #expect(FailureKind(Failure(.fencedLeaderEpoch, "")) == .wrongServer)
        #expect(FailureKind(Failure(status: .unavailable, "")) == .wrongServer)
        #expect(FailureKind(Failure(status: .deadlineExceeded, "")) == .wrongServer)
    }

    @Test func notEnoughReplicasIsRetried() {
        #expect(FailureKind(Failure(.notEnoughReplicas, "")) == .transient)
        #expect(FailureKind(Failure(status: .resourceExhausted, "")) == .transient)
    }

    @Test func permanentErrorsAreReported() {
        #expect(FailureKind(Failure(.messageTooLarge, "")) == .permanent)
        #expect(FailureKind(Failure(.invalidRecord, "")) == .permanent)
        #expect(FailureKind(Failure(status: .unimplemented, "")) == .permanent)
        #expect(FailureKind(Failure(status: .internalError, "")) == .permanent)
    }

    @Test func onlyAnUnprocessedOrRejectedWriteIsADefiniteFailure() {
        #expect(Failure(status: .unavailable, "").leavesOutcomeUnknown)
        #expect(Failure(.notEnoughReplicasAfterAppend, "").leavesOutcomeUnknown)
        #expect(Failure(.requestTimedOut, "").leavesOutcomeUnknown)
        #expect(
            !Failure(status: .unavailable, "", isUnprocessed: true).leavesOutcomeUnknown)
        #expect(!Failure(.notEnoughReplicas, "").leavesOutcomeUnknown)
        #expect(!Failure(.messageTooLarge, "").leavesOutcomeUnknown)
    }

    @Test func backoffDoublesUpToTheLimit() {
        let backoff = Backoff.jittered(initial: .milliseconds(10), limit: .milliseconds(200))
        let full = [10, 20, 40, 80, 160, 200, 200].map { Duration.milliseconds($0) }
        for (failures, limit) in zip(1..., full) {
            let pause = backoff.delay(after: failures)
            #expect(pause <= limit && pause >= limit * 4 / 5)
        }
        #expect(backoff.delay(after: .max) <= .milliseconds(200))
    }
}
