import Coordination
import Essentials
import ShareGroups
import Testing

@Suite struct StartOffsetTests {
    private func reset(_ group: inout TestShareGroup, to offset: Offset) throws {
        try group.step { coordinator, _ in
            try coordinator.alterOffsets([TestShareGroup.partition: offset], of: "q")
        }
    }

    @Test(arguments: [false, true]) func anEmptyGroupRestartsAtAnyOffset(usesPages: Bool) throws {
        var group = try TestShareGroup(usesPages: usesPages)
        group.append(5)
        try reset(&group, to: 3)
        #expect(group.acquire("one") == [3])
        #expect(throws: Failure.self) { try reset(&group, to: 0) }
        try group.acknowledge(.accept, of: 3, by: "one")
        try reset(&group, to: 2)
        #expect(group.acquire("one", upTo: 9) == [2, 3, 4])
    }

    /// SG4.
    @Test func anInterruptedResetSkipsNoRecord() throws {
        var group = try TestShareGroup()
        group.append(100)
        #expect(group.acquire("one") == [0])
        try group.acknowledge(.accept, of: 0, by: "one")
        let start = group.log.count
        try reset(&group, to: 50)
        for count in start...group.log.count {
            var next = group
            try next.takeOver(prefix: count)
            let first: Int64 = count < group.log.count ? 1 : 50
            #expect(next.acquire("two", upTo: 100) == Array(first..<100))
        }
    }

    @Test func deletedOffsetsStayDeleted() throws {
        var group = try TestShareGroup()
        try reset(&group, to: 0)
        try group.step { coordinator, _ in
            try coordinator.deleteOffsets(in: [TestShareGroup.partition.topic], of: "q")
        }
        try group.takeOver()
        #expect(group.state == nil)
    }
}
