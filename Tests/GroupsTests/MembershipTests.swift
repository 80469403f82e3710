import Essentials
import Groups
import Testing

/// Many members, at the same time or one after another.
@Suite struct MembershipTests {
    private func members(of group: String, in groups: TestGroups) -> Set<String> {
        Set((groups.coordinator.describe(group)?.members ?? []).map(\.id))
    }

    @Test func aFullGroupTakesANewMemberOnlyOnceAnotherHasLeft() throws {
        var settings = GroupSettings()
        settings.maxGroupSize = 2
        var groups = TestGroups(partitions: 2, settings: settings)
        let one = groups.join("one")
        groups.join("two")
        let refused = groups.join("three")
        #expect(groups.ended[refused]?.code == .groupMaxSizeReached)
        #expect(members(of: groups.group, in: groups) == ["one", "two"])

        // A rejoining member replaces itself.
        let again = groups.join("two")
        #expect(groups.ended[again] == nil)

        groups.step(.streamEnded(one, isGone: true))
        groups.join("three")
        #expect(members(of: groups.group, in: groups) == ["two", "three"])
    }

    @Test func aFlappingMemberDisturbsNoOtherGroup() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("steady")
        let first = try groups.assignmentUpdate("steady")
        let sentAssignment = try #require(first)
        #expect(sentAssignment.partitions == [0, 1])
        let before = groups.coordinator.describe(groups.group)

        for _ in 0..<1_000 {
            let stream = groups.join("restless") { $0.group = "other" }
            try #require(members(of: "other", in: groups) == ["restless"])
            groups.step(.streamEnded(stream, isGone: true))
            try #require(members(of: "other", in: groups).isEmpty)
        }

        let update = try groups.assignmentUpdate("steady")
        #expect(update == nil)
        #expect(groups.coordinator.describe(groups.group) == before)
        try groups.commit("steady", sentAssignment.epoch, partition: 0, offset: 5)
        #expect(groups.committed == [0: 5])
    }
}
