import Coordination
import Essentials
import NIOCore
import ShareGroups
import Records
import SimulationSupport
import Testing

@Suite struct ShareGroupCoordinatorTests {
    @Test func consumersShareAPartitionAndAcceptedRecordsAreNotRedelivered() throws {
        var queue = try TestShareGroup()
        queue.append(5)
        let shares = [queue.acquire("a", upTo: 2), queue.acquire("b", upTo: 2)]
        #expect(shares == [[0, 1], [2, 3]])
        try queue.acknowledge(.accept, of: 3, by: "b")
        try queue.acknowledge(.release(), of: 1, by: "a")
        try queue.takeOver()
        let rest = queue.acquire("c", upTo: 9)
        let kept = try queue.acknowledge(.accept, of: 0, by: "a")
        #expect(rest == [1, 4] && kept && queue.state?.start == 1)
    }

    @Test func onlyTheLockHolderAcknowledgesARecord() throws {
        var queue = try TestShareGroup()
        queue.append(2)
        _ = queue.acquire("a")
        var counted = [
            try queue.acknowledge(.accept, of: 0, by: "b"),
            try queue.acknowledge(.accept, of: 1, by: "a"),
        ]
        queue.wait(.seconds(29))
        try queue.acknowledge(.renew, of: 0, by: "a")
        queue.wait(.seconds(29))
        #expect(queue.state?.acquired.map(\.consumer) == ["a"])
        queue.wait(.seconds(1))
        counted.append(try queue.acknowledge(.accept, of: 0, by: "a"))
        // The one that was read ahead comes first.
        _ = queue.acquire("b")
        let call = queue.sendAcquire("b")
        #expect(
            counted == [false, false, false] && queue.deliveredRecords(call)?.map(\.count) == [2])
    }

    @Test func discardedRecordsAreDeadLetteredAndCanBeRedelivered() throws {
        var queue = try TestShareGroup { ($0.maxDeliveries, $0.deadLetterTopic) = (2, "dead") }
        queue.append(2)
        queue.takesDeadLetters = false
        _ = queue.acquire("a", upTo: 2)
        try queue.acknowledge(.reject(reason: "no such account"), of: 0, by: "a")
        queue.wait(.seconds(30))
        _ = queue.acquire("a")
        try queue.acknowledge(.release(reason: "busy"), of: 1, by: "a")
        // The next coordinator writes the remaining dead letters.
        queue.takesDeadLetters = true
        try queue.takeOver()
        #expect(
            queue.deadLetters.map(\.reason).sorted() == [
                "not done after 2 deliveries: busy", "rejected: no such account",
            ])
        #expect(queue.state?.start == 2 && queue.state?.discarded == 2)
        try queue.step { coordinator, _ in
            try coordinator.redeliver([1, 1], of: TestShareGroup.partition, in: "q")
        }
        let again = queue.acquire("a", upTo: 9)
        #expect(again == [1])
    }

    @Test func oneRecordOfAKeyIsOutAtATimeWhileOthersFlow() throws {
        var queue = try TestShareGroup { $0.isOrderedByKey = true }
        for key in ["x", "x", "y", nil, nil] { queue.append(key: key) }
        let first = queue.acquire("a", upTo: 9)
        try queue.takeOver()
        let none = queue.acquire("b", upTo: 9)
        try queue.acknowledge(.release(), of: 0, by: "a")
        let same = queue.acquire("b", upTo: 9)
        try queue.acknowledge(.accept, of: 0, by: "b")
        let next = queue.acquire("b", upTo: 9)
        #expect([first, none, same, next] == [[0, 2, 3, 4], [], [0], [1]])
    }

    @Test func delaysAndBackOffsEndOnTimeAlsoAtTheNextCoordinator() throws {
        var queue = try TestShareGroup { $0.backoff = .seconds(2) }
        queue.append(after: .milliseconds(4_500))
        for wait in [4_500, 2_000, 4_000] {
            _ = queue.acquire("a")
            try queue.takeOver()
            let call = queue.sendAcquire("a")
            queue.wait(.milliseconds(wait - 1))
            #expect(queue.deliveredRecords(call) == nil)
            queue.wait(.milliseconds(1))
            #expect(queue.deliveredRecords(call)?.count == 1)
            try queue.acknowledge(.release(), of: 0, by: "a")
        }
    }

    @Test func recordsThatTheTopicLosesAreCountedAndHoldUpNoOthers() throws {
        var queue = try TestShareGroup { $0.isOrderedByKey = true }
        queue.append(6)
        _ = queue.acquire("a")
        try queue.takeOver()
        // By retention, and by compaction.
        queue.records.removeAll { $0.offset < 3 || $0.offset == 4 }
        let rest = queue.acquire("b", upTo: 9)
        #expect(rest == [3, 5] && queue.state?.expired == 2)
    }

    @Test func aGroupIsDeletedOnlyWithoutConsumers() throws {
        var queue = try TestShareGroup()
        queue.append(1)
        _ = queue.acquire("a")
        #expect(throws: Failure.self) {
            try queue.step { coordinator, _ in try coordinator.delete("q") }
        }
        try queue.step {
            _ = try $0.acknowledge([], by: "a", isLeaving: { _ in true }, in: "q", at: $1)
        }
        try queue.step { coordinator, _ in try coordinator.delete("q") }
        try queue.takeOver()
        #expect(queue.coordinator.groups.isEmpty)
    }

    @Test(arguments: [false, true])
    func corruptRecordsNeverTrap(usesPages: Bool) throws {
        var queue = try TestShareGroup(usesPages: usesPages)
        queue.append(5)
        _ = queue.acquire("a", upTo: 2)
        var generator = SeededGenerator(seed: 1)
        var refused = 0
        let stored = queue.log.filter { $0.value?.isEmpty == false }
        for _ in 0..<1_500 {
            var record = stored[Int.random(in: stored.indices, using: &generator)]
            let index = Int.random(in: 0..<(record.value?.count ?? 1), using: &generator)
            record.value?[index] = .random(in: 0...255, using: &generator)
            var coordinator = ShareGroupCoordinator()
            for intact in stored { try coordinator.replay(intact) }
            do { try coordinator.replay(record) } catch { refused += 1 }
            coordinator.finishLoading(at: queue.time)
            _ = coordinator.finishStep(at: queue.time)
            _ = coordinator.takeRecords()
        }
        #expect(refused > 0)
    }

    /// Consumers act at random or disappear, while coordinators fail over and the metadata level is raised.
    @Test(arguments: Seeds.chosen(usually: 40))
    func everyRecordIsDoneOnceAndKeysKeepTheirOrder(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func number(_ range: Range<Int>) -> Int { Int.random(in: range, using: &random) }
        let isOrdered = seed.isMultiple(of: 2)
        let upgrade = number(0..<300)
        var queue = try TestShareGroup(usesPages: false) {
            ($0.isOrderedByKey, $0.deadLetterTopic, $0.maxDeliveries) = (isOrdered, "dead", 3)
            ($0.lockDuration, $0.backoff) = (.seconds(5), .milliseconds(300))
        }
        queue.readSize = number(1..<20)
        var held: [(worker: String, offset: Int64)] = []
        var accepted: [Int64] = []
        var due: [Int64] = []
        func done() -> [Int64] { accepted + queue.deadLetters.map(\.record.offset.rawValue) }
        func acquire(_ worker: String) -> [Int64] {
            let taken =
                queue.state?.acquired.flatMap {
                    $0.offset.rawValue..<$0.offset.rawValue + Int64($0.count)
                } ?? []
            let offsets = queue.acquire(worker, upTo: number(1..<5))
            let finished = Set(done())
            for offset in offsets {
                #expect(
                    !finished.contains(offset) && !taken.contains(offset)
                        && due[Int(offset)] <= queue.time.wallClock)
                let earlier = queue.records[..<Int(offset)].filter {
                    $0.key == queue.records[Int(offset)].key
                }
                #expect(!isOrdered || earlier.allSatisfy { finished.contains($0.offset.rawValue) })
            }
            return offsets
        }
        for turn in 0..<300 {
            queue.usesPages = turn >= upgrade
            switch number(0..<20) {
            case 0..<4:
                let delay = number(0..<4) == 0 ? number(0..<3_000) : 0
                due.append(queue.time.wallClock + Int64(delay))
                queue.append(key: "\(number(0..<5))", after: .milliseconds(delay))
            case 4..<10:
                held += acquire("w\(turn)").map { ("w\(turn)", $0) }
            case 10..<17 where !held.isEmpty:
                let (worker, offset) = held.remove(at: number(held.indices))
                let acknowledgeType = [
                    AcknowledgeType.accept, .accept, .accept, .release(), .reject(reason: ""),
                    .renew,
                ][number(0..<6)]
                if try queue.acknowledge(acknowledgeType, of: offset, by: worker),
                    acknowledgeType == .accept
                {
                    accepted.append(offset)
                }
            case 17: try queue.takeOver(compacts: number(0..<2) == 0)
            default: queue.wait(.milliseconds(number(0..<1_500)))
            }
        }
        for _ in 0..<200 where done().count < due.count {
            queue.wait(.seconds(1))
            for offset in acquire("last")
            where try queue.acknowledge(.accept, of: offset, by: "last") {
                accepted.append(offset)
            }
        }
        #expect(done().sorted() == Array(0..<Int64(due.count)))
    }
}
