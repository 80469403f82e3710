import Essentials
import Groups
import Testing

@Suite struct OffsetTests {
    @Test func offsetsOutliveTheCoordinator() throws {
        var groups = TestGroups(partitions: 2)
        try groups.commit(partition: 0, offset: 7, metadata: "seven")
        try groups.commit(partition: 1, offset: 8)
        try groups.commit(partition: 0, offset: 9)
        try groups.takeOver()
        #expect(groups.committed == [0: 9, 1: 8])
        #expect(groups.coordinator.describe(groups.group)?.summary.protocol == GroupProtocol.none)
    }

    @Test func onlyMembersCommitWhileThereAreAny() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        #expect(fails(with: .unknownMemberID) { try groups.commit(partition: 0, offset: 1) })
        #expect(
            fails(with: .unknownMemberID) { try groups.commit("two", 1, partition: 0, offset: 1) })
        try groups.commit("one", epoch, partition: 0, offset: 1)
        groups.step(.streamEnded(stream, isGone: true))
        #expect(
            fails(with: .unknownMemberID) {
                try groups.commit("one", epoch, partition: 0, offset: 2)
            })
        try groups.commit(partition: 0, offset: 5)
        #expect(groups.committed == [0: 5])
    }

    @Test func anOlderEpochCommitsNothing() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        groups.join("one")
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commit("one", epoch, partition: 0, offset: 1)
            })
    }

    /// A simple client processes its stream in order, without looking ahead for a newer epoch.
    @Test func anOlderStreamEpochCommitsPartitionsOwnedSinceThen() throws {
        var groups = TestGroups(partitions: 2)
        let other = groups.join("other", releasesAtOnce: true)
        groups.join("one")
        let single = try #require(try groups.assignmentUpdate("one"))
        let kept = single.partitions[0]
        groups.step(.streamEnded(other, isGone: true))
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1])

        try groups.commit("one", single.epoch, partition: kept, offset: 5)
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commit("one", single.epoch, partition: 1 - kept, offset: 5)
            }, "it was given that partition in a later epoch")
        // Commits still in flight when the member reconnects are fenced.
        groups.join("one", epoch: single.epoch, owned: [kept])
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commit("one", single.epoch, partition: kept, offset: 4)
            })
        #expect(groups.committed == [kept: 5])
    }

    @Test func aMemberCommitsRevokingButNotRevokedPartitions() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        groups.join("two")
        let one = try #require(try groups.assignmentUpdate("one"))
        let goes: Int32 = one.partitions == [0] ? 1 : 0
        try groups.commit("one", one.epoch, partition: goes, offset: 10)
        try groups.confirm("one", one.epoch, owned: one.partitions)
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commit("one", one.epoch, partition: goes, offset: 11)
            })
        #expect(groups.committed == [goes: 10])
    }

    @Test func invalidOffsetsAreRejectedIndividually() throws {
        var groups = TestGroups(partitions: 1)
        #expect(
            fails(with: .unknownTopicOrPartition) { try groups.commit(partition: 1, offset: 0) })
        #expect(fails(with: .invalidRequest) { try groups.commit(partition: 0, offset: -1) })
        #expect(
            fails(with: .offsetMetadataTooLarge) {
                let text = String(repeating: "x", count: 4_097)
                try groups.commit(partition: 0, offset: 0, metadata: text)
            })
        #expect(groups.log.isEmpty)
        #expect(groups.coordinator.describe(groups.group) == nil)
    }

    /// Members that reset to the latest offset would otherwise skip the partition's first records.
    @Test func aNewPartitionIsReadFromItsBeginning() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one") { $0.topicPattern = "log-.*" }
        #expect(groups.committed == [:])
        groups.changeTopics { $0.all[0].partitionCount = 2 }
        #expect(groups.committed == [1: 0])
        try groups.takeOver { $0.all[0].partitionCount = 3 }
        #expect(groups.committed == [1: 0, 2: 0])
        groups.changeTopics {
            $0.all.append(GroupTopic(id: TestGroups.id(8), name: "log-web", partitionCount: 1))
        }
        #expect(groups.committed == [0: 0, 1: 0, 2: 0])
    }

    @Test func aPartitionAddedWhileTheGroupWasEmptyIsReadFromItsStart() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        groups.step(.streamEnded(stream, isGone: true))
        groups.changeTopics { $0.all[0].partitionCount = 2 }
        try groups.takeOver { $0.all[0].partitionCount = 3 }
        #expect(groups.committed == [:])
        groups.join("two")
        #expect(groups.committed == [1: 0, 2: 0])
    }

    /// The topic may have old records that the group does not want.
    @Test func membersChooseTheStartOffsetInExistingTopics() throws {
        var groups = TestGroups(partitions: 1, 1)
        groups.join("one")
        var request = groups.heartbeat(
            "one", try #require(try groups.assignmentUpdate("one")).epoch)
        request.topics = ["a", "b"]
        _ = try groups.call { .heartbeat(request, $0) }
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 0])
        try groups.takeOver()
        #expect(groups.committed == [:])
    }

    @Test func aRecreatedTopicHasNoOffsets() throws {
        var groups = TestGroups(partitions: 1)
        try groups.commit(partition: 0, offset: 7)
        groups.changeTopics { topics in
            topics.delete("a")
            topics.all.append(GroupTopic(id: TestGroups.id(5), name: "a", partitionCount: 1))
        }
        #expect(groups.committed == [:])
        try groups.takeOver()
        #expect(groups.committed == [:])
    }

    @Test func aTopicThatIsDeletedWithoutACoordinatorTakesItsOffsets() throws {
        var groups = TestGroups(partitions: 1)
        try groups.commit(partition: 0, offset: 7)
        try groups.takeOver { $0.delete("a") }
        #expect(groups.committed == [:])
    }

    @Test func offsetsOfATopicThatIsOnlyUnknownStay() throws {
        var groups = TestGroups(partitions: 1)
        try groups.commit(partition: 0, offset: 7)
        groups.changeTopics { $0.all = [] }
        #expect(groups.committed == [0: 7])
    }

    @Test func offsetsExpireWhenTheGroupHasBeenEmptyForLong() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        try groups.commit("one", epoch, partition: 0, offset: 7)
        groups.wait(groups.settings.offsetsRetention * 2)
        #expect(groups.committed == [0: 7], "the group has a member")
        groups.step(.streamEnded(stream, isGone: true))
        groups.wait(groups.settings.offsetsRetention - .seconds(1))
        #expect(groups.committed == [0: 7])
        groups.wait(groups.settings.retentionCheckInterval + .seconds(1))
        #expect(groups.committed == [:])
        #expect(groups.coordinator.summaries.isEmpty)
        try groups.takeOver()
        #expect(groups.coordinator.summaries.isEmpty)
    }

    @Test func offsetsCommittedByNonMembersExpireToo() throws {
        var groups = TestGroups(partitions: 2)
        try groups.commit(partition: 0, offset: 7)
        groups.wait(groups.settings.offsetsRetention / 2)
        try groups.commit(partition: 1, offset: 8)
        groups.wait(groups.settings.offsetsRetention / 2 + groups.settings.retentionCheckInterval)
        #expect(groups.committed == [1: 8])
    }

    @Test func aGroupIsDeletedWithItsOffsetsOnceItIsEmpty() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        try groups.commit("one", epoch, partition: 0, offset: 7)
        let name = groups.group
        #expect(fails(with: .nonEmptyGroup) { _ = try groups.call { .deleteGroup(name, $0) } })
        groups.step(.streamEnded(stream, isGone: true))
        #expect(try groups.call { .deleteGroup(name, $0) } == .done)
        #expect(fails(with: .groupIDNotFound) { _ = try groups.call { .deleteGroup(name, $0) } })
        try groups.takeOver()
        #expect(groups.coordinator.summaries.isEmpty)
    }

    @Test func offsetsAreDeletedOnlyForUnsubscribedTopics() throws {
        var groups = TestGroups(partitions: 1, 1)
        try groups.commit(partition: 0, offset: 7)
        groups.join("one") { $0.topics = ["b"] }
        let name = groups.group
        let partitions = [groups.partition(0), groups.partition(0, topic: 1)]
        guard
            case .committed(let rejections) = try groups.call({
                .deleteOffsets(group: name, partitions, $0)
            })
        else { return }
        #expect(rejections.map { $0?.code } == [nil, .groupSubscribedToTopic])
        #expect(groups.committed == [:])
    }

    @Test(arguments: ["", String(repeating: "x", count: 32_768), "two\nlines"])
    func invalidNamesAreRejected(name: String) throws {
        var groups = TestGroups(partitions: 1)
        let request = OffsetCommitRequest(group: name, entries: [])
        #expect(fails(with: .invalidGroupID) { _ = try groups.call { .commit(request, $0) } })
        let heartbeat = MemberHeartbeat(group: name, member: "one", epoch: 0)
        #expect(fails(with: .invalidGroupID) { _ = try groups.call { .heartbeat(heartbeat, $0) } })
    }
}
