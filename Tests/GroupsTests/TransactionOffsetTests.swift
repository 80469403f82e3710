import Coordination
import Essentials
import Groups
import Testing

@Suite struct TransactionOffsetTests {
    private func send(
        _ offset: Offset, number: Int64, as member: String = "", epoch: Int32 = -1,
        _ groups: inout TestGroups
    ) throws {
        let request = OffsetCommitRequest(
            group: groups.group, member: member, epoch: epoch,
            entries: [OffsetCommitRequest.Entry(partition: groups.partition(0), offset: offset)])
        _ = try groups.call { .commitInTransaction(request, producerID: 7, number: number, $0) }
    }

    private func end(number: Int64, commits: Bool, _ groups: inout TestGroups) throws {
        let group = groups.group
        _ = try groups.call {
            .endTransaction(group: group, producerID: 7, number: number, commits: commits, $0)
        }
    }

    @Test(
        "T13: offsets become visible only when their own transaction commits, also after a failover"
    )
    func offsetsWaitForTheirMarker() throws {
        var groups = TestGroups(partitions: 1)
        try send(5, number: 1, &groups)
        try groups.takeOver()
        #expect(groups.committed == [:])
        #expect(groups.coordinator.unstablePartitions(of: groups.group) == [groups.partition(0)])
        try end(number: 1, commits: true, &groups)
        try send(9, number: 2, &groups)
        try end(number: 1, commits: true, &groups)
        #expect(groups.committed == [0: 5])
        try end(number: 2, commits: false, &groups)
        try groups.takeOver()
        #expect(
            groups.committed == [0: 5]
                && groups.coordinator.unstablePartitions(of: groups.group).isEmpty)
    }

    @Test(
        "G5, T13: the next owner waits for the transaction of the previous one, which is fenced"
    )
    func theNextOwnerWaits() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        let epoch = try #require(try groups.assignmentUpdate("one")).epoch
        try send(5, number: 1, as: "one", epoch: epoch, &groups)
        groups.step(.streamEnded(stream, isGone: true))
        groups.join("two")
        #expect(try groups.assignmentUpdate("two")?.partitions == [])
        #expect(
            fails(with: .unknownMemberID) {
                try send(6, number: 1, as: "one", epoch: epoch, &groups)
            })
        try end(number: 1, commits: true, &groups)
        guard case .assigned(let sentAssignment)? = groups.lastEvent("two") else {
            throw CancellationError()
        }
        #expect(sentAssignment.partitions.map(\.committed?.offset) == [5])
    }
}
