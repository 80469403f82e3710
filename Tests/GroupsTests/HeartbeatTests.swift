import Essentials
import Groups
import Testing

/// Members that send heartbeats, as Kafka's clients do (KIP-848).
@Suite struct HeartbeatTests {
    private func beat(
        _ groups: inout TestGroups, _ member: String, _ epoch: Int32, owned: [Int32]? = nil,
        _ change: (inout MemberHeartbeat) -> Void = { _ in }
    ) throws -> MemberHeartbeatResponse {
        var request = groups.heartbeat(member, epoch, owned: owned)
        if epoch == 0 { request.topics = ["a"] }
        change(&request)
        guard case .heartbeat(let response) = try groups.call({ .heartbeat(request, $0) }) else {
            throw Failure(.unknownServerError, "not a heartbeat response")
        }
        return response
    }

    @Test func theAssignmentIsSentWhenItChanges() throws {
        var groups = TestGroups(partitions: 2)
        let joined = try beat(&groups, "one", 0)
        #expect(joined.assignment?.count == 2)
        #expect(try beat(&groups, "one", joined.epoch, owned: [0, 1]).assignment == nil)
        #expect(try beat(&groups, "one", joined.epoch).assignment == nil)
    }

    @Test func partitionsMoveFromHeartbeatToHeartbeat() throws {
        var groups = TestGroups(partitions: 2)
        let one = try beat(&groups, "one", 0)
        let two = try beat(&groups, "two", 0)
        #expect(two.assignment == [])
        let reduced = try beat(&groups, "one", one.epoch)
        let kept = try #require(reduced.assignment).map(\.partition)
        #expect(kept.count == 1)
        #expect(try beat(&groups, "two", two.epoch).assignment == nil)
        _ = try beat(&groups, "one", one.epoch, owned: kept)
        let moved = try beat(&groups, "two", two.epoch)
        #expect(moved.assignment?.count == 1)
        #expect(moved.epoch > two.epoch)
        #expect(groups.state == .stable)
    }

    @Test func aHeartbeatRetriedAfterALostResponseIsAccepted() throws {
        var groups = TestGroups(partitions: 2)
        let one = try beat(&groups, "one", 0)
        let two = try beat(&groups, "two", 0)
        _ = try beat(&groups, "one", one.epoch, owned: [0])
        _ = try beat(&groups, "one", one.epoch, owned: [0])
        let moved = try beat(&groups, "two", two.epoch)
        #expect(try beat(&groups, "two", two.epoch, owned: []) == moved)
        #expect(fails(with: .fencedMemberEpoch) { _ = try beat(&groups, "two", two.epoch) })
    }

    @Test func anEpochBelowTheLastReportedOneIsFenced() throws {
        var groups = TestGroups(partitions: 2)
        let one = try beat(&groups, "one", 0)
        let two = try beat(&groups, "two", 0)
        let kept = try #require(try beat(&groups, "one", one.epoch).assignment).map(\.partition)
        _ = try beat(&groups, "one", one.epoch, owned: kept)
        let moved = try beat(&groups, "two", two.epoch)
        _ = try beat(&groups, "two", moved.epoch)
        #expect(
            fails(with: .fencedMemberEpoch) { _ = try beat(&groups, "two", two.epoch, owned: []) })
    }

    @Test func aMemberIsRemovedWhenItsSessionExpires() throws {
        var groups = TestGroups(partitions: 1)
        let one = try beat(&groups, "one", 0) { $0.sessionTimeout = .seconds(10) }
        groups.wait(.seconds(9))
        _ = try beat(&groups, "one", one.epoch)
        groups.wait(.seconds(9))
        #expect(groups.state == .stable)
        groups.wait(.seconds(1))
        #expect(groups.state == .empty)
        #expect(fails(with: .unknownMemberID) { _ = try beat(&groups, "one", one.epoch) })
    }

    @Test func aLeavingMemberIsRemovedImmediately() throws {
        var groups = TestGroups(partitions: 1)
        _ = try beat(&groups, "one", 0)
        #expect(try beat(&groups, "one", -1).epoch == -1)
        #expect(groups.state == .empty)
    }

    @Test func aMemberWithoutAnIDGetsOneThatBeginsWithItsClient() throws {
        var groups = TestGroups(partitions: 1)
        let joined = try beat(&groups, "", 0) { $0.client = ClientIdentity(clientID: "billing") }
        #expect(joined.member.hasPrefix("billing-"))
        #expect(try beat(&groups, joined.member, joined.epoch).member == joined.member)
    }

    @Test func anUnseenPartitionIsRevokedByTheNextHeartbeat() throws {
        var groups = TestGroups(partitions: 2)
        let one = try beat(&groups, "one", 0)
        let two = try beat(&groups, "two", 0)
        let kept = try #require(try beat(&groups, "one", one.epoch).assignment).map(\.partition)
        let revoked = try beat(&groups, "one", one.epoch, owned: kept)
        // The second member is assigned a partition but loses the response; then the partition is reassigned.
        let lost = try beat(&groups, "two", two.epoch, owned: [])
        #expect(lost.assignment?.count == 1)
        _ = try beat(&groups, "two", two.epoch, owned: []) { $0.topics = ["none"] }
        #expect(groups.state == .reconciling)
        // Omitting the owned partitions means that they are unchanged.
        _ = try beat(&groups, "two", lost.epoch)
        #expect(try beat(&groups, "one", revoked.epoch).assignment?.count == 2)
    }
}
