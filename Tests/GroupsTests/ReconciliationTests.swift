import Essentials
import Groups
import Testing

@Suite struct ReconciliationTests {
    @Test func theFirstMemberGetsEverything() throws {
        var groups = TestGroups(partitions: 3)
        groups.join("one")
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1, 2])
        #expect(groups.state == .stable)
    }

    @Test func aPartitionWaitsUntilItsOwnerHasRevokedIt() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        let first = try #require(try groups.assignmentUpdate("one"))
        groups.join("two")

        let reduced = try #require(try groups.assignmentUpdate("one"))
        #expect(reduced.partitions.count == 1)
        #expect(reduced.epoch == first.epoch, "the epoch rises only with what a member is given")
        #expect(try groups.assignmentUpdate("two")?.partitions == [])
        #expect(groups.state == .reconciling)

        try groups.confirm("one", first.epoch, owned: reduced.partitions)
        let moved = try #require(try groups.assignmentUpdate("two"))
        #expect(Set(moved.partitions).union(reduced.partitions) == [0, 1])
        #expect(moved.partitions.count == 1)
        #expect(groups.state == .stable)
        #expect(
            try groups.assignmentUpdate("one") == nil, "nothing has changed for the first member")
    }

    @Test func aMemberThatKeepsItsPartitionsNoticesNothing() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        groups.join("two")
        let one = try #require(try groups.assignmentUpdate("one"))
        try groups.confirm("one", one.epoch, owned: one.partitions)
        _ = try groups.assignmentUpdate("two")

        groups.join("three")
        #expect(try groups.assignmentUpdate("one") == nil)
        #expect(try groups.assignmentUpdate("two") == nil)
        #expect(try groups.assignmentUpdate("three")?.partitions == [])
        try groups.commit("one", one.epoch, partition: one.partitions[0], offset: 1)
    }

    @Test func immediateRevocationNeedsNoConfirmation() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one", releasesAtOnce: true)
        groups.join("two")
        #expect(try groups.assignmentUpdate("one")?.partitions.count == 1)
        #expect(try groups.assignmentUpdate("two")?.partitions.count == 1)
        #expect(groups.state == .stable)
    }

    @Test func theNextOwnerBeginsWhereTheLastOneStopped() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        groups.join("two")
        try groups.commit("one", epoch, partition: 0, offset: 42)
        let name = groups.group
        try groups.call { .leave(group: name, member: "one", instance: nil, $0) }
        guard case .assigned(let assignment)? = groups.lastEvent("two") else {
            Issue.record("the second member received no event")
            return
        }
        #expect(assignment.partitions.map(\.committed?.offset) == [42])
    }

    @Test func aMemberThatDoesNotRevokeIsFencedAtItsRebalanceTimeout() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("slow") { $0.rebalanceTimeout = .seconds(60) }
        groups.join("next")
        _ = try groups.assignmentUpdate("slow")
        groups.wait(.seconds(59))
        #expect(try groups.assignmentUpdate("next")?.partitions == [])
        groups.wait(.seconds(1))
        #expect(fails(with: .fencedMemberEpoch) { _ = try groups.assignmentUpdate("slow") })
        #expect(try groups.assignmentUpdate("next")?.partitions == [0, 1])
    }

    @Test func aReturnedPartitionIsAssignedInANewEpoch() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        let first = try #require(try groups.assignmentUpdate("one"))
        let stream = groups.join("two")
        let reduced = try #require(try groups.assignmentUpdate("one"))
        groups.step(.streamEnded(stream, isGone: true))
        #expect(
            try groups.assignmentUpdate("one") == nil,
            "it may be about to stop, and has to say so first")

        try groups.confirm("one", first.epoch, owned: reduced.partitions)
        let again = try #require(try groups.assignmentUpdate("one"))
        #expect(again.partitions == [0, 1])
        #expect(again.epoch > first.epoch)
    }

    @Test func newPartitionsAreAssigned() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one")
        _ = try groups.assignmentUpdate("one")
        groups.changeTopics { $0.all[0].partitionCount = 3 }
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1, 2])
    }

    @Test func changesThatConcernNoMemberCostNothing() throws {
        var groups = TestGroups(partitions: 1, 1)
        groups.join("one")
        _ = try groups.assignmentUpdate("one")
        let records = groups.log.count
        groups.changeTopics { $0.all[1].partitionCount = 3 }
        #expect(try groups.assignmentUpdate("one") == nil)
        #expect(groups.log.count == records)
    }

    @Test func partitionsOfATopicThatIsNotKnownYetStayWhereTheyAre() throws {
        var groups = TestGroups(partitions: 2, 1)
        groups.join("one") { $0.topics = ["a", "b"] }
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1, 0])
        // A broker with stale metadata takes over.
        groups.changeTopics { $0.all.removeFirst() }
        groups.join("two") { $0.topics = ["a", "b"] }
        #expect(groups.coordinator.describe(groups.group)?.members.flatMap(\.target).count == 3)
    }

    /// Otherwise every change is sent to all members, and starting them all takes quadratic time.
    @Test func eventsOfAHugeGroupGrowLinearly() throws {
        let count = 300
        var groups = TestGroups(partitions: count)
        groups.checksInvariants = false
        for number in 0..<count {
            groups.join("\(number)", releasesAtOnce: true)
            groups.wait(.milliseconds(1))
        }
        groups.wait(.seconds(10))
        #expect(groups.state == .stable)
        #expect(groups.events.values.reduce(0) { $0 + $1.count } < 5 * count)
        #expect(groups.log.count < 10 * count)
    }

    @Test func aLargeGroupCombinesChanges() throws {
        var groups = TestGroups(partitions: 300)
        groups.join("first")
        #expect(try groups.assignmentUpdate("first")?.partitions.count == 300)
        groups.join("second")
        groups.join("third")
        #expect(groups.state == .assigning)
        #expect(try groups.assignmentUpdate("first") == nil)
        groups.wait(.seconds(1))
        #expect(try groups.assignmentUpdate("first")?.partitions.count == 100)
    }
}
