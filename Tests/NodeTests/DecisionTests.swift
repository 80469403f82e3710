import Controller
import Essentials
import HashTreeCollections
import Metadata
import RPC
import Testing

@testable import ControllerServer
@testable import Quorum

/// Atomicity of metadata changes, and fencing of stale broker epochs.
@Suite struct DecisionTests {
    private let harness: ControllerHarness
    private let responses = ControllerHarness.Responses()

    init() {
        var options = ControllerOptions(clusterID: "c")
        // Makes fencing a broker with many partitions take several batches.
        options.maxBatchBytes = 400
        harness = ControllerHarness(options: options)
        harness.lead()
    }

    private func leaders(of broker: NodeID) -> Int {
        harness.controller.committed.leaderCount(of: broker)
    }

    private func commitOne() {
        let batch = harness.log.uncommitted.removeFirst()
        harness.log.highWatermark = batch.nextOffset
        harness.controller.committed(batch)
    }

    @Test("R23: the batches of one change are contiguous, and its response waits for the last")
    func decisionOfSeveralBatches() throws {
        let epoch = try harness.serve(1)
        _ = try harness.serve(2)
        for number in 0..<30 { harness.createTopic("t\(number)", [[1, 2]]) }
        #expect(leaders(of: 1) == 30)
        harness.controller.fenceDeadBroker(1, epoch: epoch)
        #expect(harness.log.uncommitted.count > 1)
        harness.register(3, responses)
        while harness.log.uncommitted.count > 1 {
            #expect(responses.list == [])
            commitOne()
            // The invariants hold after each batch.
            for id in harness.controller.committed.partitions(on: 1) {
                let state = try #require(harness.controller.committed.partition(id))
                #expect(state.violatedInvariant == nil)
            }
        }
        commitOne()
        #expect(responses.list.count == 1)
        #expect(leaders(of: 1) == 0 && leaders(of: 2) == 30)
        #expect(harness.controller.committed.brokers[1]?.fenced == true)
    }

    @Test("Q28: the next leader finishes a change that was only partly committed")
    func lastBatchesAreLost() throws {
        let epoch = try harness.serve(1)
        _ = try harness.serve(2)
        for number in 0..<30 { harness.createTopic("t\(number)", [[1, 2]]) }
        harness.controller.fenceDeadBroker(1, epoch: epoch)
        commitOne()
        harness.controller.stoppedLeading(epoch: 1)
        #expect(leaders(of: 1) + leaders(of: 2) <= 30)
        harness.lead(2)
        harness.commitAll()
        // The remaining partitions move when the dead broker is fenced again.
        harness.controller.fenceDeadBroker(1, epoch: epoch)
        harness.commitAll()
        #expect(leaders(of: 1) == 0 && leaders(of: 2) == 30)
    }

    @Test(
        "R22: a batch with an undecodable record is not applied, and no response is based on it"
    )
    func partialBatchIsNeverVisible() {
        harness.register(1, responses)
        let topic = MetadataRecord.topic(id: TopicID(high: 1, low: 1), name: "t").encoded()
        harness.log.confirmsImmediately = false
        harness.read(responses)
        harness.controller.committed(
            FakeLog.batch(
                at: harness.controller.committed.nextOffset, epoch: 1, records: [topic, [0xff]]))
        #expect(harness.controller.committed.topics.isEmpty)
        #expect(responses.list == ["REQUEST_TIMED_OUT", "NOT_CONTROLLER"])
        harness.read(responses)
        #expect(responses.list.last == "NOT_CONTROLLER")
    }

    @Test(
        "R23: speculation is dropped with the leadership; the next one starts from what is committed"
    )
    func speculationIsDropped() throws {
        let epoch = try harness.serve(1)
        _ = try harness.serve(2)
        harness.createTopic("t", [[1, 2]])
        // Proposed, but never committed.
        harness.controller.fenceDeadBroker(1, epoch: epoch)
        harness.controller.submit { state, _ throws(Failure) in
            try state.deleteTopic(named: "t")
        } completion: { [responses] result in
            responses.list.append(ControllerHarness.text(result.map { "\($0)" }))
        }
        harness.controller.stoppedLeading(epoch: 1)
        #expect(responses.list == ["REQUEST_TIMED_OUT"])
        #expect(harness.controller.committed.topic(named: "t") != nil)
        #expect(harness.controller.committed.isActive(1))
        harness.lead(2)
        #expect(harness.controller.leadership?.state.image.topic(named: "t") != nil)
        #expect(harness.controller.leadership?.state.image.isActive(1) == true)
        harness.read(responses)
        #expect(responses.list.last == "brokers [1, 2]")
    }

    @Test("C1: requests with a stale broker epoch change nothing")
    func staleBrokerEpochs() throws {
        let epoch = try harness.serve(1)
        _ = try harness.serve(2)
        harness.createTopic("t", [[1, 2]])
        let stale = BrokerEpoch(epoch.rawValue - 1)
        let id = try #require(
            harness.controller.committed.partitions(on: 1).first { $0.partition == 0 })
        let before = harness.controller.committed
        let change = AlterPartitionRequest.Change(
            id: id, leaderEpoch: 0, partitionEpoch: 0, isr: [.init(broker: 1, epoch: stale)])

        submit { state, _ throws(Failure) in
            try state.alterPartition(.init(broker: 1, epoch: stale, changes: [change]))
        }
        #expect(responses.list.last == "STALE_BROKER_EPOCH")
        harness.controller.heartbeat(
            HeartbeatRequest(broker: 1, epoch: stale, appliedOffset: 0, wantsShutdown: true)
        ) { [responses] result in
            responses.list.append(ControllerHarness.text(result.map { _ in "accepted" }))
        }
        #expect(responses.list.last == "STALE_BROKER_EPOCH")
        submit { state, _ throws(Failure) in
            try state.allocateProducerIDs(broker: 1, epoch: stale)
        }
        #expect(responses.list.last == "STALE_BROKER_EPOCH")
        harness.controller.fenceDeadBroker(1, epoch: stale)
        #expect(harness.log.uncommitted.isEmpty)
        #expect(harness.controller.committed == before)

        // The broker epochs of ISR members are checked too.
        var outcomes: [AlterPartitionOutcome] = []
        harness.controller.submit { state, _ throws(Failure) in
            try state.alterPartition(.init(broker: 1, epoch: epoch, changes: [change]))
        } completion: { result in
            if case .success(let all) = result { outcomes = all }
        }
        #expect(outcomes.map(\.error) == [.ineligibleReplica])
        #expect(harness.controller.committed == before)
    }

    private func submit<Reply: Sendable>(
        _ command: (inout ControllerState, MonotonicTime) throws(Failure) ->
            ControllerResult<Reply>
    ) {
        harness.controller.submit(command) { [responses] result in
            responses.list.append(ControllerHarness.text(result.map { _ in "done" }))
        }
    }
}
