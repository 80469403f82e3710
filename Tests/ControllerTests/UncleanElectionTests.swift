import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// Two leaderless topics: `u` allows unclean elections, and `t` does not.
///
/// Each has one partition on brokers 1 to 4, in this order, with min ISR 2. Brokers 1 and 2 were down when the other
/// two, which hold all records, crashed.
@Suite struct UncleanElectionTests {
    private var cluster: TestCluster

    init() throws {
        cluster = TestCluster()
        try cluster.raiseLevel(to: MetadataFeatures.supported.upperBound)
        for id in 1...4 as ClosedRange<Int32> { try cluster.start(NodeID(id)) }
        try cluster.create(
            "u", configs: ["unclean.leader.election.enable": "true"], assignments: [[1, 2, 3, 4]])
        try cluster.create("t", assignments: [[1, 2, 3, 4]])
        for id in 1...4 as ClosedRange<Int32> { cluster.kill(NodeID(id)) }
        for id in [1, 2] as [NodeID] { try cluster.heartbeat(id) }
        #expect(try cluster.partition("u").eligibleLeaderReplicas == [3, 4])
    }

    private func leader(_ topic: String = "u") throws -> NodeID? {
        try cluster.partition(topic).leader
    }

    private mutating func reportLogEnd(
        _ broker: NodeID, epoch: LeaderEpoch, offset: Offset, _ topic: String = "u"
    ) throws {
        try cluster.report(
            broker, .online, logEnd: LogEnd(epoch: epoch, offset: offset), topic)
    }

    @Test("L17: the log with the latest epoch wins, and not the first or the longest")
    mutating func bestLogWins() throws {
        try reportLogEnd(1, epoch: 1, offset: 100)
        try reportLogEnd(2, epoch: 2, offset: 50)
        #expect(
            cluster.state.electByLogComparison(now: cluster.now).isEmpty,
            "others may be about to come")
        try cluster.pass(.seconds(6), alive: [1, 2])
        let state = try cluster.partition("u")
        #expect(state.leader == 2 && state.isr == [2] && state.eligibleLeaderReplicas == [])
        #expect(try leader("t") == nil)
    }

    @Test("C10, L18: an unclean election is reported as one")
    mutating func kindOfElection() throws {
        _ = cluster.state.electByLogComparison(now: cluster.now)
        let result = cluster.state.electByLogComparison(now: cluster.now + .seconds(6))
        // No replica has reported its log end, as with older releases.
        #expect(result.elections.map(\.kind) == [.unclean] && result.elections.map(\.leader) == [1])
        #expect(result.elections[0].choice?.logEnd == nil)
    }

    @Test("C10: the election reports the first lost offset, and which replicas may have had more")
    mutating func offsetsThatAreLost() throws {
        try reportLogEnd(1, epoch: 1, offset: 100)
        try reportLogEnd(2, epoch: 2, offset: 50)
        _ = cluster.state.electByLogComparison(now: cluster.now)
        let result = cluster.state.electByLogComparison(now: cluster.now + .seconds(6))
        let choice = LeaderChoice(
            leader: 2, logEnd: LogEnd(epoch: 2, offset: 50), unreported: [3, 4], isOverdue: true)
        #expect(result.elections.map(\.choice) == [choice])
        let request = ElectionRequest(
            kind: .unclean, partitions: [.init(topic: "t", partition: 0)],
            logEnds: [.init(topic: "t", partition: 0): [1: LogEnd(epoch: 1, offset: 7)]])
        let requested = try cluster.state.electLeaders(request)
        #expect(requested.elections.map(\.choice?.logEnd?.offset) == [7])
        #expect(requested.elections.map(\.choice?.unreported) == [[2, 3, 4]])
    }

    @Test("The election proceeds as soon as every replica has reported its log end")
    mutating func allHaveReported() throws {
        for id in [3, 4] as [NodeID] {
            try cluster.register(cluster.request(id, directories: [DirectoryID(high: 5, low: 5)]))
            try cluster.report(id, .online, isLost: true, "u")
            try cluster.report(id, .online, isLost: true, "t")
            try cluster.heartbeat(id)
            try reportLogEnd(id, epoch: .none, offset: 0)
        }
        try reportLogEnd(1, epoch: 3, offset: 7)
        try reportLogEnd(2, epoch: 3, offset: 8)
        cluster.commit(cluster.state.electByLogComparison(now: cluster.now))
        #expect(try leader() == 2 && leader("t") == nil)
    }

    @Test(
        "After a controller failover or a config change, replicas only need to report again"
    )
    mutating func controllerChanges() throws {
        try reportLogEnd(1, epoch: 1, offset: 1)
        try reportLogEnd(2, epoch: 1, offset: 2)
        try cluster.pass(.seconds(4), alive: [1, 2])
        try cluster.failOver()
        try cluster.pass(.seconds(1), alive: [1, 2])
        try reportLogEnd(1, epoch: 1, offset: 1)
        try reportLogEnd(2, epoch: 1, offset: 2)
        try cluster.pass(.seconds(3), alive: [1, 2])
        #expect(try leader() == nil)
        try cluster.pass(.seconds(2), alive: [1, 2])
        #expect(try leader() == 2)

        let alteration = ConfigAlteration(
            name: "unclean.leader.election.enable", operation: .set("true"))
        cluster.commit(try cluster.state.alterConfigs(of: .topic("t"), [alteration]))
        try reportLogEnd(1, epoch: 1, offset: 1, "t")
        try reportLogEnd(2, epoch: 1, offset: 2, "t")
        try cluster.pass(.seconds(6), alive: [1, 2])
        #expect(try leader("t") == 2)
    }

    @Test("No worse replica is elected while a broker that may hold all records is starting")
    mutating func betterReplicaIsStarting() throws {
        try cluster.register(cluster.request(3))
        for _ in 0..<100 {
            // It is still recovering its logs.
            try cluster.heartbeat(3, applied: 0)
            try cluster.pass(.milliseconds(200), alive: [1, 2])
        }
        #expect(try leader() == nil)
        try cluster.heartbeat(3)
        for topic in ["u", "t"] { try reportLogEnd(3, epoch: 0, offset: 1, topic) }
        // Broker 4 stays away, and is waited for.
        try cluster.pass(.seconds(21), alive: [1, 2, 3])
        #expect(try leader() == 3 && leader("t") == 3)
    }
}
