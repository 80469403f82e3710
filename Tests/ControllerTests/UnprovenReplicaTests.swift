import Configuration
@testable import Controller
import Essentials
import HashTreeCollections
import Metadata
import Testing

/// Elections when any disk may have been rolled back.
///
/// The topic has one partition on brokers 1, 2 and 3, with min ISR 2. They crashed in this order, so 2 and 3 are in the
/// ELR.
@Suite struct UnprovenReplicaTests {
    private var cluster = TestCluster()

    init() throws {
        try cluster.raiseLevel(to: 6)
        for id in [1, 2, 3] as [NodeID] { try cluster.start(id) }
        try cluster.create("t", assignments: [[1, 2, 3]])
        for id in [1, 2, 3] as [NodeID] { cluster.kill(id) }
    }

    private func leader() throws -> NodeID? { try cluster.partition("t").leader }

    private mutating func reportLogEnd(_ broker: NodeID, logEnd offset: Offset) throws {
        try cluster.report(broker, .online, logEnd: LogEnd(epoch: 0, offset: offset), "t")
    }

    private mutating func start(_ broker: NodeID, logEnd offset: Offset) throws {
        try cluster.start(broker)
        try reportLogEnd(broker, logEnd: offset)
    }

    @Test("P2, C9: a replica with an old disk does not lead because it was the first to return")
    mutating func bestEligibleLogLeads() throws {
        try start(2, logEnd: 10)
        try start(1, logEnd: 200)
        try cluster.pass(.seconds(10), alive: [1, 2])
        #expect(try leader() == nil)
        try start(3, logEnd: 100)
        let result = cluster.state.electByLogComparison(now: cluster.now)
        #expect(result.elections.map(\.kind) == [.fromELR])
        #expect(result.elections.map(\.choice?.isOverdue) == [false])
        cluster.commit(result)
        let state = try cluster.partition("t")
        #expect(state.leader == 3 && state.unprovenReplicas == [2])
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test("A broker that stays away holds up the election for eligible.leader.wait.ms")
    mutating func absentBrokerDelaysTheElection() throws {
        try start(2, logEnd: 10)
        try cluster.pass(.seconds(19), alive: [2])
        #expect(try leader() == nil)
        let result = cluster.state.electByLogComparison(now: cluster.now + .seconds(2))
        #expect(result.elections.map(\.leader) == [2] && result.elections.map(\.kind) == [.fromELR])
        #expect(result.elections.map(\.choice?.isOverdue) == [true])
    }

    @Test("A broker that is still opening its logs is waited for longer")
    mutating func otherIsStarting() throws {
        try start(2, logEnd: 10)
        try cluster.register(cluster.request(3))
        for _ in 0..<30 {
            try cluster.heartbeat(3, wantsFence: true)
            try cluster.pass(.seconds(1), alive: [2])
        }
        #expect(try leader() == nil)
        // It is unfenced just before it reports its log end.
        try cluster.heartbeat(3)
        try cluster.pass(.seconds(1), alive: [2, 3])
        try reportLogEnd(3, logEnd: 100)
        try cluster.pass(.seconds(1), alive: [2, 3])
        #expect(try leader() == 3)
    }

    @Test("P18: a log that retention has emptied is better than an old one that has records")
    mutating func emptiedLog() throws {
        try start(2, logEnd: 10)
        try cluster.start(3)
        try cluster.report(3, .online, logEnd: LogEnd(epoch: .none, offset: 1000), "t")
        try cluster.pass(.seconds(1), alive: [2, 3])
        #expect(try leader() == 3)
    }

    @Test("A clean shutdown proves nothing if a directory dates from an earlier one")
    mutating func staleDirectoryInvalidatesACleanShutdown() throws {
        var request = cluster.request(2, previous: cluster.epoch(2))
        request.isDirectoryBehind = true
        try cluster.register(request)
        try cluster.heartbeat(2)
        #expect(try leader() == nil)
    }

    @Test("The wait is not cut short by a lower min ISR, or by allowing unclean elections")
    mutating func configsChange() throws {
        try start(2, logEnd: 10)
        let changes = [
            ConfigAlteration(name: "min.insync.replicas", operation: .set("1")),
            ConfigAlteration(name: "unclean.leader.election.enable", operation: .set("true")),
        ]
        cluster.commit(try cluster.state.alterConfigs(of: .topic("t"), changes))
        try cluster.pass(.seconds(10), alive: [2])
        #expect(try leader() == nil)
    }

    @Test("Neither a clean restart nor another active controller makes a replica proven")
    mutating func replicaStaysUnproven() throws {
        try start(2, logEnd: 10)
        try cluster.stop(2)
        try cluster.failOver()
        try cluster.start(2, previous: cluster.epoch(2))
        #expect(try leader() == nil && cluster.partition("t").unprovenReplicas == [2])
    }

    @Test("A log end that an earlier incarnation reported does not count")
    mutating func reportedBeforeACrash() throws {
        try start(2, logEnd: 100)
        cluster.kill(2)
        try cluster.start(2)
        try start(3, logEnd: 100)
        try cluster.pass(.seconds(1), alive: [2, 3])
        #expect(try leader() == nil)
        try reportLogEnd(2, logEnd: 10)
        try cluster.pass(.seconds(1), alive: [2, 3])
        #expect(try leader() == 3)
    }

    @Test("B7: a replica whose broker has only been silent, or has stopped cleanly, leads at once")
    mutating func provenReplicasDoNotWait() throws {
        var silent = cluster
        try silent.heartbeat(3)
        #expect(try silent.partition("t").leader == 3)
        try cluster.start(2, previous: cluster.epoch(2))
        #expect(try leader() == 2)
    }

    @Test("P1, L15: the election does not wait for a replica that is known to have lost its disk")
    mutating func otherHasLostItsDisk() throws {
        try start(2, logEnd: 10)
        try cluster.register(cluster.request(3, directories: [DirectoryID(high: 5, low: 5)]))
        try cluster.report(3, .online, isLost: true, "t")
        #expect(try leader() == 2)
    }

    @Test("A replica is proven again once it is in sync")
    mutating func replicaIsProvenOnceInSync() throws {
        try start(2, logEnd: 10)
        try start(3, logEnd: 100)
        try cluster.pass(.seconds(1), alive: [2, 3])
        #expect(cluster.alterError(try cluster.alter("t", isr: [2, 3])) == nil)
        #expect(try cluster.partition("t").unprovenReplicas == [])
    }

    @Test("A leader whose disk is full does not give way to an unproven replica")
    mutating func fullLeaderStays() throws {
        try start(2, logEnd: 10)
        try start(3, logEnd: 100)
        try cluster.pass(.seconds(1), alive: [2, 3])
        try cluster.report(3, .full, "t")
        #expect(try leader() == 3)
    }
}
