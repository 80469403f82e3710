import Configuration
import Essentials
import Metadata
import Testing

@testable import Controller

/// Automatic preferred leader elections, and elections that an operator requests.
@Suite struct LeaderBalanceTests {
    private var cluster: TestCluster

    /// Ten partitions that broker 1 should lead, of which broker 2 leads the first four; all are in sync.
    init() throws {
        cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        try cluster.create("t", assignments: Array(repeating: [1, 2, 3], count: 4))
        cluster.kill(1)
        try cluster.heartbeat(1)
        for number in 0..<4 as Range<Int32> {
            #expect(cluster.alterError(try cluster.alter("t", number, isr: [1, 2, 3])) == nil)
        }
        try cluster.create("u", assignments: Array(repeating: [1, 2, 3], count: 6))
        #expect(cluster.image.leaderCount(of: 1) == 6)
    }

    private mutating func set(_ name: String, _ value: String) throws {
        cluster.commit(
            try cluster.state.alterConfigs(
                of: .clusterDefault, [.init(name: name, operation: .set(value))]))
    }

    private mutating func balance(after pause: Duration = .seconds(5)) -> Int {
        cluster.now = cluster.now + pause
        return cluster.commit(cluster.state.balanceLeaders(limit: 100, now: cluster.now))
    }

    @Test mutating func preferredLeadersAreElectedPeriodically() throws {
        #expect(balance(after: .seconds(4)) == 0)
        #expect(balance(after: .seconds(1)) == 4)
        #expect(cluster.image.leaderCount(of: 1) == 10)
        try set("leader.imbalance.check.interval.seconds", "60")
        #expect(balance() == 0)
    }

    @Test mutating func leaderRebalanceCanBeDisabled() throws {
        try set("auto.leader.rebalance.enable", "false")
        #expect(balance() == 0)
        try set("auto.leader.rebalance.enable", "true")
        #expect(balance() == 4)
    }

    @Test mutating func aSmallImbalanceMayBeLeftAlone() throws {
        try set("leader.imbalance.per.broker.percentage", "40")
        #expect(balance() == 0)
        try set("leader.imbalance.per.broker.percentage", "39")
        #expect(balance() == 4)
    }

    @Test mutating func anOperatorNeedNotWait() throws {
        let some = ElectionRequest(
            kind: .preferred,
            partitions: [
                .init(topic: "t", partition: 2), .init(topic: "u", partition: 0),
                .init(topic: "t", partition: 9),
            ])
        let outcomes = cluster.commit(try cluster.state.electLeaders(some))
        #expect(outcomes.map(\.leader) == [1, nil, nil])
        #expect(
            outcomes.map(\.failure?.code) == [nil, .electionNotNeeded, .unknownTopicOrPartition])
        let all = try cluster.state.electLeaders(ElectionRequest(kind: .preferred))
        #expect(all.elections.allSatisfy { $0.reason == .requested })
        #expect(cluster.commit(all).count == 3)
        #expect(cluster.image.leaderCount(of: 1) == 10)
    }

    @Test mutating func aPreferredReplicaThatIsNotInSyncIsNotElected() throws {
        cluster.kill(1)
        let request = ElectionRequest(
            kind: .preferred, partitions: [.init(topic: "t", partition: 0)])
        let outcome = cluster.commit(try cluster.state.electLeaders(request)).first
        #expect(outcome?.failure?.code == .preferredLeaderNotAvailable)
        #expect(try cluster.partition("t").leader == 2)
    }

    @Test("C10") mutating func uncleanElectionsAreForPartitionsWithoutALeader() throws {
        let name = ElectionRequest.Partition(topic: "t", partition: 0)
        let ends: [NodeID: LogEnd] = [
            1: LogEnd(epoch: 1, offset: 9), 2: LogEnd(epoch: 2, offset: 5),
        ]
        let request = ElectionRequest(
            kind: .unclean, partitions: [name], logEnds: [name: ends])
        #expect(
            cluster.commit(try cluster.state.electLeaders(request)).first?.failure?.code
                == .electionNotNeeded)
        // Broker 3 was the last in sync, and does not return.
        for id in [1, 2, 3] as [NodeID] { cluster.kill(id) }
        #expect(
            cluster.commit(try cluster.state.electLeaders(request)).first?.failure?.code
                == .eligibleLeadersNotAvailable)
        cluster.flushPolicy = .os
        try cluster.start(1)
        try cluster.start(2)
        #expect(try cluster.partition("t").leader == nil)
        let result = try cluster.state.electLeaders(request)
        #expect(result.elections.map(\.reason) == [.unclean])
        // The later epoch wins although that log is shorter.
        #expect(result.reply.first?.leader == 2)
        #expect(
            thrownErrorCode { _ = try cluster.state.electLeaders(.init(kind: .unclean)) } != nil)
    }

    @Test mutating func everyElectionRecordsItsReason() throws {
        func reasons(_ result: ControllerResult<some Sendable>) -> Set<ElectionReason?> {
            Set(
                result.records.compactMap { record in
                    guard case .partitionChange(let change) = record, change.leader != nil else {
                        return nil
                    }
                    return .some(change.electionReason)
                })
        }
        #expect(reasons(cluster.state.electPreferred(limit: 9)) == [.preferred])
        var state = cluster.state
        let dead = state.fenceDeadBroker(1, epoch: cluster.epoch(1))
        #expect(reasons(try #require(dead)) == [.brokerFenced])
        let stopping = try state.heartbeat(
            HeartbeatRequest(
                broker: 2, epoch: cluster.epoch(2), appliedOffset: cluster.image.nextOffset,
                wantsShutdown: true), now: cluster.now)
        #expect(reasons(stopping) == [.brokerStopped])
    }
}
