import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// A topic of one partition on brokers 1, 2, 3, in this order, with min ISR 2, and brokers 4, 5, 6 beside them.
@Suite struct ReassignmentTests {
    private var cluster: TestCluster

    init() throws {
        cluster = try TestCluster(brokers: 6)
        try cluster.raiseLevel(to: 6)
        try cluster.create("t", assignments: [[1, 2, 3]])
    }

    private mutating func reassign(_ replicas: [NodeID]) throws -> Failure? {
        let request = ReassignmentRequest(topic: "t", partition: 0, replicas: replicas)
        return cluster.commit(try cluster.state.reassign([request])).first?.failure
    }

    /// The leader proposes this ISR.
    private mutating func inSync(_ isr: NodeID...) throws {
        #expect(cluster.alterError(try cluster.alter("t", isr: isr)) == nil)
    }

    @Test("C13") mutating func replicasAreAddedBeforeRemovalsAndTheLeaderMovesLast() throws {
        #expect(try reassign([4, 5, 6]) == nil)
        var state = try cluster.partition("t")
        #expect(state.replicas == [1, 2, 3, 4, 5, 6] && state.addingReplicas == [4, 5, 6])
        #expect(state.isr == [1, 2, 3] && state.leader == 1 && state.leaderEpoch == 0)

        try inSync(1, 2, 3, 4)
        try inSync(1, 2, 3, 4, 5)
        // Broker 4 is the first target replica, and leads only once the reassignment completes.
        #expect(cluster.commit(cluster.state.electPreferred(limit: 9)) == 0)
        #expect(try cluster.partition("t").leader == 1)

        let result = try cluster.alter("t", isr: [1, 2, 3, 4, 5, 6])
        #expect(result.elections.map(\.kind) == [.reassigned])
        #expect(cluster.alterError(result) == nil)
        state = try cluster.partition("t")
        #expect(state.replicas == [4, 5, 6] && state.isr == [4, 5, 6] && state.leader == 4)
        #expect(state.leaderEpoch == 1 && !state.isBeingReassigned && state.addingReplicas == [])
        #expect(
            cluster.image.reassigningPartitions.isEmpty && cluster.image.partitions(on: 1).isEmpty)
    }

    @Test mutating func controllerFailoverChangesNothing() throws {
        _ = try reassign([2, 4])
        try cluster.failOver()
        #expect(cluster.image.reassigningPartitions.count == 1)
        try inSync(1, 2, 3, 4)
        #expect(try cluster.partition("t").replicas == [2, 4])
        try cluster.failOver()
        #expect(try cluster.partition("t").replicas == [2, 4])
    }

    /// Adding replicas must not block writes by raising min ISR to 2 at once.
    @Test mutating func minISRUsesTheOriginalReplicasUntilCompletion() throws {
        try cluster.create("one", assignments: [[1]])
        let request = ReassignmentRequest(topic: "one", partition: 0, replicas: [1, 2, 3])
        cluster.commit(try cluster.state.reassign([request]))
        let state = try cluster.partition("one")
        #expect(
            cluster.image.minInSyncReplicas(topic: "one", replicas: state.originalReplicas.count)
                == 1)
        #expect(cluster.alterError(try cluster.alter("one", isr: [1, 2, 3])) == nil)
        let after = try cluster.partition("one")
        // No replica was removed, so the leader epoch is unchanged.
        #expect(after.replicas == [1, 2, 3] && after.leader == 1 && after.leaderEpoch == 0)
        #expect(!after.isBeingReassigned)
        #expect(cluster.image.minInSyncReplicas(topic: "one", replicas: 3) == 2)
    }

    @Test("L26") mutating func deadTargetOnlyDelaysCompletion() throws {
        _ = try reassign([4, 5, 6])
        try inSync(1, 2, 3, 4, 5)
        cluster.kill(6)
        #expect(try cluster.partition("t").replicas.count == 6)
        try cluster.start(6)
        #expect(try cluster.partition("t").isBeingReassigned)
        try inSync(1, 2, 3, 4, 5, 6)
        #expect(try cluster.partition("t").replicas == [4, 5, 6])
    }

    @Test("L26") mutating func sourcesThatDieAreReplacedByTheNewReplicas() throws {
        _ = try reassign([4, 5, 6])
        try inSync(1, 2, 3, 4)
        for id in [1, 2] as [NodeID] { cluster.kill(id) }
        #expect(try cluster.partition("t").leader == 3)
        cluster.kill(3)
        let state = try cluster.partition("t")
        #expect(state.leader == 4 && state.isr == [4] && state.eligibleLeaderReplicas == [3])
        try inSync(4, 5, 6)
        #expect(try cluster.partition("t").replicas == [4, 5, 6])
    }

    /// Otherwise it could neither complete nor be canceled.
    ///
    /// Broker 1 keeps its log, which may have more records.
    @Test mutating func anUncleanElectionOfTheOnlyTargetEndsTheReassignment() throws {
        try cluster.create(
            "one", configs: ["unclean.leader.election.enable": "true"], assignments: [[1]])
        let request = ReassignmentRequest(topic: "one", partition: 0, replicas: [2])
        cluster.commit(try cluster.state.reassign([request]))
        cluster.kill(1)
        #expect(try cluster.partition("one").leader == nil)
        // A replica with a partial copy is never elected automatically.
        cluster.commit(cluster.state.electByLogComparison(now: cluster.now))
        cluster.commit(cluster.state.electByLogComparison(now: cluster.now + .seconds(90)))
        #expect(try cluster.partition("one").leader == nil)
        let election = ElectionRequest(
            kind: .unclean, partitions: [.init(topic: "one", partition: 0)])
        _ = cluster.commit(try cluster.state.electLeaders(election))
        let state = try cluster.partition("one")
        #expect(state.leader == 2 && state.replicas == [2] && state.isr == [2])
        #expect(!state.isBeingReassigned && state.formerReplicas.isEmpty)
    }

    @Test("L27") mutating func cancellingRestoresTheOriginalReplicaOrder() throws {
        _ = try reassign([4, 3, 2])
        try inSync(1, 2, 3, 4)
        // The original order is preserved.
        #expect(try cluster.partition("t").replicas == [4, 3, 2])
        _ = try reassign([1, 5, 6])
        try inSync(2, 3, 4, 5)
        #expect(try reassign([]) == nil)
        let state = try cluster.partition("t")
        #expect(state.replicas == [4, 3, 2] && state.isr == [4, 3, 2] && state.leader == 4)
        #expect(!state.isBeingReassigned)
        // A replica was removed, so a new leader epoch voids its fetch position.
        #expect(state.leaderEpoch == 2)
        #expect(try reassign([])?.code == .noReassignmentInProgress)
    }

    @Test("L27") mutating func cancellingIsRefusedWhereTooFewOldReplicasAreInSync() throws {
        _ = try reassign([4, 5, 6])
        try inSync(1, 2, 3, 4, 5)
        for id in [2, 3] as [NodeID] { cluster.kill(id) }
        let rejection = try #require(try reassign([]))
        #expect(rejection.message.contains("too few of its original replicas are in sync"))
        #expect(try cluster.partition("t").isBeingReassigned)
        // A new target may not drop the added replicas either.
        #expect(try reassign([1, 2, 6]) != nil)
        try cluster.start(2)
        try inSync(1, 2, 4, 5)
        #expect(try reassign([]) == nil)
        #expect(try cluster.partition("t").isr == [1, 2])
    }

    @Test mutating func newTargetKeepsReplicasAlreadyCopied() throws {
        _ = try reassign([4, 5, 6])
        try inSync(1, 2, 3, 4)
        #expect(try reassign([1, 4, 5]) == nil)
        let state = try cluster.partition("t")
        #expect(state.replicas == [1, 2, 3, 4, 5] && state.addingReplicas == [4, 5])
        #expect(state.isr == [1, 2, 3, 4] && state.targetReplicas == [1, 4, 5])
        try inSync(1, 2, 3, 4, 5)
        #expect(try cluster.partition("t").replicas == [1, 4, 5])
        #expect(try cluster.partition("t").leader == 1)
    }

    @Test mutating func reassignmentWithoutCopyingCompletesAtOnce() throws {
        // A reordering: the preferred leader is elected shortly afterwards.
        _ = try reassign([3, 1, 2])
        #expect(try cluster.partition("t").replicas == [3, 1, 2])
        #expect(try cluster.partition("t").leader == 1)
        #expect(cluster.commit(cluster.state.electPreferred(limit: 1)) == 1)
        // Fewer replicas, also while one of them is down.
        cluster.kill(2)
        _ = try reassign([3, 1])
        let state = try cluster.partition("t")
        #expect(state.replicas == [3, 1] && state.isr == [3, 1] && state.leader == 3)
    }

    @Test mutating func completionWaitsForRetainedReplicas() throws {
        cluster.kill(2)
        _ = try reassign([2, 4])
        try inSync(1, 3, 4)
        #expect(try cluster.partition("t").replicas.count == 4)
        try cluster.start(2)
        try inSync(1, 2, 3, 4)
        #expect(try cluster.partition("t").replicas == [2, 4])
    }

    @Test mutating func onlyAnOperatorMayMoveAReplicaToABrokerThatIsDown() throws {
        cluster.kill(6)
        let computed = ReassignmentRequest(
            topic: "t", partition: 0, replicas: [1, 6], pinning: .keep)
        let outcomes = cluster.commit(try cluster.state.reassign([computed]))
        #expect(outcomes.first?.failure?.code == .invalidReplicaAssignment)
        #expect(try reassign([1, 6]) == nil)
        #expect(try cluster.partition("t").isr.count == 3)
        try cluster.start(6)
        try inSync(1, 2, 3, 6)
        #expect(try cluster.partition("t").replicas == [1, 6])
    }

    @Test mutating func wrongTargetsAreRefusedOneByOne() throws {
        cluster.commit(
            try cluster.state.alterConfigs(
                of: .broker(5), [.init(name: "cordoned.log.dirs", operation: .set("*"))]))
        for replicas in [[1, 1], [1, 9], [1, 5]] as [[NodeID]] {
            #expect(try reassign(replicas)?.code == .invalidReplicaAssignment, "\(replicas)")
        }
        let outcomes = cluster.commit(
            try cluster.state.reassign([
                ReassignmentRequest(topic: "u", partition: 0, replicas: [1]),
                ReassignmentRequest(topic: "t", partition: 1, replicas: [1]),
                ReassignmentRequest(topic: "t", partition: 0, replicas: [1, 2, 4]),
            ]))
        #expect(
            outcomes.map(\.failure?.code) == [
                .unknownTopicOrPartition, .unknownTopicOrPartition, nil,
            ])
        #expect(try cluster.partition("t").targetReplicas == [1, 2, 4])
    }

    @Test mutating func aTopicThatIsDeletedMeanwhileLeavesNothing() throws {
        _ = try reassign([4, 5, 6])
        cluster.commit(try cluster.state.deleteTopic(named: "t"))
        #expect(cluster.image.reassigningPartitions.isEmpty)
        for id in 1...6 as ClosedRange<Int32> {
            #expect(cluster.image.replicaCount(of: NodeID(id)) == 0)
        }
    }

    @Test mutating func removedReplicaIsDeletedUnlessItsLogIsNewer() throws {
        let id = TopicPartition(topic: try #require(cluster.image.topicIDs["t"]), partition: 0)
        func disposition(_ broker: NodeID, _ epoch: LeaderEpoch) -> LogDisposition {
            LogDispositions(broker: broker, image: cluster.image).disposition(of: id) { epoch }
        }
        _ = try reassign([2, 3, 4])
        #expect(disposition(1, 0) == .assigned && disposition(4, .none) == .assigned)
        try inSync(1, 2, 3, 4)
        #expect(disposition(1, 0) == .deleted)
        // The metadata is from a backup, and broker 1 regained the replica in the lost records.
        #expect(disposition(1, 1) == .unknown)
        #expect(disposition(5, 0) == .unknown)
        let copy = try MetadataImage(
            snapshot: cluster.image.snapshotRecords(), endOffset: cluster.image.nextOffset,
            epoch: .none)
        #expect(copy == cluster.image && copy.contentHash == cluster.image.contentHash)
        _ = try reassign([1, 2, 3, 4])
        #expect(disposition(1, 0) == .assigned)
    }

    /// The controllers were restored from a backup that predates broker 1 regaining its replica.
    ///
    /// No leader has written since, so its log has no later epoch.
    @Test mutating func possiblyStaleMetadataDeletesNoLogOfAFormerReplica() throws {
        let id = TopicPartition(topic: try #require(cluster.image.topicIDs["t"]), partition: 0)
        _ = try reassign([2, 3, 4])
        try inSync(1, 2, 3, 4)
        var dispositions = LogDispositions(broker: 1, image: cluster.image)
        #expect(dispositions.disposition(of: id) { 0 } == .deleted)
        dispositions.mayBeOlder = true
        #expect(dispositions.disposition(of: id) { 0 } == .unknown)
        cluster.commit(try cluster.state.deleteTopic(named: "t"))
        dispositions.image = cluster.image
        #expect(dispositions.disposition(of: id) { 0 } == .deleted)
    }

    @Test mutating func drainedBrokerCanBeUnregistered() throws {
        _ = try reassign([2, 3, 4])
        try inSync(1, 2, 3, 4)
        cluster.kill(1)
        cluster.commit(try cluster.state.unregisterBroker(1, now: cluster.now))
        #expect(cluster.image.brokers[1] == nil)
    }
}
