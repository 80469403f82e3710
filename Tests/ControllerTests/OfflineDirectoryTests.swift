import Configuration
@testable import Controller
import Essentials
import HashTreeCollections
import Metadata
import Testing

/// A broker's restart with unusable log directories.
///
/// Broker 2 restarts. It has directories 1 and 2, and is in the ELR of the leaderless topic `t` with broker 3.
@Suite struct OfflineDirectoryTests {
    private var cluster: TestCluster

    init() throws {
        cluster = TestCluster()
        try cluster.raiseLevel(to: 6)
        try cluster.start(1)
        try cluster.start(2, directories: Self.directories)
        try cluster.start(3)
        try cluster.create("t", assignments: [[1, 2, 3]])
    }

    private static let directories = [DirectoryID(high: 1, low: 1), DirectoryID(high: 1, low: 2)]

    /// Stops all brokers, cleanly or not, and restarts broker 2 with the given directories.
    private mutating func restart(
        clean: Bool = true, _ adjust: (inout RegistrationRequest) -> Void
    ) throws {
        for id in [1, 2, 3] as [NodeID] {
            if clean { try cluster.stop(id) } else { cluster.kill(id) }
        }
        #expect(try cluster.partition("t").eligibleLeaderReplicas == [2, 3])
        try again(clean: clean, adjust)
    }

    private mutating func again(
        clean: Bool = true, _ adjust: (inout RegistrationRequest) -> Void
    ) throws {
        var request = cluster.request(
            2, previous: clean ? cluster.epoch(2) : .none, directories: Self.directories)
        adjust(&request)
        try cluster.register(request)
    }

    private var eligible: [NodeID] {
        get throws { try cluster.partition("t").eligibleLeaderReplicas }
    }

    @Test("C5") mutating func directoryThatIsDeclaredOfflineIsNotLost() throws {
        try restart {
            $0.directories = [Self.directories[0]]
            $0.offlineDirectories = [Self.directories[1]]
        }
        #expect(try eligible == [2, 3])
        #expect(cluster.image.brokers[2]?.offlineDirectories == [Self.directories[1]])
        #expect(cluster.image.brokers[2]?.directories == [Self.directories[0]])
    }

    @Test("C5") mutating func directoryThatCannotBeOpenedIsNotLost() throws {
        try restart {
            $0.directories = [Self.directories[0]]
            $0.missingDirectories = 1
        }
        #expect(try eligible == [2, 3])
        #expect(cluster.image.brokers[2]?.offlineDirectories == [Self.directories[1]])
        // When the directory returns, it does not count as new.
        try cluster.heartbeat(2)
        try cluster.stop(2)
        try again { _ in }
        #expect(try eligible == [2, 3])
        #expect(cluster.image.brokers[2]?.offlineDirectories == [])
    }

    @Test("C5") mutating func missingDirectoryIsLost() throws {
        try restart { $0.directories = [Self.directories[0]] }
        #expect(cluster.image.brokers[2]?.lostDirectories == [Self.directories[1]])
        #expect(cluster.image.brokers[2]?.offlineDirectories == [])
    }

    @Test("C5") mutating func moreMissingThanUnopenableDirectoriesMeansLoss() throws {
        try restart {
            $0.directories = []
            $0.missingDirectories = 1
        }
        #expect(cluster.image.brokers[2]?.lostDirectories == Self.directories)
    }

    @Test("C5") mutating func afterACrashOfflineDirectoriesAreNoProof() throws {
        cluster.flushPolicy = .os
        try restart(clean: false) {
            $0.directories = [Self.directories[0]]
            $0.missingDirectories = 1
        }
        #expect(try eligible == [3])
    }

    @Test("C5, L15") mutating func lastCandidateStaysEligibleWithADirectoryOffline() throws {
        cluster.flushPolicy = .os
        for id in [1, 2, 3] as [NodeID] { cluster.kill(id) }
        try cluster.start(3)
        #expect(try eligible == [2])
        try again(clean: false) {
            $0.directories = [Self.directories[0]]
            $0.missingDirectories = 1
        }
        #expect(try eligible == [2])
        // The replica is reported offline before the broker is unfenced, so it is not elected.
        try cluster.report(2, .offline, "t")
        try cluster.heartbeat(2)
        #expect(try cluster.partition("t").leader == nil)
        #expect(try eligible == [2])
    }

    @Test mutating func registrationClearsOfflineMarksInTheSameBatch() throws {
        try cluster.create("u", assignments: [[2, 1]])
        try cluster.report(2, .offline, "t")
        try cluster.report(2, .corrupt, "u")
        #expect(cluster.image.offlineCount(of: 2) == 2)
        try cluster.stop(2)
        #expect(cluster.image.offlineCount(of: 2) == 2)
        let request = cluster.request(
            2, previous: cluster.epoch(2), directories: Self.directories)
        let result = try cluster.state.registerBroker(request, now: cluster.now)
        #expect(result.batches.count == 1)
        cluster.commit(result)
        #expect(cluster.image.offlineCount(of: 2) == 0)
        #expect(try cluster.partition("u").offlineReplicas == [])
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test mutating func retriedRegistrationKeepsOfflineMarks() throws {
        let request = cluster.request(2, previous: .none, directories: Self.directories)
        cluster.kill(2)
        try cluster.register(request)
        try cluster.report(2, .offline, "t")
        try cluster.register(request)
        #expect(try cluster.partition("t").offlineReplicas == [2])
    }

    @Test("C5") mutating func cleanStopProvesNothingAboutAReplicaThatWasOffline() throws {
        cluster.flushPolicy = .interval
        cluster.kill(1)
        try cluster.report(2, .offline, "t")
        #expect(try eligible == [2])
        try cluster.stop(2)
        try again { _ in }
        #expect(try eligible == [] && cluster.partition("t").leader == 3)
    }

    @Test mutating func directoryIsEitherOpenOrOffline() {
        var request = cluster.request(4, directories: Self.directories)
        request.offlineDirectories = [Self.directories[1]]
        #expect(thrownErrorCode { try cluster.register(request) } == .invalidRequest)
        request.offlineDirectories = []
        request.missingDirectories = -1
        #expect(thrownErrorCode { try cluster.register(request) } == .invalidRequest)
    }
}
