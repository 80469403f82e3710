import Access
import Essentials
import Metadata
import Testing

@testable import Controller

@Suite struct AccessChangeTests {
    private static let key = [UInt8](repeating: 7, count: 32)
    private let changes: [AccessChange] = [
        .rule(
            ACL(
                "Role:r", .read, .init(.topic("t"), isPrefix: true), host: "::1", denies: true),
            exists: true),
        .credential(
            user: "a", .sha256,
            ScramCredential(salt: [1], iterations: 4096, storedKey: key, serverKey: key)),
        .roles(user: "a", ["r"]), .quota(QuotaKey(.fetch, user: "*", clientID: "c"), perSecond: 5),
    ]

    @Test func usersACLsAndQuotasSurviveReplay() throws {
        var cluster = TestCluster()
        try cluster.raiseLevel(to: 6)
        cluster.commit(try cluster.state.alterAccess(changes))
        let records = try Array(cluster.image.snapshotRecords()).map {
            try MetadataRecord(decoding: $0.encoded())
        }
        #expect(
            try MetadataImage(snapshot: records, endOffset: 1, epoch: 1).access.changes == changes)
    }

    /// Adds or removes a user's ACL, password, role and quota.
    private func allChanges(of user: String, exists: Bool = true) -> [AccessChange] {
        let credential = ScramCredential(
            salt: [1], iterations: 4096, storedKey: Self.key, serverKey: Self.key)
        return [
            .rule(ACL("User:" + user, .read, .init(.topic("t"))), exists: exists),
            .credential(user: user, .sha256, exists ? credential : nil),
            .roles(user: user, exists ? ["r"] : []),
            .quota(QuotaKey(.fetch, user: user), perSecond: exists ? 5 : nil),
        ]
    }

    @Test func oldRecordsThatDeleteAUserByAnotherSpellingStillDeleteIt() throws {
        let history = allChanges(of: "Kate") + allChanges(of: "\u{212a}ate", exists: false)
        for (level, count) in [(6, 0), (7, 4)] {
            let records =
                [
                    MetadataRecord.featureLevel(
                        name: MetadataFeatures.metadataVersion, level: Int32(level))
                ]
                + history.map { MetadataRecord.access($0) }
            #expect(
                try MetadataImage(snapshot: records, endOffset: 1, epoch: 1).access.count == count)
        }
    }

    @Test func twoSpellingsOfANameNeedTheNewLevel() throws {
        var cluster = TestCluster()
        try cluster.raiseLevel(to: 6)
        cluster.commit(try cluster.state.alterAccess(allChanges(of: "Kate"), saltKey: [1]))
        for change in allChanges(of: "\u{212a}ate") {
            #expect(
                thrownErrorCode { _ = try cluster.state.alterAccess([change]) }
                    == .unsupportedVersion)
        }
        #expect(cluster.image.access.saltKey == nil)
        try cluster.raiseLevel(to: MetadataFeatures.bytewisePrincipals)
        cluster.commit(try cluster.state.alterAccess(allChanges(of: "\u{212a}ate")))
        #expect(cluster.image.access.count == 8)
    }

    @Test func theSaltKeyIsSetOnceAndOnlyByTheController() throws {
        var cluster = TestCluster()
        try cluster.raiseLevel(to: MetadataFeatures.bytewisePrincipals)
        cluster.commit(try cluster.state.alterAccess(changes, saltKey: [1]))
        cluster.commit(try cluster.state.alterAccess(changes, saltKey: [2]))
        #expect(
            thrownErrorCode { _ = try cluster.state.alterAccess([.saltKey([3])]) }
                == .invalidRequest)
        let records = try Array(cluster.image.snapshotRecords()).map {
            try MetadataRecord(decoding: $0.encoded())
        }
        #expect(try MetadataImage(snapshot: records, endOffset: 1, epoch: 1).access.saltKey == [1])
    }

    @Test func theUpgradeStoresTheSaltKey() throws {
        var cluster = TestCluster()
        try cluster.raiseLevel(to: 6, saltKey: [1])
        try cluster.raiseLevel(to: MetadataFeatures.bytewisePrincipals, saltKey: [2])
        try cluster.raiseLevel(to: MetadataFeatures.bytewisePrincipals, saltKey: [3])
        #expect(cluster.image.access.saltKey == [2])
    }

    @Test func newKindsOfQuotasAreStoredOnlyAtTheNewLevel() throws {
        let key = QuotaKey(.mutations, user: "a")
        let quotas: [AccessChange] = [
            .quota(QuotaKey(.connections, ip: "::1"), perSecond: 3),
            .quota(key, perSecond: QuotaLimit(0.1)),
        ]
        var cluster = TestCluster()
        try cluster.raiseLevel(to: 6)
        #expect(
            thrownErrorCode { _ = try cluster.state.alterAccess(quotas) } == .unsupportedVersion)
        let before = cluster.log
        cluster.commit(try cluster.state.alterAccess([.quota(key, perSecond: nil)]))
        #expect(cluster.log == before)
        try cluster.raiseLevel(to: 7)
        cluster.commit(try cluster.state.alterAccess(quotas))
        let records = try Array(cluster.image.snapshotRecords()).map {
            try MetadataRecord(decoding: $0.encoded())
        }
        #expect(
            try MetadataImage(snapshot: records, endOffset: 1, epoch: 1).access.changes == quotas)
    }

    @Test func oneInvalidChangeRejectsAll() throws {
        var cluster = TestCluster()
        try cluster.raiseLevel(to: 6)
        let bad = changes + [.roles(user: "ANONYMOUS", ["r"])]
        #expect(thrownErrorCode { _ = try cluster.state.alterAccess(bad) } == .invalidRequest)
    }
}
