import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct BrokerSessionTests {
    @Test func brokerEpochIsTheOffsetOfTheRegistrationAndRises() throws {
        var cluster = TestCluster()
        let first = try cluster.register(cluster.request(1))
        let second = try cluster.register(cluster.request(2))
        #expect(first == 0 && second == 1)
        cluster.kill(1)
        try cluster.pass(.seconds(4))
        #expect(try cluster.register(cluster.request(1)) > second)
        #expect(try cluster.replayed().brokers[1]?.epoch == cluster.epoch(1))
    }

    @Test func retriedRegistrationKeepsItsEpoch() throws {
        var cluster = TestCluster()
        let request = cluster.request(1)
        let epoch = try cluster.register(request)
        try cluster.start(2)
        #expect(try cluster.register(request) == epoch)
        #expect(cluster.log.count == 3)
    }

    @Test("C2, B1") func anotherIncarnationIsRefusedWhileTheSessionLasts() throws {
        var cluster = try TestCluster(brokers: 1)
        let epoch = cluster.epoch(1)
        let intruder = cluster.request(1)
        #expect(thrownErrorCode { try cluster.register(intruder) } == .brokerNotAvailable)
        // It may have just died, and its last heartbeat may arrive late.
        for _ in 0..<3 {
            try cluster.heartbeat(1)
            #expect(thrownErrorCode { try cluster.register(intruder) } == .brokerNotAvailable)
        }
        try cluster.pass(.milliseconds(1100), alive: [1])
        #expect(thrownErrorCode { try cluster.register(intruder) } == .duplicateBrokerRegistration)
        #expect(cluster.epoch(1) == epoch)
        #expect(cluster.isFenced(1) == false)
        try cluster.pass(.milliseconds(3100))
        #expect(cluster.isFenced(1) == true)
        try cluster.register(intruder)
        #expect(cluster.epoch(1) > epoch)
    }

    @Test func cleanShutdownEndsTheOldSessionAtOnce() throws {
        var cluster = try TestCluster(brokers: 1)
        try cluster.register(cluster.request(1, previous: cluster.epoch(1)))
        #expect(cluster.isFenced(1) == true)
    }

    @Test("C1, B3") func staleEpochsChangeNothing() throws {
        var cluster = try TestCluster(brokers: 2)
        try cluster.create("t", replicas: 2)
        let stale = cluster.epoch(1)
        cluster.kill(1)
        try cluster.register(cluster.request(1))
        let records = cluster.log.count
        let code = thrownErrorCode {
            _ = try cluster.state.heartbeat(
                HeartbeatRequest(broker: 1, epoch: stale, appliedOffset: 99), now: cluster.now)
        }
        #expect(code == .staleBrokerEpoch)
        #expect(
            thrownErrorCode {
                _ = try cluster.state.alterPartition(
                    AlterPartitionRequest(broker: 1, epoch: stale, changes: []))
            } == .staleBrokerEpoch)
        #expect(cluster.state.fenceDeadBroker(1, epoch: stale) == nil)
        #expect(cluster.log.count == records)
        #expect(cluster.isFenced(1) == true)
    }

    @Test("C4") func brokerIsUnfencedOnceItHasAppliedItsOwnRegistration() throws {
        var cluster = try TestCluster(brokers: 1)
        let epoch = try cluster.register(cluster.request(2))
        #expect(try cluster.heartbeat(2, applied: Offset(epoch.rawValue)).isCaughtUp == false)
        #expect(cluster.isFenced(2) == true)
        let reply = try cluster.heartbeat(2, applied: Offset(epoch.rawValue + 1))
        #expect(reply == HeartbeatReply(isFenced: false, isCaughtUp: true))
        #expect(cluster.isFenced(2) == false)
    }

    @Test func silentBrokerIsFencedWhenItsSessionEnds() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.pass(.milliseconds(2900), alive: [2, 3])
        #expect(cluster.isFenced(1) == false)
        try cluster.pass(.milliseconds(200), alive: [2, 3])
        #expect(cluster.isFenced(1) == true)
        #expect(cluster.isFenced(2) == false)
    }

    @Test("B8") func fencedBrokerIsUnfencedByItsNextHeartbeat() throws {
        var cluster = try TestCluster(brokers: 2)
        cluster.kill(1)
        #expect(cluster.isFenced(1) == true)
        try cluster.heartbeat(1)
        #expect(cluster.isFenced(1) == false)
    }

    @Test func brokerMayAskToBeFenced() throws {
        var cluster = try TestCluster(brokers: 2)
        #expect(try cluster.heartbeat(1, wantsFence: true).isFenced)
        #expect(try cluster.heartbeat(1, wantsFence: true).isFenced)
        #expect(cluster.isFenced(1) == true)
    }

    @Test("Q25") func controllerPauseFencesNoBroker() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.pass(.seconds(1), alive: [1, 2, 3])
        cluster.now = cluster.now + .seconds(10)
        cluster.expireSessions()
        #expect((1...3).allSatisfy { cluster.isFenced(NodeID($0)) == false })
        try cluster.pass(.milliseconds(3100), alive: [1])
        #expect(cluster.isFenced(1) == false)
        #expect(cluster.isFenced(2) == true)
    }

    @Test("A controller that pauses repeatedly still detects a dead broker")
    func repeatedControllerPauses() throws {
        var cluster = try TestCluster(brokers: 2)
        for _ in 0..<10 {
            cluster.now = cluster.now + .seconds(2)
            try cluster.heartbeat(2)
            cluster.expireSessions()
        }
        #expect(cluster.isFenced(1) == true && cluster.isFenced(2) == false)
    }

    @Test func newControllerGivesEveryUnfencedBrokerAFullSession() throws {
        var cluster = try TestCluster(brokers: 2)
        try cluster.pass(.milliseconds(2900))
        try cluster.failOver()
        try cluster.pass(.milliseconds(2900))
        #expect(cluster.isFenced(1) == false)
        #expect(thrownErrorCode { try cluster.register(cluster.request(1)) } == .brokerNotAvailable)
        try cluster.pass(.milliseconds(200), alive: [2])
        #expect(cluster.isFenced(1) == true)
        #expect(cluster.isFenced(2) == false)
    }

    @Test(
        "A broker's dead predecessor is never mistaken for a live process, across controller failovers"
    )
    func controllersChangeWhileABrokerWaitsForItsPredecessor() throws {
        var cluster = try TestCluster(brokers: 2)
        let successor = cluster.request(1)
        for _ in 0..<20 {
            try cluster.pass(.seconds(2), alive: [2])
            #expect(thrownErrorCode { try cluster.register(successor) } == .brokerNotAvailable)
            // Each controller still recognizes a live duplicate.
            let intruder = cluster.request(2)
            #expect(thrownErrorCode { try cluster.register(intruder) } == .brokerNotAvailable)
            try cluster.failOver()
            #expect(thrownErrorCode { try cluster.register(intruder) } == .brokerNotAvailable)
            try cluster.pass(.milliseconds(1200), alive: [2])
            #expect(
                thrownErrorCode { try cluster.register(intruder) } == .duplicateBrokerRegistration)
            try cluster.failOver()
        }
        try cluster.pass(.milliseconds(3100), alive: [2])
        try cluster.register(successor)
        try cluster.heartbeat(1)
        #expect(cluster.isFenced(1) == false)
    }

    @Test func registrationOfAnotherClusterOrOfAControllersIdIsRefused() throws {
        var cluster = TestCluster()
        var foreign = cluster.request(1)
        foreign.clusterID = "elsewhere"
        #expect(thrownErrorCode { try cluster.register(foreign) } == .inconsistentClusterID)
        #expect(thrownErrorCode { try cluster.register(cluster.request(100)) } == .invalidRequest)
        #expect(thrownErrorCode { try cluster.register(cluster.request(-1)) } == .invalidRequest)
        var nowhere = cluster.request(1)
        nowhere.port = 70_000
        #expect(thrownErrorCode { try cluster.register(nowhere) } == .invalidRequest)
        #expect(thrownErrorCode { try cluster.heartbeat(1) } == .brokerIDNotRegistered)
    }
}
