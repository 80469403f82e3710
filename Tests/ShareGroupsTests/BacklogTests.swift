import Coordination
import Essentials
import ShareGroups
import Records
import SimulationSupport
import Testing

/// Share groups with many unfinished records.
@Suite struct BacklogTests {
    enum Backlog: CaseIterable {
        case delayed, behindOneKey, delayedWithKeys
    }

    private static let day = Duration.seconds(86_400)

    /// A group that has this many unfinished records, none of them ready.
    private func queue(_ backlog: Backlog, count: Int) throws -> TestShareGroup {
        var queue = try TestShareGroup {
            ($0.isOrderedByKey, $0.lockDuration) = (backlog != .delayed, .seconds(3_600))
        }
        queue.readSize = 2_000
        for index in 0..<count {
            // Distinct due times that are not in offset order.
            let delay = Self.day + .milliseconds(index * 7_919 % 1_000_003)
            switch backlog {
            case .delayed: queue.append(after: delay)
            case .behindOneKey: queue.append(key: "hot")
            case .delayedWithKeys: queue.append(key: "\(index)", after: delay)
            }
        }
        let held = queue.acquire("holder")
        #expect(held == (backlog == .behindOneKey ? [0] : []))
        return queue
    }

    /// The mean of the bytes written for a record that is appended, acquired and accepted.
    private func bytesPerJob(_ queue: inout TestShareGroup, jobs: Int = 64) throws -> Int {
        try queue.bytesWritten { queue in
            for _ in 0..<jobs {
                queue.append(key: "job")
                let offset = try #require(queue.records.last?.offset.rawValue)
                #expect(queue.acquire("worker", upTo: 9) == [offset])
                try queue.acknowledge(.accept, of: offset, by: "worker")
            }
        } / jobs
    }

    @Test("SG2: a record writes about as many bytes with 5,000 pending retries as without")
    func bytesBesideRetries() throws {
        var empty = try TestShareGroup()
        let baseline = try bytesPerJob(&empty)
        var queue = try TestShareGroup()
        queue.append(5_000)
        while case let offsets = queue.acquire("worker", upTo: 1_000), !offsets.isEmpty {
            let acknowledgements = offsets.map {
                (
                    TestShareGroup.partition, Offset($0)..<Offset($0 + 1),
                    AcknowledgeType.release(after: Self.day + .seconds($0))
                )
            }
            try queue.step {
                _ = try $0.acknowledge(acknowledgements, by: "worker", in: "q", at: $1)
            }
        }
        #expect(queue.state?.delayedCount(wallClock: queue.time.wallClock) == 5_000)
        #expect(try bytesPerJob(&queue) < 2 * baseline)
    }

    @Test(
        "SG3: a backlog blocks no ready record, and a new coordinator does not read it again",
        arguments: Backlog.allCases)
    func readyRecordsPassTheBacklog(backlog: Backlog) throws {
        let count = Seeds.isLong ? 1_000_000 : 12_000
        var queue = try queue(backlog, count: count)
        #expect(try bytesPerJob(&queue) < 400)
        let reads = queue.readCount
        try queue.takeOver()
        #expect(try bytesPerJob(&queue, jobs: 1) < 400)
        #expect(queue.readCount == reads + 1)
        #expect(queue.state?.unfinishedCount == count && queue.blockages.isEmpty)
        #expect(queue.state?.blockedByKeyCount == (backlog == .behindOneKey ? count - 1 : 0))
    }

    @Test(arguments: Backlog.allCases)
    func aBacklogDrainsCompletelyAndLeavesNoPages(backlog: Backlog) throws {
        var queue = try queue(backlog, count: 2_500)
        try queue.takeOver()
        queue.wait(Self.day * 2)
        var done: [Int64] = []
        while case let offsets = queue.acquire("a", upTo: 300), !offsets.isEmpty {
            let acknowledgements = offsets.map {
                (TestShareGroup.partition, Offset($0)..<Offset($0 + 1), AcknowledgeType.accept)
            }
            try queue.step { _ = try $0.acknowledge(acknowledgements, by: "a", in: "q", at: $1) }
            done += offsets
        }
        #expect((backlog == .behindOneKey ? done : done.sorted()) == Array(0..<2_500))
        #expect(queue.readCount < 50)
        try queue.takeOver()
        // The settings and the header.
        #expect(queue.log.count == 2 && queue.coordinator.unfinishedCount == 0)
    }

    @Test("SG2: the keys in the state topic do not grow with the records that pass through")
    func keysAreReused() throws {
        var queue = try TestShareGroup()
        _ = try bytesPerJob(&queue, jobs: 500)
        #expect(Set(queue.log.map(\.key)).count == 3)
    }

    @Test func aTopicWithFewKeysIsNotSearchedWhileRecordsAreReady() throws {
        var queue = try TestShareGroup { $0.isOrderedByKey = true }
        for index in 0..<12_000 { queue.append(key: "\(index % 2)") }
        let first = queue.acquire("a")
        queue.maxUnfinished = 0
        queue.wait(.seconds(10))
        #expect(first == [0] && queue.state?.next == 10_000 && queue.blockages.isEmpty)
    }

    @Test func aRedeliveredRecordWaitsForTheHeldOneOfItsKey() throws {
        var queue = try TestShareGroup { $0.isOrderedByKey = true }
        for _ in 0..<3 { queue.append(key: "x") }
        _ = queue.acquire("a")
        try queue.acknowledge(.accept, of: 0, by: "a")
        var got = [queue.acquire("a")]
        try queue.step { coordinator, _ in
            try coordinator.redeliver([0], of: TestShareGroup.partition, in: "q")
        }
        got.append(queue.acquire("b", upTo: 9))
        try queue.acknowledge(.accept, of: 1, by: "a")
        got.append(queue.acquire("b", upTo: 9))
        #expect(got == [[1], [], [0]])
    }

    @Test(arguments: [false, true])
    func orderByKeyIsSwitchedWithABacklog(failsOver: Bool) throws {
        var queue = try TestShareGroup()
        for key in ["x", "x", "y", "y"] { queue.append(key: key) }
        var got = [queue.acquire("a")]
        for isOrdered in [true, false] {
            try queue.step { coordinator, _ in
                _ = try coordinator.configure("q") { $0.isOrderedByKey = isOrdered }
            }
            if failsOver { try queue.takeOver() }
            got.append(queue.acquire("b", upTo: 9))
        }
        #expect(got == [[0], [2], [1, 3]])
    }

    // MARK: Storage

    /// Offset 0 is acquired by "a", 1 awaits a retry, 2 is finished, 3 and 4 are available.
    private static let inlineHeader = StoredRecord(
        key: [0, 202] + TestShareGroup.partition.topic.bytes + [0, 0, 0, 0, 113],
        value: [
            0x08, 5,
            0x12, 11, 0x10, 1, 0x18, 1, 0x2a, 1, 97, 0x30, 0xc0, 0x84, 0x3d,
            0x12, 10, 0x08, 1, 0x10, 1, 0x18, 1, 0x20, 0xa8, 0x8c, 0x3d,
            0x12, 4, 0x08, 3, 0x10, 2,
        ])

    @Test("Below metadata level 7 the state is written as release 0.9.0 writes it")
    func inlineFormat() throws {
        var queue = try TestShareGroup(usesPages: false)
        queue.append(5)
        _ = queue.acquire("a", upTo: 3)
        try queue.acknowledge(.release(after: .seconds(1)), of: 1, by: "a")
        try queue.acknowledge(.accept, of: 2, by: "a")
        #expect(queue.log.last == Self.inlineHeader && queue.log.allSatisfy { $0.key[1] <= 202 })
    }

    @Test("The state of release 0.9.0 is read, and converted to pages")
    func conversion() throws {
        var queue = try TestShareGroup()
        queue.append(5)
        queue.store(queue.log + [Self.inlineHeader])
        try queue.takeOver()
        var got = [queue.acquire("b")]
        try queue.takeOver()
        #expect(queue.log.map { $0.key[1] } == [201, 203, 202])
        let isStillHeld = try queue.acknowledge(.accept, of: 0, by: "a")
        #expect(isStillHeld)
        got.append(queue.acquire("b", upTo: 9))
        queue.wait(.seconds(1))
        got.append(queue.acquire("b", upTo: 9))
        #expect(got == [[3], [4], [1]])
    }

    @Test func aCoordinatorWithOldMetadataKeepsToPages() throws {
        var queue = try TestShareGroup()
        queue.append(2)
        _ = queue.acquire("a", upTo: 2)
        queue.usesPages = false
        try queue.takeOver()
        try queue.acknowledge(.accept, of: 0, by: "a")
        try queue.takeOver()
        #expect(queue.state?.start == 1)
    }

    @Test(
        "SG4: a coordinator that fails after any record loses no unfinished record",
        arguments: [false, true])
    func failoverAfterAnyRecordLosesNoUnfinishedRecord(compacts: Bool) throws {
        var whole = try TestShareGroup(usesPages: false)
        whole.append(40)
        _ = whole.acquire("a", upTo: 35)
        whole.usesPages = true
        whole.append(60)
        _ = whole.acquire("a", upTo: 40)
        try whole.step {
            _ = try $0.acknowledge(
                [(TestShareGroup.partition, 0..<32, .accept)], by: "a", in: "q", at: $1)
        }
        let accepted = whole.log.count
        whole.append(40)
        _ = whole.acquire("a", upTo: 99)
        for prefix in 1...whole.log.count {
            var queue = whole
            try queue.takeOver(prefix: prefix, compacts: compacts)
            try queue.takeOver()
            queue.wait(.seconds(30))
            var got: [Int64] = []
            while case let offsets = queue.acquire("b", upTo: 200), !offsets.isEmpty {
                got += offsets
            }
            #expect(got.sorted() == Array((prefix < accepted ? 0 : 32)..<140), "\(prefix)")
        }
    }

    @Test func pagesOfADeletedGroupAreRemovedAlsoByTheNextCoordinator() throws {
        var whole = try queue(.delayed, count: 100)
        let before = whole.log.count
        try whole.step { coordinator, _ in try coordinator.delete("q") }
        #expect(whole.coordinator.unfinishedCount == 0)
        // The tombstones of the header and the settings share a batch.
        for prefix in (before + 2)...whole.log.count {
            var queue = whole
            try queue.takeOver(prefix: prefix)
            try queue.takeOver()
            #expect(queue.log.isEmpty && queue.coordinator.groups.isEmpty)
        }
    }

    @Test func aDeletedTopicLeavesNoPages() throws {
        var queue = try queue(.delayed, count: 100)
        queue.step { coordinator, _ in coordinator.removeTopics { _ in true } }
        #expect(queue.coordinator.unfinishedCount == 0)
        try queue.takeOver()
        #expect(queue.log.count == 1)
    }

    // MARK: SG5: blockages are reported

    @Test func theLimitsOfTheBacklogAreReportedUntilTheyAreRaised() throws {
        var queue = try TestShareGroup(usesPages: false)
        for _ in 0..<12_000 { queue.append(after: Self.day) }
        queue.append()
        #expect(
            queue.acquire("a").isEmpty && queue.blockages == [.metadataLevel(unfinished: 9_000)])
        (queue.usesPages, queue.maxUnfinished) = (true, 10_000)
        #expect(
            queue.acquire("a").isEmpty && queue.blockages == [.backlogLimit(unfinished: 10_000)])
        queue.maxUnfinished = 20_000
        #expect(queue.acquire("a") == [12_000] && queue.blockages.isEmpty)
    }

    @Test func deletingTheRecordsOfAFullPartitionUnblocksIt() throws {
        var queue = try TestShareGroup()
        queue.maxUnfinished = 0
        for _ in 0..<9_000 { queue.append(after: Self.day) }
        queue.append()
        #expect(queue.acquire("a").isEmpty)
        queue.records.removeFirst(9_000)
        queue.wait(.seconds(10))
        #expect(queue.acquire("a") == [9_000] && queue.state?.expired == 9_000)
    }

    @Test func theLockLimitIsReported() throws {
        var queue = try TestShareGroup()
        queue.append(SharePartition.maxAcquired + 1)
        while !queue.acquire("a", upTo: 1_000).isEmpty {}
        #expect(queue.blockages.isEmpty)
        queue.wait(.seconds(10))
        #expect(queue.blockages == [.lockLimit])
        try queue.acknowledge(.accept, of: 7, by: "a")
        #expect(queue.acquire("b").count == 1 && queue.blockages.isEmpty)
    }

    @Test func aKeyThatIsHeldForHoursIsReported() throws {
        var queue = try queue(.behindOneKey, count: 2)
        for _ in 0..<2 {
            #expect(queue.blockages.isEmpty)
            queue.wait(.seconds(3_000))
            try queue.acknowledge(.renew, of: 0, by: "holder")
        }
        #expect(queue.blockages == [.heldKey(offset: 0, worker: "holder")])
    }

    @Test func readsThatKeepFailingAreReported() throws {
        var queue = try TestShareGroup()
        queue.append(1)
        queue.servesReads = false
        let call = queue.sendAcquire("a")
        queue.fail("offline")
        #expect(queue.blockages.isEmpty)
        queue.wait(.seconds(10))
        queue.fail("offline")
        #expect(queue.blockages == [.readFailure("offline")])
        queue.servesReads = true
        queue.wait(.seconds(1))
        #expect(queue.deliveredRecords(call)?.count == 1 && queue.blockages.isEmpty)
    }

    @Test func deadLettersThatKeepFailingAreReported() throws {
        var queue = try TestShareGroup { $0.deadLetterTopic = "dead" }
        queue.append(1)
        queue.takesDeadLetters = false
        _ = queue.acquire("a")
        try queue.acknowledge(.reject(reason: ""), of: 0, by: "a")
        queue.fail("no topic")
        #expect(queue.blockages.isEmpty)
        queue.wait(.seconds(10))
        #expect(queue.blockages == [.deadLetterFailure("no topic")])
        queue.takesDeadLetters = true
        queue.wait(.seconds(1))
        #expect(queue.blockages.isEmpty && queue.deadLetters.count == 1)
    }
}
