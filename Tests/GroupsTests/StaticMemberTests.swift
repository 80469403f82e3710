import Essentials
import Groups
import Testing

/// Members with an instance id (KIP-345).
@Suite struct StaticMemberTests {
    @Test func aRestartMovesNothing() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("other")
        let stream = groups.join("first") { $0.instance = "pod-1" }
        let other = try #require(try groups.assignmentUpdate("other"))
        try groups.confirm("other", other.epoch, owned: other.partitions)
        let before = try #require(try groups.assignmentUpdate("first"))

        groups.step(.streamEnded(stream, isGone: true))
        #expect(try groups.assignmentUpdate("other") == nil)
        groups.join("second") { $0.instance = "pod-1" }
        let after = try #require(try groups.assignmentUpdate("second"))
        #expect(after.partitions == before.partitions)
        #expect(after.epoch > before.epoch)
        #expect(try groups.assignmentUpdate("other") == nil)
    }

    @Test func aStaticMemberIsReplacedWhenItsSessionExpires() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("other")
        let stream = groups.join("first") { $0.instance = "pod-1" }
        let other = try #require(try groups.assignmentUpdate("other"))
        try groups.confirm("other", other.epoch, owned: other.partitions)
        groups.step(.streamEnded(stream, isGone: true))
        groups.wait(groups.settings.sessionTimeout)
        #expect(try groups.assignmentUpdate("other")?.partitions == [0, 1])
    }

    @Test func twoLivingProcessesCannotHaveOneInstanceID() throws {
        var groups = TestGroups(partitions: 2)
        groups.join("first") { $0.instance = "pod-1" }
        groups.join("second") { $0.instance = "pod-1" }
        #expect(fails(with: .unreleasedInstanceID) { _ = try groups.assignmentUpdate("second") })
        #expect(try groups.assignmentUpdate("first")?.partitions == [0, 1])
    }

    @Test func aSilentProcessKeepsItsInstanceIDForItsSession() throws {
        var groups = TestGroups(partitions: 2)
        let stream = groups.join("first") { $0.instance = "pod-1" }
        groups.step(.streamEnded(stream, isGone: false))
        groups.join("second") { $0.instance = "pod-1" }
        #expect(fails(with: .unreleasedInstanceID) { _ = try groups.assignmentUpdate("second") })
        groups.wait(groups.settings.sessionTimeout)
        groups.join("third") { $0.instance = "pod-1" }
        #expect(try groups.assignmentUpdate("third")?.partitions == [0, 1])
    }

    @Test func theProcessThatWasReplacedIsFenced() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("first") { $0.instance = "pod-1" }
        let epoch = try #require(try groups.assignmentUpdate("first")).epoch
        groups.step(.streamEnded(stream, isGone: true))
        groups.join("second") { $0.instance = "pod-1" }
        var request = groups.heartbeat("first", epoch)
        request.instance = "pod-1"
        #expect(fails(with: .fencedInstanceID) { _ = try groups.call { .heartbeat(request, $0) } })
        #expect(
            fails(with: .unknownMemberID) {
                try groups.commit("first", epoch, partition: 0, offset: 1)
            })
    }

    @Test func aStaticMemberLeavesTemporarily() throws {
        var groups = TestGroups(partitions: 1)
        var request = groups.heartbeat("first", 0)
        request.instance = "pod-1"
        request.topics = ["a"]
        _ = try groups.call { .heartbeat(request, $0) }
        groups.join("other")
        request.epoch = MemberHeartbeat.leavingTemporarily
        _ = try groups.call { .heartbeat(request, $0) }
        #expect(try groups.assignmentUpdate("other")?.partitions == [])
        try groups.takeOver()
        groups.join("second") { $0.instance = "pod-1" }
        #expect(try groups.assignmentUpdate("second")?.partitions == [0])
    }

    @Test func aMemberIsRemovedByItsInstanceID() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("first") { $0.instance = "pod-1" }
        let name = groups.group
        _ = try groups.call { .leave(group: name, member: nil, instance: "pod-1", $0) }
        #expect(groups.ended[stream]?.code == .unknownMemberID)
        #expect(groups.state == .empty)
        #expect(
            fails(with: .unknownMemberID) {
                _ = try groups.call { .leave(group: name, member: nil, instance: "pod-1", $0) }
            })
    }
}
