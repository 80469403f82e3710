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
    private let answers = ControllerHarness.Answers()

    init() {
        harness.lead()
        harness.log.confirmsAtOnce = false
    }

    @Test func answerWaitsForTheConfirmation() {
        harness.read(answers)
        #expect(answers.list == [])
        harness.log.answerReads()
        #expect(answers.list == ["brokers []"])
    }

    @Test("A confirmed read sees everything that was committed before it started")
    func answerWaitsForTheImage() {
        harness.register(1, answers)
        // Committed by the quorum, but not yet applied on this node.
        harness.log.highWatermark = harness.log.logEndOffset
        harness.read(answers)
        harness.log.answerReads()
        #expect(answers.list == [])
        harness.commitAll()
        #expect(answers.list == ["epoch 2", "brokers [1]"])
    }

    @Test("A read does not wait for later commits")
    func laterCommitsAreNotWaitedFor() {
        harness.log.highWatermark = harness.controller.committed.nextOffset
        harness.read(answers)
        harness.register(1, answers)
        harness.log.answerReads()
        #expect(answers.list == ["brokers []"])
    }

    @Test("Q28: a deposed controller responds with NOT_CONTROLLER")
    func deposedControllerRefuses() {
        harness.read(answers)
        harness.log.answerReads(false)
        #expect(answers.list == ["NOT_CONTROLLER"])
    }

    @Test("Pending reads fail when the leadership ends, whether confirmed or not")
    func endOfTheLeadership() {
        harness.log.highWatermark = 100
        harness.read(answers)
        harness.log.answerReads()
        harness.read(answers)
        #expect(answers.list == [])
        harness.controller.stoppedLeading(epoch: 1)
        #expect(answers.list == ["NOT_CONTROLLER", "NOT_CONTROLLER"])
        // The quorum's confirmation arrives late.
        harness.log.answerReads()
        #expect(answers.list.count == 2)
        harness.read(answers)
        #expect(answers.list.last == "NOT_CONTROLLER")
    }

    @Test("A confirmation of one leadership says nothing about the next")
    func confirmationOfAnEarlierLeadership() {
        harness.read(answers)
        harness.controller.stoppedLeading(epoch: 1)
        harness.lead(2)
        harness.log.answerReads()
        #expect(answers.list == ["NOT_CONTROLLER"])
    }

    @Test("R23: an error response needs confirmation too, so a deposed controller never sends it")
    func refusalsAreConfirmed() {
        harness.register(1, answers)
        harness.commitAll()
        harness.register(1, answers)
        #expect(answers.list == ["epoch 2"])
        harness.log.answerReads()
        #expect(answers.list == ["epoch 2", "BROKER_NOT_AVAILABLE"])
        harness.register(1, answers)
        harness.log.answerReads(false)
        #expect(answers.list.last == "NOT_CONTROLLER")
    }

    @Test("A change that is committed needs no further confirmation")
    func changesNeedNoConfirmation() {
        harness.register(1, answers)
        harness.commitAll()
        #expect(answers.list == ["epoch 2"])
        #expect(harness.log.reads.isEmpty)
    }

    @Test("A command that changes nothing is confirmed like a read")
    func emptyAnswersAreConfirmed() {
        harness.controller.submit { state, _ in
            state.electPreferred(limit: 1)
        } completion: { [answers] result in
            answers.list.append(ControllerHarness.text(result.map { "\($0) moved" }))
        }
        #expect(answers.list == [])
        harness.log.answerReads()
        #expect(answers.list == ["0 moved"])
    }

    @Test("Heartbeats need no confirmation, so slow voters do not get brokers fenced")
    func heartbeatsAreNotConfirmed() {
        harness.register(1, answers)
        harness.commitAll()
        harness.controller.heartbeat(
            HeartbeatRequest(
                broker: 1, epoch: 2, appliedOffset: 0, wantsFence: false, wantsShutdown: false)
        ) { [answers] result in
            answers.list.append(ControllerHarness.text(result.map { "\($0.isFenced)" }))
        }
        #expect(answers.list == ["epoch 2", "true"])
    }

    @Test func readsThatWaitAreLimited() {
        for _ in 0..<20_000 { harness.controller.read { _ in } }
        harness.read(answers)
        #expect(answers.list == ["THROTTLING_QUOTA_EXCEEDED"])
        harness.log.answerReads()
        harness.read(answers)
        harness.log.answerReads()
        #expect(answers.list.last == "brokers []")
    }
}
