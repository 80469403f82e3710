import Coordination
import Essentials
import Groups
import Testing

private let alice = Principal(name: "alice")
private let mallory = Principal(name: "mallory")

/// X5.
@Suite("Groups stay within their limit")
struct GroupLimitTests {
    private func quota(_ bytes: Int, percent: Int = 50) -> StateQuota {
        StateQuota(
            "groups", setting: "group.state.max.bytes",
            limit: .init(bytes: bytes, percentPerPrincipal: percent), reservesHeadroom: true)
    }

    /// Creates a classic group with one member, up to the stored assignment.
    private func create(
        _ name: String, in groups: inout TestGroups, metadata: [UInt8] = [],
        assignment: [UInt8] = []
    ) throws {
        var join = groups.classicJoin("m")
        (join.id.group, join.id.member, join.requiresKnownMemberID) = (name, "", false)
        join.sessionTimeout = .seconds(1_800)
        join.protocols[0].metadata += metadata
        let call = groups.send { .classicJoin(join, $0) }
        groups.wait(groups.settings.initialRebalanceDelay)
        let joined = try groups.joined(call)
        let sync = ClassicSync(
            id: ClassicMemberID(group: name, member: joined.member, generation: joined.generation),
            assignments: [joined.member: assignment])
        try groups.call { .classicSync(sync, $0) }
    }

    /// Commits for new groups until one is rejected, and returns their number.
    @discardableResult
    private func fill(_ groups: inout TestGroups, prefix: String = "junk") throws -> Int {
        for number in 0..<10_000 {
            let request = OffsetCommitRequest(
                group: "\(prefix)\(number)",
                entries: [.init(partition: groups.partition(0), offset: 1)])
            guard try groups.call({ .commit(request, $0) }) == .committed([nil]) else {
                return number
            }
        }
        throw Failure(.unknownServerError, "no group was refused")
    }

    @Test func nineHundredGroupsWithAMegabyteEachAreRefusedAtTheLimit() throws {
        let quota = quota(12 << 20)
        var groups = TestGroups(partitions: 1, quota: quota)
        let metadata = [UInt8](repeating: 0, count: 1_000_000)
        var rejections: [Failure] = []
        for number in 0..<900 {
            do {
                try create("g\(number)", in: &groups, metadata: metadata)
            } catch let error as Failure {
                rejections.append(error)
            }
        }
        #expect(groups.coordinator.summaries.count == 8 && rejections.count == 892)
        #expect(rejections.allSatisfy { $0.code == .groupMaxSizeReached })
        #expect(rejections[0].message.contains("group.state.max.bytes"))
        #expect(quota.problem?.contains("group.state.max.bytes") == true)

        let used = quota.usedBytes
        try groups.takeOver()
        #expect(quota.usedBytes == used && used > 8_000_000)
        #expect(
            fails(with: .groupMaxSizeReached) {
                try create("more", in: &groups, metadata: metadata)
            })
    }

    @Test func assignmentsAndTheIDsOfNewcomersCount() throws {
        var groups = TestGroups(partitions: 1, quota: quota(300_000))
        #expect(
            fails(with: .groupMaxSizeReached) {
                try create("g", in: &groups, assignment: Array(repeating: 0, count: 400_000))
            })
        let join = groups.classicJoin("m")
        #expect(
            fails(with: .groupMaxSizeReached) {
                for _ in 0..<200 { try groups.call { .classicJoin(join, $0) } }
            })
    }

    @Test func aPrincipalAtItsLimitBlocksNeitherOthersNorItsOwnGroups() throws {
        let quota = quota(200_000)
        var groups = TestGroups(partitions: 2, quota: quota)
        groups.caller = mallory
        _ = try groups.joinAlone("m1")
        try groups.share(1, leader: "m1", ["m1": [0, 1]])
        #expect(try fill(&groups) > 10)
        #expect(quota.problem?.contains("User:mallory") == true)

        try groups.commit("m1", 1, partition: 0, offset: 5)
        let calls = [try groups.sendJoin("m2"), try groups.sendJoin("m1", owned: [0, 1])]
        for call in calls { #expect(try groups.joined(call).generation == 2) }
        try groups.share(2, leader: "m1", ["m1": [0], "m2": [1]])

        groups.caller = alice
        try create("alice's", in: &groups)
        let used = (quota.usedBytes(of: alice), quota.usedBytes(of: mallory))
        try groups.takeOver()
        #expect(used == (quota.usedBytes(of: alice), quota.usedBytes(of: mallory)) && used.0 > 0)
    }

    @Test func stateAboveTheLimitLoadsAndWorksWhereItDoesNotGrow() throws {
        let quota = quota(2_000_000)
        var groups = TestGroups(partitions: 2, quota: quota)
        groups.caller = mallory
        _ = try groups.joinAlone("m1")
        try groups.share(1, leader: "m1", ["m1": [0]])
        try groups.commit("m1", 1, partition: 0, offset: 1)
        let count = try fill(&groups)
        quota.update(.init(bytes: 100_000, percentPerPrincipal: 50))
        try groups.takeOver()
        #expect(groups.coordinator.summaries.count == count + 1 && quota.usedBytes > 100_000)

        let request = OffsetCommitRequest(
            group: groups.group, member: groups.classicIDs["m1"] ?? "", epoch: 1,
            entries: [0, 1].map { .init(partition: groups.partition($0), offset: 7) })
        guard case .committed(let rejections) = try groups.call({ .commit(request, $0) }) else {
            throw Failure(.unknownServerError, "not the response to a commit")
        }
        #expect(rejections.map { $0?.code } == [nil, .invalidCommitOffsetSize])
        try groups.call { .commitInTransaction(request, producerID: 1, number: 1, $0) }
        #expect(groups.coordinator.unstablePartitions(of: groups.group) == [groups.partition(0)])
        #expect(try groups.joined(try groups.sendJoin("m1", owned: [0])).generation == 2)
        try groups.share(2, leader: "m1", ["m1": [0, 1]])

        groups.caller = alice
        try create("alice's", in: &groups)
    }

    @Test func manyPrincipalsDoNotAddUp() throws {
        let quota = quota(200_000)
        var groups = TestGroups(partitions: 1, quota: quota)
        for number in 0..<20 {
            groups.caller = Principal(name: "user\(number)")
            try fill(&groups, prefix: "user\(number)-")
        }
        #expect((100_000...200_000).contains(quota.usedBytes))
    }

    @Test func deletionAndExpiryFreeEverything() throws {
        let quota = quota(100_000)
        var groups = TestGroups(partitions: 1, quota: quota)
        try create("classic", in: &groups)
        try fill(&groups)
        for name in ["junk0", "junk1"] { try groups.call { .deleteGroup(name, $0) } }
        try groups.commit(partition: 0, offset: 1)
        groups.wait(groups.settings.offsetsRetention + .seconds(3_600))
        #expect(quota.usedBytes == 0 && quota.problem == nil)
    }

    @Test func aGroupPassesToThePrincipalThatMakesItGrow() throws {
        let quota = quota(100_000)
        var groups = TestGroups(partitions: 2, quota: quota)
        try groups.commit(partition: 0, offset: 1)
        groups.caller = alice
        try groups.commit(partition: 0, offset: 2)
        #expect(quota.usedBytes(of: alice) == 0)
        try groups.commit(partition: 1, offset: 2)
        try groups.takeOver()
        #expect(quota.usedBytes(of: alice) > 0 && quota.usedBytes(of: .anonymous) == 0)
    }

    @Test func thePartitionsOfASubscriptionCount() throws {
        var groups = TestGroups(partitions: 2, 1_000, quota: quota(100_000))
        groups.join("m1") { $0.topics = ["b"] }
        #expect(fails(with: .groupMaxSizeReached) { _ = try groups.assignmentUpdate("m1") })
        #expect(groups.state == nil)
    }

    @Test func partitionsThatDoNotFitAreAssignedOnceTheyDo() throws {
        let quota = quota(100_000)
        var groups = TestGroups(partitions: 2, quota: quota)
        groups.join("m1")
        #expect(try groups.assignmentUpdate("m1")?.partitions == [0, 1])
        groups.changeTopics { $0.all[0].partitionCount = 1_000 }
        groups.wait(.seconds(30))
        #expect(try groups.assignmentUpdate("m1") == nil && quota.usedBytes < 200_000)
        quota.update(.init(bytes: 10_000_000))
        groups.wait(.seconds(30))
        #expect(try groups.assignmentUpdate("m1")?.partitions.count == 1_000)
    }

    @Test func aGroupAtItsLimitStartsNewPartitionsAtZero() throws {
        let quota = quota(100_000)
        var groups = TestGroups(partitions: 1, quota: quota)
        groups.join("m1")
        quota.update(.init(bytes: quota.usedBytes))
        groups.changeTopics { $0.all[0].partitionCount = 3 }
        #expect(groups.committed == [1: 0, 2: 0])
        groups.changeTopics { $0.all[0].partitionCount = 1_000 }
        #expect(quota.usedBytes <= 2 * quota.limit.bytes)
    }

    @Test func offsetsOfOpenTransactionsHaveALimitOfTheirOwn() throws {
        let open = quota(10_000)
        var groups = TestGroups(partitions: 1, transactionQuota: open)
        let request = OffsetCommitRequest(
            group: groups.group, entries: [.init(partition: groups.partition(0), offset: 1)])
        #expect(
            fails(with: .throttlingQuotaExceeded) {
                for id in 0..<Int64(100) {
                    try groups.call { .commitInTransaction(request, producerID: id, number: 1, $0) }
                }
            })
        for id in 0..<Int64(100) {
            try groups.call {
                .endTransaction(group: request.group, producerID: id, number: 1, commits: true, $0)
            }
        }
        #expect(open.usedBytes == 0 && groups.committed == [0: 1])
    }
}
