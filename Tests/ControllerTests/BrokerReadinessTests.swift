import Essentials
import Metadata
import Testing

@testable import Controller

/// C16, with three ready brokers and one partition that prefers broker 3, then broker 2.
@Suite struct BrokerReadinessTests {
    private var test: ProbingCluster

    init() throws {
        test = try ProbingCluster(brokers: 3)
        try test.cluster.create("t", assignments: [[3, 2, 1]])
        #expect(test.ready == [1, 2, 3])
    }

    private var leader: NodeID? { try? test.cluster.partition("t").leader }

    private mutating func restart(_ id: NodeID) throws {
        test.kill(id)
        try test.start(id)
        try test.catchUp("t")
    }

    @Test func aSingleBrokerIsReadyAtOnce() throws {
        var single = try ProbingCluster(brokers: 1)
        single.kill(1)
        try single.start(1)
        #expect(single.ready == [1])
    }

    @Test mutating func aClusterThatStartsColdHasLeadersBeforeItsBrokersAreReady() throws {
        for id in [1, 2, 3] as [NodeID] { test.kill(id) }
        test.isUnreachable = { _, _ in true }
        for id in [1, 2, 3] as [NodeID] { try test.start(id) }
        test.cluster.now = test.cluster.now + .seconds(1)
        for id in [2, 3] as [NodeID] {
            try test.cluster.report(id, .online, logEnd: LogEnd(epoch: 0, offset: 1), "t")
        }
        test.cluster.commit(test.cluster.state.electByLogComparison(now: test.cluster.now))
        #expect(leader != nil)
        test.isUnreachable = { _, _ in false }
        try test.run(for: .seconds(12))
        #expect(test.ready == [1, 2, 3])
    }

    @Test mutating func theFirstBrokerToReturnTakesNoLeadershipBeforeAPeerHasReachedIt() throws {
        for id in [1, 2, 3] as [NodeID] { test.kill(id) }
        try test.start(3)
        try test.run(for: .seconds(1))
        #expect(test.ready == [3])
        // The probes of its peers are dropped, and have not timed out yet.
        test.pendingProbes = [3]
        for id in [1, 2] as [NodeID] { try test.start(id) }
        try test.run(for: .seconds(1))
        #expect(!test.cluster.state.readiness.mayLead(3, in: test.cluster.image))
        test.pendingProbes = []
        try test.run(for: .seconds(1))
        #expect(test.cluster.state.readiness.mayLead(3, in: test.cluster.image))
    }

    @Test mutating func anUnreachableBrokerLeadsOnlyAfterItHasBeenReachedForAWhile() throws {
        test.isUnreachable = { $1 == 3 }
        try restart(3)
        try test.run(for: .seconds(30))
        #expect(leader == 2 && test.ready == [1, 2])
        #expect(test.received[3]?.reason.contains("localhost:9003 by broker 1, 2") == true)
        #expect(test.problems.count == 1)
        let outcomes = try test.cluster.state.electLeaders(ElectionRequest(kind: .preferred)).reply
        #expect(outcomes.map(\.failure?.code) == [.preferredLeaderNotAvailable])
        try test.cluster.create("new", assignments: [[3, 1]])
        #expect(try test.cluster.partition("new").leader == 1)

        test.isUnreachable = { _, _ in false }
        try test.run(for: .seconds(9))
        #expect(leader == 2 && test.ready == [1, 2] && test.problems.isEmpty)
        try test.run(for: .seconds(7))
        #expect(leader == 3 && test.ready == [1, 2, 3])
    }

    @Test mutating func onePeerWithAStaleAddressKeepsABrokerUnreadyAndAFailureStartsTheWaitAgain()
        throws
    {
        try restart(3)
        try test.run(for: .seconds(8))
        test.isUnreachable = { $0 == 1 && $1 == 3 }
        try test.run(for: .seconds(20))
        test.isUnreachable = { _, _ in false }
        try test.run(for: .seconds(8))
        #expect(leader == 2 && test.ready == [1, 2])
    }

    @Test mutating func oneFaultyPeerDoesNotKeepABrokerUnreadyForever() throws {
        test.isUnreachable = { $0 == 1 && $1 == 3 }
        try restart(3)
        try test.run(for: .seconds(120))
        #expect(test.ready == [1, 2])
        try test.run(for: .seconds(20))
        #expect(test.ready == [1, 2, 3])
    }

    @Test mutating func leaderYieldsOnlyToAnEquallyReadyBroker() throws {
        try restart(3)
        try restart(2)
        let topic = try #require(test.cluster.image.topic(named: "t"))
        let state = try test.cluster.partition("t")
        func yieldsToBroker3(_ leader: NodeID, _ readiness: BrokerReadiness) -> Bool {
            var state = state
            state.leader = leader
            var update = PartitionLeaderElection(
                id: TopicPartition(topic: topic.id, partition: 0), state: state,
                minInSyncReplicas: 2)
            update.electsPreferredReplica = true
            return update.change(readiness: readiness, isActive: { _ in true })?.election
                == .preferred
        }
        let unproven = test.cluster.state.readiness
        #expect(unproven.rank(of: 1) == .ready)
        #expect(unproven.rank(of: 2) == .unproven && unproven.rank(of: 3) == .unproven)
        #expect(!yieldsToBroker3(1, unproven))
        #expect(yieldsToBroker3(2, unproven))

        test.isUnreachable = { $1 != 1 }
        try test.run(for: .seconds(1))
        let failing = test.cluster.state.readiness
        #expect(failing.rank(of: 2) == .failing && failing.rank(of: 3) == .failing)
        #expect(!yieldsToBroker3(2, failing))
    }

    @Test mutating func aFailoverPrefersAReadyReplicaAndFallsBackToAnyOther() throws {
        try restart(2)
        test.kill(3)
        #expect(leader == 1)
        test.kill(1)
        #expect(leader == 2)
    }

    @Test mutating func aLeaderThatBecomesUnreachableIsReplacedAndStaysInSync() throws {
        test.isUnreachable = { $1 == 3 }
        try test.run(for: .seconds(2))
        #expect(leader == 3)
        try test.run(for: .seconds(20))
        #expect(leader == 2 && test.ready == [1, 2])
        #expect(try test.cluster.partition("t").isr == [3, 2, 1])
    }

    @Test mutating func anUnreachableLeaderThatIsAloneInTheISRIsReplacedFromTheELR() throws {
        try test.cluster.create("alone", assignments: [[3]])
        test.cluster.commit(try test.cluster.alter("t", isr: [3]))
        test.isUnreachable = { $1 == 3 }
        try test.run(for: .seconds(5))
        #expect(leader == 2)
        #expect(try test.cluster.partition("alone").leader == 3)
    }

    @Test mutating func isolatedBrokerDoesNotMakeTheOthersUnready() throws {
        test.isUnreachable = { $0 == 1 || $1 == 1 }
        try restart(3)
        try test.run(for: .seconds(20))
        #expect(leader == 3 && test.ready == [2, 3])
    }

    @Test mutating func leadersStayWhereNoBrokerReachesAnother() throws {
        test.isUnreachable = { _, _ in true }
        try test.run(for: .seconds(20))
        #expect(leader == 3 && test.ready.isEmpty)
    }

    @Test mutating func aNewControllerKeepsReadyBrokersReadyAndNoOthers() throws {
        try restart(3)
        try test.cluster.failOver()
        try test.run(for: .seconds(1))
        #expect(test.ready == [1, 2])
    }

    @Test mutating func brokersOfAnEarlierReleaseAreProbedAndNotWaitedFor() throws {
        test.outdated = [2, 3]
        try restart(1)
        try restart(3)
        try test.run(for: .seconds(5))
        #expect(test.ready == [2])
        try test.run(for: .seconds(7))
        #expect(test.ready == [1, 2, 3])
    }

    @Test mutating func aBrokerWithAStalledLoopIsFencedAndHasToStabilizeAgain() throws {
        test.stalled = [3]
        try test.run(for: .seconds(1))
        #expect(test.cluster.isFenced(3) == true && leader == 2)
        #expect(
            test.problems.first?.hasPrefix("broker 3 is fenced because a data event loop") == true)
        test.stalled = []
        try test.run(for: .seconds(5))
        #expect(test.cluster.isFenced(3) == false && test.ready == [1, 2] && test.problems.isEmpty)
    }
}
