import Essentials
import Groups
import Testing

@Suite struct SubscriptionTests {
    @Test func aPatternMatchesTopicsCreatedLater() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one") {
            $0.topics = []
            $0.topicPattern = "(a|log-.*)"
        }
        #expect(try groups.assignmentUpdate("one")?.partitions == [0])
        groups.changeTopics {
            $0.all.append(GroupTopic(id: TestGroups.id(8), name: "log-web", partitionCount: 2))
        }
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 0, 1])
    }

    @Test func anInvalidPatternIsRejected() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one") { $0.topicPattern = "(a" }
        #expect(fails(with: .invalidRegularExpression) { _ = try groups.assignmentUpdate("one") })
        #expect(groups.state == nil)
    }

    @Test func theSubscriptionsOfAGroupAreBounded() throws {
        var groups = TestGroups(partitions: 1)
        groups.checksInvariants = false
        let long = String(repeating: "x", count: 130_000)
        for member in 0..<129 { groups.join("\(member)") { $0.topics = [long] } }
        #expect(try groups.assignmentUpdate("128") != nil)
        groups.join("one too many") { $0.topics = [long] }
        #expect(fails(with: .invalidRequest) { _ = try groups.assignmentUpdate("one too many") })
        groups.join("0") { $0.topics = ["a"] }
        groups.join("another") { $0.topics = [long] }
        #expect(try groups.assignmentUpdate("another") != nil)
    }

    @Test func aSubscriptionChangesWhileTheMemberStays() throws {
        var groups = TestGroups(partitions: 1, 2)
        groups.join("one")
        let sentAssignment = try #require(try groups.assignmentUpdate("one"))
        var request = groups.heartbeat("one", sentAssignment.epoch)
        request.topics = ["b"]
        _ = try groups.call { .heartbeat(request, $0) }
        #expect(try groups.assignmentUpdate("one")?.partitions == [])
        try groups.confirm("one", sentAssignment.epoch, owned: [])
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1])
    }

    @Test func aDeletedTopicIsTakenFromItsReaders() throws {
        var groups = TestGroups(partitions: 1, 1)
        groups.join("one") { $0.topics = ["a", "b"] }
        #expect(try groups.assignmentUpdate("one")?.partitions.count == 2)
        groups.changeTopics { $0.delete("b") }
        #expect(try groups.assignmentUpdate("one")?.partitions.count == 1)
    }

    @Test func theAssignorThatMostMembersWantIsUsed() throws {
        var groups = TestGroups(partitions: 4)
        groups.join("one") { $0.assignor = "round-robin" }
        groups.join("two") { $0.assignor = "range" }
        groups.join("three") { $0.assignor = "range" }
        #expect(groups.coordinator.describe(groups.group)?.assignor == "range")
    }

    @Test func anUnknownAssignorIsRefused() throws {
        var groups = TestGroups(partitions: 1)
        groups.join("one") { $0.assignor = "mine" }
        #expect(fails(with: .unsupportedAssignor) { _ = try groups.assignmentUpdate("one") })
    }

    // MARK: Client-side assignors

    private func task(_ groups: TestGroups, _ member: String) throws -> AssignmentTask {
        guard case .assign(let task)? = groups.lastEvent(member) else {
            throw Failure(.unknownServerError, "the member was not asked to assign")
        }
        return task
    }

    private func joinWithOwnAssignor(_ groups: inout TestGroups, _ member: String) {
        groups.join(member) {
            $0.assignor = "mine"
            $0.clientAssignors = ["mine"]
        }
    }

    @Test func aClientSideAssignorAssignsThePartitions() throws {
        var groups = TestGroups(partitions: 3)
        joinWithOwnAssignor(&groups, "one")
        let task = try task(groups, "one")
        #expect(task.partitions.count == 3)
        #expect(task.members.map(\.id) == ["one"])
        let proposal = ProposedAssignment(
            group: groups.group, member: "one", memberEpoch: task.memberEpoch,
            groupEpoch: task.groupEpoch, assignments: ["one": task.partitions])
        #expect(try groups.call { .propose(proposal, $0) } == .done)
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1, 2])
        #expect(
            fails(with: .rebalanceInProgress) { _ = try groups.call { .propose(proposal, $0) } })
    }

    @Test func anAssignmentThatForgetsAPartitionIsRefused() throws {
        var groups = TestGroups(partitions: 3)
        joinWithOwnAssignor(&groups, "one")
        let task = try task(groups, "one")
        for share in [Array(task.partitions.dropLast()), task.partitions + [task.partitions[0]]] {
            let proposal = ProposedAssignment(
                group: groups.group, member: "one", memberEpoch: task.memberEpoch,
                groupEpoch: task.groupEpoch, assignments: ["one": share])
            #expect(fails(with: .invalidRequest) { _ = try groups.call { .propose(proposal, $0) } })
        }
    }

    @Test func theCoordinatorAssignsWhenTheMemberDoesNot() throws {
        var groups = TestGroups(partitions: 3)
        joinWithOwnAssignor(&groups, "one")
        #expect(try groups.assignmentUpdate("one")?.partitions == [])
        groups.wait(groups.settings.rebalanceTimeout)
        #expect(try groups.assignmentUpdate("one")?.partitions == [0, 1, 2])
    }
}
