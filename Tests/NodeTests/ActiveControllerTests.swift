import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NIOEmbedded
import RPC
import Testing

@testable import ControllerServer
@testable import Quorum

/// `ActiveController` on a log that commits only when the test tells it to.
@Suite struct ActiveControllerTests {
    private let harness = ControllerHarness()
    private var log: FakeLog { harness.log }
    private var controller: ActiveController { harness.controller }

    private typealias Responses = ControllerHarness.Responses

    private func lead(_ epoch: LeaderEpoch = 1) { harness.lead(epoch) }
    private func commitAll() { harness.commitAll() }
    private func register(_ id: Int32, _ responses: Responses) { harness.register(id, responses) }

    @Test("R23") func responsesWaitForTheCommit() {
        lead()
        let responses = Responses()
        register(1, responses)
        #expect(responses.list == [])
        #expect(controller.committed.brokers.isEmpty)
        commitAll()
        #expect(responses.list == ["epoch 2"])
        #expect(controller.committed.brokers.count == 1)
    }

    @Test("R23") func errorBasedOnAnUncommittedChangeWaitsToo() {
        lead()
        let responses = Responses()
        register(1, responses)
        register(1, responses)
        #expect(responses.list == [])
        commitAll()
        #expect(responses.list == ["epoch 2", "BROKER_NOT_AVAILABLE"])
        register(1, responses)
        #expect(responses.list.count == 3)
    }

    @Test("Q28") func losingTheLeadershipLeavesProposedChangesUnknown() {
        lead()
        let responses = Responses()
        register(1, responses)
        register(1, responses)
        controller.stoppedLeading(epoch: 1)
        #expect(responses.list == ["REQUEST_TIMED_OUT", "NOT_CONTROLLER"])
        register(1, responses)
        #expect(responses.list.last == "NOT_CONTROLLER")
    }

    @Test("R23, Q28") func speculationEndsWithTheLeadership() {
        lead()
        let responses = Responses()
        register(1, responses)
        controller.stoppedLeading(epoch: 1)
        lead(2)
        register(1, responses)
        commitAll()
        #expect(responses.list == ["REQUEST_TIMED_OUT", "epoch 3"])
    }

    private func commitLevels(_ levels: Int32...) {
        let records = levels.map {
            MetadataRecord.featureLevel(name: MetadataFeatures.metadataVersion, level: $0).encoded()
        }
        controller.committed(FakeLog.batch(at: 0, epoch: 1, records: records))
    }

    @Test func controllerOfAClusterBelowTheSupportedLevelsStopsAndWritesNothing() {
        var messages: [String] = []
        controller.onFailure = { messages.append("\($0)") }
        commitLevels(5)
        controller.startedLeading(epoch: 2)
        #expect(!controller.isActive && log.uncommitted.isEmpty)
        #expect(messages.count == 1 && messages.first?.contains("release 0.9.0") == true)
    }

    @Test func logThatBeginsBelowTheSupportedLevelsIsReplayed() {
        commitLevels(1, 6)
        lead(2)
        #expect(controller.isActive && controller.committed.featureLevel == 6)
    }

    @Test func changeFailsIfTheLogRejectsIt() {
        lead()
        log.isLeader = false
        let responses = Responses()
        register(1, responses)
        #expect(responses.list == ["NOT_CONTROLLER"])
    }

    @Test func oversizedChangeIsRejectedAsTooLarge() {
        lead()
        log.isTooSmall = true
        let responses = Responses()
        register(1, responses)
        #expect(responses.list == ["RECORD_LIST_TOO_LARGE"])
        log.isTooSmall = false
        register(1, responses)
        commitAll()
        #expect(responses.list.last == "epoch 2")
    }

    private func heartbeat(_ id: Int32, epoch: BrokerEpoch, _ responses: Responses) {
        let request = HeartbeatRequest(
            broker: NodeID(id), epoch: epoch, appliedOffset: 0, wantsFence: false,
            wantsShutdown: false)
        controller.heartbeat(request) { result in
            responses.list.append(
                ControllerHarness.text(result.map { $0.isFenced ? "fenced" : "active" }))
        }
    }

    @Test func heartbeatDoesNotWaitForUnrelatedChanges() {
        lead()
        let responses = Responses()
        register(1, responses)
        heartbeat(1, epoch: 2, responses)
        #expect(responses.list == [])
        commitAll()
        #expect(responses.list == ["epoch 2", "fenced"])
        register(2, responses)
        heartbeat(1, epoch: 2, responses)
        #expect(responses.list == ["epoch 2", "fenced", "fenced"])
        heartbeat(1, epoch: 7, responses)
        #expect(responses.list.count == 3)
        commitAll()
        #expect(responses.list.suffix(2) == ["epoch 3", "STALE_BROKER_EPOCH"])
    }

    @Test func standbyNamesTheActiveController() {
        #expect(controller.notController().message.contains("controller 102 at host:1"))
        #expect(!controller.isActive)
    }

    @Test func standbyFollowsTheLog() {
        controller.committed(
            FakeLog.batch(
                at: 0, epoch: 1,
                records: [MetadataRecord.topic(id: TopicID(high: 1, low: 1), name: "t").encoded()]))
        #expect(controller.committed.topic(named: "t") != nil)
        #expect(controller.committed.nextOffset == 1)
    }

    @Test func recordThatCannotBeAppliedStopsTheController() {
        var failures = 0
        controller.onFailure = { _ in failures += 1 }
        let topic = MetadataRecord.topic(id: TopicID(high: 1, low: 1), name: "t").encoded()
        controller.committed(FakeLog.batch(at: 0, epoch: 1, records: [topic, [0xff]]))
        #expect(failures == 1)
        #expect(controller.committed.topics.isEmpty)
        #expect(controller.committed.nextOffset == 0)
        // Later batches are ignored, and this node never becomes active again.
        controller.committed(FakeLog.batch(at: 2, epoch: 1, records: [topic]))
        #expect(failures == 1)
        #expect(controller.committed.nextOffset == 0)
        controller.startedLeading(epoch: 1)
        #expect(!controller.isActive)
    }
}
