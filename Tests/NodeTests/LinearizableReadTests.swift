import Controller
import Essentials
import HashTreeCollections
import Metadata
import RPC
import Testing

@testable import ControllerServer
@testable import Quorum

/// Responses that wait until a majority has confirmed the leadership.
@Suite struct LinearizableReadTests {
    private let harness = ControllerHarness()
    private let responses = ControllerHarness.Responses()

    init() {
        harness.lead()
        harness.log.confirmsImmediately = false
    }

    @Test func readWaitsForTheConfirmation() {
        harness.read(responses)
        #expect(responses.list == [])
        harness.log.completeReads()
        #expect(responses.list == ["brokers []"])
    }

    @Test("A confirmed read sees everything that was committed before it started")
    func readWaitsForTheImage() {
        harness.register(1, responses)
        // Committed by the quorum, but not yet applied on this node.
        harness.log.highWatermark = harness.log.logEndOffset
        harness.read(responses)
        harness.log.completeReads()
        #expect(responses.list == [])
        harness.commitAll()
        #expect(responses.list == ["epoch 2", "brokers [1]"])
    }

    @Test("A read does not wait for later commits")
    func laterCommitsAreNotWaitedFor() {
        harness.log.highWatermark = harness.controller.committed.nextOffset
        harness.read(responses)
        harness.register(1, responses)
        harness.log.completeReads()
        #expect(responses.list == ["brokers []"])
    }

    @Test("Q28: a deposed controller responds with NOT_CONTROLLER")
    func deposedControllerRejectsReads() {
        harness.read(responses)
        harness.log.completeReads(false)
        #expect(responses.list == ["NOT_CONTROLLER"])
    }

    @Test("Pending reads fail when the leadership ends, whether confirmed or not")
    func endOfTheLeadership() {
        harness.log.highWatermark = 100
        harness.read(responses)
        harness.log.completeReads()
        harness.read(responses)
        #expect(responses.list == [])
        harness.controller.stoppedLeading(epoch: 1)
        #expect(responses.list == ["NOT_CONTROLLER", "NOT_CONTROLLER"])
        // The quorum's confirmation arrives late.
        harness.log.completeReads()
        #expect(responses.list.count == 2)
        harness.read(responses)
        #expect(responses.list.last == "NOT_CONTROLLER")
    }

    @Test("A confirmation of one leadership says nothing about the next")
    func confirmationOfAnEarlierLeadership() {
        harness.read(responses)
        harness.controller.stoppedLeading(epoch: 1)
        harness.lead(2)
        harness.log.completeReads()
        #expect(responses.list == ["NOT_CONTROLLER"])
    }

    @Test("R23: an error response needs confirmation too, so a deposed controller never sends it")
    func errorResponsesAreConfirmed() {
        harness.register(1, responses)
        harness.commitAll()
        harness.register(1, responses)
        #expect(responses.list == ["epoch 2"])
        harness.log.completeReads()
        #expect(responses.list == ["epoch 2", "BROKER_NOT_AVAILABLE"])
        harness.register(1, responses)
        harness.log.completeReads(false)
        #expect(responses.list.last == "NOT_CONTROLLER")
    }

    @Test("A change that is committed needs no further confirmation")
    func changesNeedNoConfirmation() {
        harness.register(1, responses)
        harness.commitAll()
        #expect(responses.list == ["epoch 2"])
        #expect(harness.log.reads.isEmpty)
    }

    @Test("A command that changes nothing is confirmed like a read")
    func emptyResultsAreConfirmed() {
        harness.controller.submit { state, _ in
            state.electPreferred(limit: 1)
        } completion: { [responses] result in
            responses.list.append(ControllerHarness.text(result.map { "\($0) moved" }))
        }
        #expect(responses.list == [])
        harness.log.completeReads()
        #expect(responses.list == ["0 moved"])
    }

    @Test("Heartbeats need no confirmation, so slow voters do not get brokers fenced")
    func heartbeatsAreNotConfirmed() {
        harness.register(1, responses)
        harness.commitAll()
        harness.controller.heartbeat(
            HeartbeatRequest(
                broker: 1, epoch: 2, appliedOffset: 0, wantsFence: false, wantsShutdown: false)
        ) { [responses] result in
            responses.list.append(ControllerHarness.text(result.map { "\($0.isFenced)" }))
        }
        #expect(responses.list == ["epoch 2", "true"])
    }

    @Test func pendingReadsAreLimited() {
        for _ in 0..<20_000 { harness.controller.read { _ in } }
        harness.read(responses)
        #expect(responses.list == ["THROTTLING_QUOTA_EXCEEDED"])
        harness.log.completeReads()
        harness.read(responses)
        harness.log.completeReads()
        #expect(responses.list.last == "brokers []")
    }
}
