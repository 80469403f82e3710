import Essentials
import Groups
import Testing

@Suite struct MemberStreamTests {
    @Test func aMemberWithAStreamNeedsNoHeartbeats() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one")
        groups.wait(.seconds(100_000))
        #expect(try groups.assignmentUpdate("one")?.partitions == [0])
        #expect(groups.state == .stable)
    }

    @Test func aDeadMemberReleasesItsPartitionsImmediately() throws {
        var groups = TestGroups(partitions: 2)
        let stream = groups.join("one")
        groups.join("two")
        _ = try groups.assignmentUpdate("two")
        groups.step(.streamEnded(stream, isGone: true))
        #expect(try groups.assignmentUpdate("two")?.partitions == [0, 1])
    }

    @Test func aSilentMemberMayReconnectWithinItsSession() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        let sentAssignment = try #require(try groups.assignmentUpdate("one"))
        groups.join("two")
        groups.step(.streamEnded(stream, isGone: false))
        groups.wait(groups.settings.sessionTimeout - .seconds(1))
        #expect(try groups.assignmentUpdate("two")?.partitions == [])

        groups.join("one", epoch: sentAssignment.epoch, owned: [0])
        groups.wait(.seconds(10_000))
        // The new epoch fences commits still in flight on the old connection.
        let back = try #require(try groups.assignmentUpdate("one"))
        #expect(back.partitions == sentAssignment.partitions && back.epoch > sentAssignment.epoch)
        #expect(try groups.assignmentUpdate("two") == nil)
    }

    /// M5: the commit was in flight when the connection was abandoned.
    @Test func aCommitFromAnOldConnectionDoesNotRewindTheOffset() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one")
        let sentAssignment = try #require(try groups.assignmentUpdate("one"))
        groups.join("one", epoch: sentAssignment.epoch, owned: [0])
        let back = try #require(try groups.assignmentUpdate("one"))
        try groups.commit("one", back.epoch, partition: 0, offset: 9)
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commit("one", sentAssignment.epoch, partition: 0, offset: 5)
            })
        #expect(groups.committed == [0: 9])
    }

    /// A disconnected member stops only when its session expires.
    @Test func theRevocationTimeoutIsAtLeastTheSessionTimeout() throws {
        var groups = TestGroups(partitions: 2)
        let stream = groups.join("one") { $0.rebalanceTimeout = .seconds(1) }
        groups.join("two")
        groups.wait(groups.settings.sessionTimeout - .seconds(1))
        #expect(groups.ended[stream] == nil)
        groups.wait(.seconds(1))
        #expect(groups.ended[stream]?.code == .fencedMemberEpoch)
    }

    @Test func aMemberThatStaysSilentIsReplaced() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        groups.join("two")
        groups.step(.streamEnded(stream, isGone: false))
        groups.wait(groups.settings.sessionTimeout)
        #expect(try groups.assignmentUpdate("two")?.partitions == [0])
    }

    @Test func aNewStreamEndsTheOldOne() throws {
        var groups = TestGroups(partitions: 1)
        let old = groups.join("one")
        let sentAssignment = try #require(try groups.assignmentUpdate("one"))
        groups.join("one", epoch: sentAssignment.epoch, owned: [0])
        #expect(groups.ended[old]?.code == .fencedMemberEpoch)
        groups.step(.streamEnded(old, isGone: true))
        #expect(groups.state == .stable, "the end of the old stream has no effect")
    }

    @Test func aRejoiningMemberOwnsNothing() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        groups.join("two")
        let reduced = try #require(try groups.assignmentUpdate("one"))
        #expect(try groups.assignmentUpdate("two")?.partitions == [])
        groups.join("one")
        #expect(
            try groups.assignmentUpdate("two")?.partitions.count == 1,
            "the partitions that the first member was revoking are released")
        let again = try #require(try groups.assignmentUpdate("one"))
        #expect(again.epoch > reduced.epoch)
        #expect(again.partitions.count == 1)
    }

    @Test func aNewCoordinatorWaitsForTheMembers() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("one")
        let sentAssignment = try #require(try groups.assignmentUpdate("one"))
        groups.wait(.seconds(1_000))
        try groups.takeOver()
        groups.join("two")
        #expect(try groups.assignmentUpdate("two")?.partitions == [])
        groups.wait(groups.settings.sessionTimeout - .seconds(1))
        groups.join("one", epoch: sentAssignment.epoch, owned: sentAssignment.partitions)
        #expect(try groups.assignmentUpdate("one")?.partitions.count == 1)
        #expect(groups.state == .reconciling)
    }

    @Test func aReportIsIgnoredIfItsSenderMayOwnMorePartitions() throws {
        var groups = TestGroups(partitions: 2)
        let first = groups.join("first")
        let before = try #require(try groups.assignmentUpdate("first"))
        groups.join("one")
        let kept = try #require(try groups.assignmentUpdate("first")).partitions
        try groups.confirm("first", before.epoch, owned: kept)
        let single = try #require(try groups.assignmentUpdate("one"))
        groups.step(.streamEnded(first, isGone: true))
        let both = try #require(try groups.assignmentUpdate("one"))
        #expect(both.partitions == [0, 1])
        groups.join("two")
        let reduced = try #require(try groups.assignmentUpdate("one")).partitions

        // Sent before the member learned of its second partition.
        try groups.confirm("one", single.epoch, owned: single.partitions)
        #expect(try groups.assignmentUpdate("two")?.partitions == [])
        try groups.confirm("one", both.epoch, owned: reduced)
        #expect(try groups.assignmentUpdate("two")?.partitions.count == 1)
    }

    @Test func repeatedJoinsAndLeavesLeakNoState() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("stays")
        for _ in 0..<100 {
            let stream = groups.join("nervous")
            groups.step(.streamEnded(stream, isGone: true))
        }
        #expect(groups.coordinator.describe(groups.group)?.members.map(\.id) == ["stays"])
        #expect(groups.state == .stable)
    }
}
