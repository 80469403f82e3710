import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct FeatureTests {
    private let name = MetadataFeatures.metadataVersion

    private func message(_ body: () throws -> Void) -> String? {
        do {
            try body()
            return nil
        } catch let error as Failure {
            #expect(error.code == .featureUpdateFailed)
            return error.message
        } catch {
            Issue.record("unexpected error \(error)")
            return nil
        }
    }

    /// A cluster at level 6, whose brokers 1 and 2 support all levels of this release.
    private func cluster() throws -> TestCluster {
        var cluster = TestCluster()
        cluster.commit(cluster.state.activate())
        try cluster.start(1)
        try cluster.start(2)
        return cluster
    }

    private func update(_ cluster: inout TestCluster, _ level: Int32?, _ reported: ReportedLevels)
        throws
    {
        let result = try cluster.state.updateFeatures(
            [FeatureUpdate(name: name, level: level)], reported: reported)
        cluster.commit(result)
    }

    @Test func initialLevelIsRecordedOnce() {
        var cluster = TestCluster()
        cluster.commit(cluster.state.activate())
        cluster.commit(cluster.state.activate())
        #expect(cluster.log == [.featureLevel(name: "metadata.version", level: 6)])
        #expect(cluster.image.featureLevel == 6)
    }

    @Test func levelRisesOnceEveryNodeSupportsIt() throws {
        var cluster = try cluster()
        try update(&cluster, 7, ReportedLevels(voters: [100: 6...7]))
        #expect(cluster.image.featureLevel == 7)
        let records = cluster.log.count
        try update(&cluster, 7, ReportedLevels())
        #expect(cluster.log.count == records)
    }

    @Test func withoutALevelItIsTheHighestThatEveryNodeSupports() throws {
        var cluster = try cluster()
        try cluster.start(3, levels: 1...6)
        try update(&cluster, nil, ReportedLevels(voters: [100: 6...7]))
        #expect(cluster.image.featureLevel == 6)
        cluster.kill(3)
        try cluster.start(3)
        try update(&cluster, nil, ReportedLevels(voters: [100: 6...7]))
        #expect(cluster.image.featureLevel == 7)
    }

    @Test func unreportedOrOldVoterBlocksTheUpgrade() throws {
        var cluster = try cluster()
        let silent = message {
            try update(&cluster, 7, ReportedLevels(voters: [100: 6...7, 101: nil]))
        }
        #expect(try #require(silent).contains("controller 101 has not reported"))
        let old = message {
            try update(&cluster, 7, ReportedLevels(voters: [100: 6...7, 101: 1...6]))
        }
        #expect(
            try #require(old).contains(
                "controller 101 supports millrace.metadata.version levels 1 to 6"))
        #expect(cluster.image.featureLevel == 6)
    }

    @Test func oldBrokerBlocksTheUpgrade() throws {
        var cluster = try cluster()
        try cluster.start(3, levels: 1...6)
        let reported = ReportedLevels(voters: [100: 6...7])
        let old = message { try update(&cluster, 7, reported) }
        #expect(
            try #require(old).contains("broker 3 supports millrace.metadata.version levels 1 to 6"))
    }

    @Test func brokerRegisteredWithoutLevelsMustReportThem() throws {
        var cluster = try cluster()
        var registration = try #require(cluster.image.brokers[1])
        registration.featureLevels = nil
        try cluster.commitAndFailOver([[.registerBroker(registration)]])
        let unknown = message { try update(&cluster, 7, ReportedLevels()) }
        #expect(try #require(unknown).contains("broker 1 has not reported"))
        try update(&cluster, 7, ReportedLevels(observers: [1: 6...7]))
        #expect(cluster.image.featureLevel == 7)
    }

    @Test func brokerOfRelease090RegistersWithItsLevels() throws {
        var cluster = try cluster()
        try cluster.start(3, levels: 1...6)
        #expect(cluster.image.brokers[3]?.featureLevels == 1...6)
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test func downgradeAndUnsupportedLevelAreRejected() throws {
        var cluster = try cluster()
        let reported = ReportedLevels(voters: [100: 1...9])
        #expect(
            try #require(message { try update(&cluster, 0, reported) }).contains(
                "cannot be downgraded"))
        let next = MetadataFeatures.supported.upperBound + 1
        let beyond = message { try update(&cluster, next, reported) }
        #expect(try #require(beyond).contains("is not supported by this release"))
    }

    @Test func unknownFeatureNamesTheNearest() throws {
        let cluster = try cluster()
        let unknown = message {
            _ = try cluster.state.updateFeatures(
                [FeatureUpdate(name: "millrace.metadata.versoin", level: 1)],
                reported: ReportedLevels())
        }
        #expect(try #require(unknown).contains("did you mean 'millrace.metadata.version'"))
        let twice = thrownErrorCode {
            _ = try cluster.state.updateFeatures(
                [FeatureUpdate(name: name), FeatureUpdate(name: name)], reported: ReportedLevels())
        }
        #expect(twice == .invalidRequest)
    }

    @Test func describeReturnsFinalizedAndSupportedLevels() throws {
        var cluster = try cluster()
        try cluster.start(3, levels: 1...6)
        let described = cluster.state.describeFeatures(
            reported: ReportedLevels(voters: [100: 6...7]))
        #expect(
            described == [
                FeatureDescription(name: name, finalizedLevel: 6, supportedLevels: 6...6)
            ])
    }

    @Test func brokerThatDoesNotUnderstandTheMetadataIsRefused() throws {
        var cluster = try cluster()
        try cluster.raiseLevel(to: 7)
        #expect(
            thrownErrorCode { try cluster.register(cluster.request(3, levels: 1...6)) }
                == .unsupportedVersion)
        #expect(
            thrownErrorCode { try cluster.register(cluster.request(3, levels: 8...9)) }
                == .unsupportedVersion)
        try cluster.register(cluster.request(3, levels: 7...8))
    }

    @Test func unsupportedLevelFailsToApply() {
        var image = MetadataImage()
        let newest = MetadataFeatures.supported.upperBound
        let error = MetadataError.unsupportedFeature(name, level: newest + 1, supported: newest)
        #expect(throws: error) {
            try image.apply(.featureLevel(name: name, level: newest + 1), at: 0)
        }
        #expect(throws: MetadataError.unsupportedFeature("later", level: 1, supported: 0)) {
            try image.apply(.featureLevel(name: "later", level: 1), at: 1)
        }
        #expect(
            "\(error)"
                == "the cluster is at level \(newest + 1) of millrace.metadata.version, and this release "
                + "supports at most \(newest); upgrade this node")
        #expect(image.features.isEmpty)
    }
}
