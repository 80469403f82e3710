import Essentials
import Groups
import Testing

/// Kafka's classic protocol, in which the group leader assigns the partitions.
@Suite struct ClassicGroupTests {
    /// Two members in a stable generation; the first is the leader.
    private func pair(_ settings: GroupSettings = GroupSettings()) throws -> TestGroups {
        var groups = TestGroups(partitions: 2, settings: settings)
        let one = try groups.sendJoin("one")
        let two = try groups.sendJoin("two")
        groups.wait(settings.initialRebalanceDelay)
        #expect(try groups.joined(one).generation == 1)
        #expect(try groups.joined(two).leader == "one")
        try groups.share(1, leader: "one", ["one": [0], "two": [1]])
        return groups
    }

    @Test func aNewMemberReceivesItsIDFirst() throws {
        var groups = TestGroups(partitions: 1)
        let call = try groups.sendJoin("one")
        groups.wait(groups.settings.initialRebalanceDelay)
        #expect(try groups.joined(call).member == "one")
        var request = groups.classicJoin("two")
        request.id.member = "invented"
        #expect(fails(with: .unknownMemberID) { try groups.call { .classicJoin(request, $0) } })
    }

    @Test func membersThatJoinTogetherShareOneGeneration() throws {
        var groups = TestGroups(partitions: 2)
        let one = try groups.sendJoin("one")
        groups.wait(.milliseconds(400))
        let two = try groups.sendJoin("two")
        groups.wait(.milliseconds(400))
        #expect(groups.deferredResponses[one] == nil, "each new member gives others more time")
        groups.wait(.milliseconds(100))
        let leader = try groups.joined(one)
        #expect(leader.members.map(\.id) == ["one", "two"])
        let follower = try groups.joined(two)
        #expect(follower.generation == leader.generation)
        #expect(follower.members.isEmpty, "only the leader needs them")
    }

    @Test func groupMetadataMustFitTheLeadersResponse() throws {
        var groups = TestGroups(partitions: 2)
        var refused = 0
        for number in 0..<70 {
            let call = try groups.sendJoin("\(number)") { join in
                join.id.instance = "\(number)"
                join.protocols[0].metadata += [UInt8](repeating: 0, count: 1_000_000)
            }
            // The others wait.
            guard case .failure(let rejection)? = groups.deferredResponses[call] else { continue }
            #expect(rejection.code == .groupMaxSizeReached)
            refused += 1
        }
        #expect(refused == 3)
    }

    @Test func followersWaitForTheLeadersAssignment() throws {
        var groups = TestGroups(partitions: 2)
        let calls = [try groups.sendJoin("one"), try groups.sendJoin("two")]
        groups.wait(.seconds(1))
        for call in calls { _ = try groups.joined(call) }
        let follower = groups.sendSync("two", 1)
        groups.wait(.seconds(5))
        #expect(groups.deferredResponses[follower] == nil)
        #expect(groups.state == .assigning)
    }

    @Test func theAssignmentIsSentAndStored() throws {
        var groups = try pair()
        #expect(groups.state == .stable)
        #expect(try groups.synced(groups.sendSync("two", 1)) == [1])
        try groups.takeOver()
        #expect(try groups.synced(groups.sendSync("one", 1)) == [0])
        #expect(
            groups.coordinator.describe(groups.group)?.members.map(\.assigned)
                == [[groups.partition(0)], [groups.partition(1)]])
    }

    @Test func aNewMemberMakesTheOthersJoinAgain() throws {
        var groups = try pair()
        let three = try groups.sendJoin("three")
        #expect(fails(with: .rebalanceInProgress) { try groups.beat("one", 1) })
        #expect(
            fails(with: .rebalanceInProgress) { _ = try groups.synced(groups.sendSync("one", 1)) })
        try groups.commit("one", 1, partition: 0, offset: 5)
        let one = try groups.sendJoin("one")
        #expect(groups.deferredResponses[three] == nil)
        let two = try groups.sendJoin("two")
        #expect(try groups.joined(one).generation == 2)
        #expect(try groups.joined(two).leader == "one")
        #expect(
            fails(with: .rebalanceInProgress) {
                try groups.commit("two", 2, partition: 1, offset: 5)
            }, "no partition is owned between join and sync")
        #expect(fails(with: .illegalGeneration) { try groups.beat("one", 1) })
    }

    @Test func aMemberThatDoesNotRejoinIsRemoved() throws {
        var groups = try pair()
        let three = try groups.sendJoin("three")
        let one = try groups.sendJoin("one")
        // The second member is alive, but busy.
        for _ in 0..<30 {
            groups.wait(.seconds(10))
            _ = try? groups.beat("two", 1)
        }
        #expect(try groups.joined(one).members.map(\.id) == ["one", "three"])
        #expect(try groups.joined(three).generation == 2)
        #expect(fails(with: .unknownMemberID) { try groups.beat("two", 1) })
    }

    @Test func aMemberIsRemovedWhenItsSessionExpires() throws {
        var groups = try pair()
        groups.wait(.seconds(6))
        try groups.beat("one", 1)
        groups.wait(.seconds(6))
        #expect(fails(with: .rebalanceInProgress) { try groups.beat("one", 1) })
        let one = try groups.sendJoin("one")
        #expect(try groups.joined(one).members.map(\.id) == ["one"])
    }

    @Test func theLastToLeaveLeavesAnEmptyGroup() throws {
        var groups = try pair()
        let name = groups.group
        for member in ["one", "two"] {
            let id = groups.classicIDs.removeValue(forKey: member)
            try groups.call { .leave(group: name, member: id, instance: nil, $0) }
        }
        #expect(groups.state == .empty)
        try groups.commit(partition: 0, offset: 3)
        #expect(try groups.joinAlone("later").generation > 1)
    }

    @Test func aLostResponseIsRepeated() throws {
        var groups = TestGroups(partitions: 1)
        let first = try groups.joinAlone("one")
        #expect(try groups.joined(groups.sendJoin("one")) == first)
    }

    @Test func theAssignorThatAllKnowAndMostPreferIsChosen() throws {
        var groups = TestGroups(partitions: 1)
        func join(_ member: String, _ names: String...) throws -> UInt64 {
            try groups.sendJoin(member) { request in
                let metadata = request.protocols[0].metadata
                request.protocols = names.map { ClassicProtocol(name: $0, metadata: metadata) }
            }
        }
        let call = try join("one", "sticky", "range", "old")
        _ = try join("two", "range", "old")
        _ = try join("three", "old", "range")
        groups.wait(.seconds(1))
        #expect(try groups.joined(call).protocolName == "range")
        #expect(fails(with: .inconsistentGroupProtocol) { _ = try join("four", "sticky") })
    }

    @Test func aStaticMemberRestartsWithoutARebalance() throws {
        var groups = TestGroups(partitions: 2)
        let one = try groups.sendJoin("one") { $0.id.instance = "pod-1" }
        let two = try groups.sendJoin("two") { $0.id.instance = "pod-2" }
        groups.wait(.seconds(1))
        let leader = try groups.joined(one)
        groups.classicIDs["one"] = leader.member
        groups.classicIDs["two"] = try groups.joined(two).member
        try groups.share(1, leader: "one", ["one": [0], "two": [1]])

        var old = groups.classicID("one", 1)
        old.instance = "pod-1"
        groups.classicIDs["one"] = nil
        let again = try groups.joined(groups.sendJoin("one") { $0.id.instance = "pod-1" })
        #expect(again.generation == 1)
        #expect(again.leader == again.member)
        #expect(again.skipsAssignment)
        #expect(again.members.count == 2)
        #expect(groups.state == .stable)
        #expect(fails(with: .fencedInstanceID) { try groups.call { .classicHeartbeat(old, $0) } })
    }

    @Test func aCoordinatorThatTakesOverAfterAMemberHasLeftContinuesTheRebalance() throws {
        var groups = try pair()
        let calls = [try groups.sendJoin("one", owned: [0]), try groups.sendJoin("two")]
        let generation = try groups.joined(calls[0]).generation
        _ = try groups.joined(calls[1])
        try groups.share(generation, leader: "one", ["one": [0], "two": [1]])
        for _ in 0..<100 where groups.state == .stable {
            try groups.beat("one", generation)
            groups.wait(.seconds(1))
        }
        #expect(groups.coordinator.describe(groups.group)?.members.count == 1)
        try groups.takeOver()
        #expect(groups.state == .joining)
        #expect(try groups.joined(groups.sendJoin("one")).generation == generation + 1)
    }

    @Test func aFailoverBetweenJoinAndSyncForcesARejoin() throws {
        var groups = try pair()
        let calls = [try groups.sendJoin("one", owned: [0]), try groups.sendJoin("two")]
        #expect(try groups.joined(calls[0]).generation == 2)
        try groups.takeOver()
        #expect(groups.state == .joining)
        let again = [try groups.sendJoin("one"), try groups.sendJoin("two")]
        #expect(try groups.joined(again[0]).generation == 3, "a generation is never begun twice")
    }
}

/// Classic members in a KIP-848 group.
@Suite struct ProtocolChangeTests {
    private func stable() throws -> TestGroups {
        var groups = TestGroups(partitions: 2)
        _ = try groups.joinAlone("classic")
        try groups.share(1, leader: "classic", ["classic": [0, 1]])
        return groups
    }

    @Test func aGroupUpgradesItsProtocolOnline() throws {
        var groups = try stable()
        try groups.commit("classic", 1, partition: 0, offset: 7)

        // The first KIP-848 member gets nothing until the classic member has revoked it.
        groups.join("new")
        #expect(try groups.assignmentUpdate("new")?.partitions == [])
        #expect(groups.coordinator.describe(groups.group)?.summary.protocol == .consumer)
        try groups.commit("classic", 1, partition: 0, offset: 8)
        #expect(fails(with: .rebalanceInProgress) { try groups.beat("classic", 1) })
        let rejoined = try groups.joined(groups.sendJoin("classic", owned: [0, 1]))
        let kept = try groups.synced(groups.sendSync("classic", rejoined.generation))
        #expect(kept.count == 1)
        #expect(try groups.assignmentUpdate("new") == nil)
        let settled = try groups.joined(groups.sendJoin("classic", owned: kept))
        let moved = try #require(try groups.assignmentUpdate("new"))
        #expect(Set(moved.partitions).union(kept) == [0, 1])
        #expect(try groups.synced(groups.sendSync("classic", settled.generation)) == kept)
        try groups.beat("classic", settled.generation)
        #expect(groups.state == .stable)

        try groups.takeOver()
        try groups.beat("classic", settled.generation)
        groups.join("new", epoch: moved.epoch, owned: moved.partitions)
        #expect(try groups.assignmentUpdate("new")?.partitions == moved.partitions)
    }

    @Test func aGroupDowngradesWhenTheLastMemberOfTheNewProtocolLeaves() throws {
        var groups = try stable()
        let stream = groups.join("new")
        let eager = try groups.joined(groups.sendJoin("classic", owned: []))
        #expect(try groups.synced(groups.sendSync("classic", eager.generation)).count == 1)
        groups.step(.streamEnded(stream, isGone: true))

        #expect(
            groups.coordinator.describe(groups.group)?.summary.protocol
                == .classic(type: "consumer"))
        #expect(fails(with: .rebalanceInProgress) { try groups.beat("classic", eager.generation) })
        let joined = try groups.joined(groups.sendJoin("classic"))
        #expect(joined.leader == "classic")
        #expect(joined.generation > eager.generation)
        try groups.share(joined.generation, leader: "classic", ["classic": [0, 1]])
    }

    @Test func classicMembersJoinAGroupOfTheNewProtocol() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("new", releasesAtOnce: true)
        let joined = try groups.joined(groups.sendJoin("classic"))
        #expect(joined.leader != "classic")
        #expect(try groups.synced(groups.sendSync("classic", joined.generation)).count == 1)
        #expect(groups.state == .stable)
    }

    /// The classic leader may learn of a topic before the coordinator does.
    @Test func aTopicUnknownToTheCoordinatorStaysWithItsConsumer() throws {
        var groups = TestGroups(partitions: 2)
        let known = groups.topics.all
        groups.changeTopics { $0.all = [] }
        _ = try groups.joinAlone("classic")
        try groups.share(1, leader: "classic", ["classic": [0, 1]])
        groups.join("new")
        groups.changeTopics { $0.all = known }
        let sentAssignment = try #require(try groups.assignmentUpdate("new"))
        #expect(sentAssignment.partitions == [])
        try groups.takeOver()
        groups.join("new", epoch: sentAssignment.epoch, owned: [])
        #expect(try groups.assignmentUpdate("new")?.partitions == [])

        #expect(fails(with: .rebalanceInProgress) { try groups.beat("classic", 1) })
        let joined = try groups.joined(groups.sendJoin("classic"))
        let kept = try groups.synced(groups.sendSync("classic", joined.generation))
        let moved = try #require(try groups.assignmentUpdate("new")).partitions
        #expect(Set(moved).union(kept) == [0, 1] && kept.count == 1)
    }

    /// A member that identifies topics by name keeps consuming a recreated topic.
    @Test func aRecreatedTopicStaysWithItsConsumer() throws {
        var groups = TestGroups(partitions: 1)
        _ = try groups.joinAlone("classic")
        try groups.share(1, leader: "classic", ["classic": [0]])
        groups.join("new")
        let joined = try groups.joined(groups.sendJoin("classic"))
        let kept = try groups.synced(groups.sendSync("classic", joined.generation))
        try #require(kept == [0])
        groups.changeTopics { $0.delete("a") }
        _ = try groups.assignmentUpdate("new")
        groups.changeTopics { topics in
            topics.all = [GroupTopic(id: TestGroups.id(7), name: "a", partitionCount: 4)]
        }
        #expect(try groups.assignmentUpdate("new")?.partitions.contains(0) == false)
        #expect(
            fails(with: .rebalanceInProgress) { try groups.beat("classic", joined.generation) })
        let again = try groups.joined(groups.sendJoin("classic"))
        let left = try groups.synced(groups.sendSync("classic", again.generation))
        #expect(left.count == 2)
    }

    /// A faulty leader assigns a partition to two members; a third must wait for both to revoke it.
    @Test func aPartitionWithTwoOwnersIsFreeOnceBothHaveRevokedIt() throws {
        var groups = TestGroups(partitions: 1)
        let calls = [try groups.sendJoin("one"), try groups.sendJoin("two")]
        groups.wait(.seconds(1))
        for call in calls { _ = try groups.joined(call) }
        try groups.share(1, leader: "one", ["one": [0], "two": [0]])
        groups.join("new")
        let name = groups.group
        for member in ["one", "two"] {
            #expect(try groups.assignmentUpdate("new")?.partitions ?? [] == [])
            let id = groups.classicIDs[member]
            try groups.call { .leave(group: name, member: id, instance: nil, $0) }
        }
        #expect(try groups.assignmentUpdate("new")?.partitions == [0])
    }

    @Test func consumerHeartbeatsForAClassicMemberAreRejected() throws {
        var groups = try stable()
        groups.join("new")
        let request = groups.heartbeat(groups.classicIDs["classic"] ?? "", 1, owned: [])
        #expect(fails(with: .fencedMemberEpoch) { try groups.call { .heartbeat(request, $0) } })
        #expect(try groups.assignmentUpdate("new")?.partitions == [])
    }

    @Test func aMemberThatDoesNotRejoinLosesItsPartitions() throws {
        var groups = try stable()
        groups.join("new")
        for _ in 0..<70 {
            groups.wait(.seconds(5))
            _ = try? groups.beat("classic", 1)
        }
        #expect(try groups.assignmentUpdate("new")?.partitions == [0, 1])
    }

    @Test func aNonConsumerGroupKeepsItsProtocol() throws {
        var groups = TestGroups(partitions: 1)
        let call = try groups.sendJoin("worker") { $0.protocolType = "connect" }
        groups.join("new")
        #expect(fails(with: .inconsistentGroupProtocol) { _ = try groups.assignmentUpdate("new") })
        groups.wait(.seconds(1))
        #expect(try groups.joined(call).protocolType == "connect")
    }
}
