import Configuration
@testable import Controller
import Essentials
import HashTreeCollections
import Metadata
import Testing

/// Leader eligibility after crashes, for one partition on brokers 1, 2, 3 with min ISR 2 and `flush.policy=commit`.
@Suite struct ReplicaTrustTests {
    private var cluster: TestCluster

    init() throws {
        cluster = TestCluster()
        // `UnprovenReplicaTests` covers the wait for other logs.
        cluster.state.options.node.eligibleLeaderWait = .zero
        try cluster.raiseLevel(to: MetadataFeatures.supported.upperBound)
        for id in [1, 2, 3] as [NodeID] { try cluster.start(id) }
        try cluster.create("t", assignments: [[1, 2, 3]])
    }

    private func leader(_ topic: String = "t") throws -> NodeID? {
        try cluster.partition(topic).leader
    }

    private mutating func killAll() {
        for id in [1, 2, 3] as [NodeID] { cluster.kill(id) }
    }

    @discardableResult
    private mutating func registerWithNewDisk(_ id: NodeID) throws -> RegistrationReply {
        let request = cluster.request(id, directories: [DirectoryID(high: 5, low: 5)])
        return cluster.commit(try cluster.state.registerBroker(request, now: cluster.now))
    }

    @Test("P1, L15: after a crash of all brokers one of them may stay away or have lost its disk")
    mutating func crashOfAll() throws {
        for missing in [1, 2, 3] as [NodeID] {
            for hasNewDisk in [false, true] {
                var copy = self
                copy.killAll()
                if hasNewDisk {
                    try copy.registerWithNewDisk(missing)
                    try copy.cluster.report(missing, .online, isLost: true, "t")
                    try copy.cluster.heartbeat(missing)
                    #expect(try copy.leader() == nil)
                }
                for id in [1, 2, 3] as [NodeID] where id != missing { try copy.cluster.start(id) }
                let leader = try #require(try copy.leader())
                #expect(leader != missing && [2, 3].contains(leader))
            }
        }
    }

    @Test(
        "P2: a replica that fell behind is not elected for being the first to return"
    )
    mutating func staleReplicaThatReturnsFirstIsNotElected() throws {
        cluster.kill(1)
        #expect(cluster.alterError(try cluster.alter("t", isr: [2, 3])) == nil)
        cluster.kill(2)
        cluster.kill(3)
        try cluster.start(1)
        #expect(try leader() == nil)
        try cluster.start(2)
        #expect(try leader() == 2)
    }

    @Test("L7: a crashed broker leaves the ISR even if it returns before the crash is detected")
    mutating func crashedBrokerLeavesTheISRDespiteAQuickRestart() throws {
        cluster.now = cluster.now + .seconds(10)
        try cluster.register(cluster.request(1))
        #expect(try cluster.partition("t").isr == [2, 3] && leader() == 2)
    }

    @Test("C5: the topic's flush policy overrides the broker's")
    mutating func policyOfTheTopic() throws {
        try cluster.create("lax", configs: ["flush.policy": "os"], assignments: [[1, 2, 3]])
        killAll()
        try cluster.start(2)
        #expect(try leader() == 2 && leader("lax") == nil)
        cluster.flushPolicy = .os
        try cluster.create("strict", configs: ["flush.policy": "commit"], assignments: [[2, 1, 3]])
        cluster.kill(2)
        try cluster.start(2)
        #expect(try leader("strict") == 2)
    }

    @Test(
        "C5: a broker with an unknown flush policy is trusted only after a clean shutdown"
    )
    mutating func unknownFlushPolicy() throws {
        cluster.flushPolicy = nil
        killAll()
        try cluster.start(2)
        #expect(try leader() == nil)
        try cluster.start(3)
        #expect(try leader() == 3)
    }

    @Test(
        "C5: a recent change to flush.policy=commit does not cover earlier records"
    )
    mutating func recentChangeOfThePolicy() throws {
        func alter(_ cluster: inout TestCluster, _ operation: ConfigAlteration.Operation) throws {
            let alteration = ConfigAlteration(name: "flush.policy", operation: operation)
            cluster.commit(try cluster.state.alterConfigs(of: .topic("t"), [alteration]))
        }
        // Setting the policy that is already in effect changes nothing.
        try alter(&cluster, .set("commit"))
        var same = cluster
        for id in [1, 2, 3] as [NodeID] { same.kill(id) }
        try same.start(2)
        #expect(try same.partition("t").leader == 2)

        try alter(&cluster, .set("os"))
        try alter(&cluster, .delete)
        var later = cluster
        killAll()
        try cluster.start(2)
        #expect(try leader() == nil)

        try later.pass(.seconds(61), alive: [1, 2, 3])
        for id in [1, 2, 3] as [NodeID] { later.kill(id) }
        try later.start(2)
        #expect(try later.partition("t").leader == 2)
    }

    @Test("S12: replacing a disk loses only the replicas that were on it")
    mutating func oneOfTwoDisksIsReplaced() throws {
        let disks = (1...3).map { DirectoryID(high: 6, low: UInt64($0)) }
        try cluster.stop(1)
        try cluster.start(1, directories: [disks[0], disks[1]])
        for name in ["on-first", "on-second"] { try cluster.create(name, assignments: [[1]]) }
        try cluster.stop(1)
        let request = cluster.request(
            1, previous: cluster.epoch(1), directories: [disks[0], disks[2]])
        let reply = cluster.commit(try cluster.state.registerBroker(request, now: cluster.now))
        #expect(reply.hasLostDirectories)
        #expect(try cluster.report(1, .online, isLost: true, "on-second").lost == 1)
        try cluster.heartbeat(1)
        #expect(try leader("on-first") == 1)
        #expect(try leader("on-second") == nil)
        #expect(try cluster.partition("on-second").eligibleLeaderReplicas == [])
    }

    @Test("A lost directory is remembered until the broker has reported its lost logs")
    mutating func crashBeforeTheLossIsReported() throws {
        cluster.kill(3)
        #expect(try registerWithNewDisk(3).hasLostDirectories)
        cluster.kill(3)
        try cluster.failOver()
        // The new disk is known by now.
        #expect(try registerWithNewDisk(3).hasLostDirectories)
        try cluster.report(3, .online, isLost: true, "t")
        try cluster.heartbeat(3)
        cluster.kill(3)
        #expect(try !registerWithNewDisk(3).hasLostDirectories)
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test("A lost directory is remembered while another one can't be opened")
    mutating func lostAndOfflineAtOnce() throws {
        let disks = (1...4).map { DirectoryID(high: 6, low: UInt64($0)) }
        func register(
            _ cluster: inout TestCluster, _ directories: [DirectoryID], missing: Int = 0
        ) throws -> Bool {
            cluster.kill(1)
            var request = cluster.request(1, directories: directories)
            request.missingDirectories = missing
            let reply = cluster.commit(try cluster.state.registerBroker(request, now: cluster.now))
            try cluster.heartbeat(1)
            return reply.hasLostDirectories
        }
        _ = try register(&cluster, [disks[0], disks[1], disks[2]])
        #expect(try register(&cluster, [disks[0], disks[3]], missing: 1))
        #expect(try register(&cluster, [disks[0], disks[3], disks[2]]))
        #expect(try !register(&cluster, [disks[0], disks[3], disks[2]]))
    }

    @Test("A delayed loss report does not discredit the records fetched since")
    mutating func lateReport() throws {
        try cluster.report(1, .online, isLost: true, "t")
        #expect(try cluster.partition("t").isr == [1, 2, 3])
        // The report still counts for a log that could not be recreated before the broker was unfenced.
        try cluster.report(1, .offline, "t")
        try cluster.report(1, .online, isLost: true, "t")
        #expect(try cluster.partition("t").isr == [2, 3] && leader() == 2)
    }
}
