import Coordination
import Essentials
import ShareGroups
import Testing

/// X5.
@Suite("Share groups stay within their limit")
struct ShareGroupLimitTests {
    private let quota = StateQuota(
        "share groups", setting: "share.state.max.bytes",
        limit: .init(bytes: 200_000, percentPerPrincipal: 50), reservesHeadroom: true)

    @Test func newGroupsAreRefusedAlsoByTheNextCoordinatorUntilOneIsDeleted() throws {
        let mallory = Principal(name: "mallory")
        var queue = try TestShareGroup(quota: quota)
        func create(_ group: String, by caller: Principal) -> Bool {
            queue.step { coordinator, _ in
                (try? coordinator.configure(group, by: caller) { _ in }) != nil
            }
        }
        let count = (0..<100).count { create("g\($0)", by: mallory) }
        #expect((10..<50).contains(count))
        try queue.takeOver()
        #expect(!create("more", by: mallory))
        #expect(create("g0", by: mallory) && create("alice's", by: Principal(name: "alice")))
        try queue.step { coordinator, _ in try coordinator.delete("g0") }
        #expect(create("more", by: mallory))
    }

    @Test func thePartitionsOfARequestCount() {
        var coordinator = ShareGroupCoordinator(quota: quota)
        let time = CoordinatorTime(now: .zero, wallClock: 0)
        let partitions = (0..<1_000).map {
            TopicPartition(topic: TestShareGroup.partition.topic, partition: $0)
        }
        coordinator.acquire(
            AcquireRequest(consumer: "w", partitions: partitions), in: "q", PendingRequestID(1),
            at: time)
        let response = coordinator.finishStep(at: time).responses.first
        #expect(throws: Failure.self) { try response?.result.get() }
        #expect(coordinator.groups.isEmpty && quota.usedBytes == 0)
    }

    @Test func aPrincipalAtItsLimitDoesNotShrinkTheReadsOfOthers() {
        quota.add(100_000, to: Principal(name: "mallory"))
        var coordinator = ShareGroupCoordinator(quota: quota)
        let time = CoordinatorTime(now: .zero, wallClock: 0)
        var request = AcquireRequest(consumer: "w", partitions: [TestShareGroup.partition])
        request.maxWait = .seconds(1)
        coordinator.acquire(
            request, in: "q", by: Principal(name: "alice"), PendingRequestID(1), at: time)
        #expect(coordinator.finishStep(at: time).reads.map(\.maxBytes) == [256 << 10])
    }

    @Test func aGroupAtItsLimitStartsNewPartitionsAtZero() throws {
        var queue = try TestShareGroup(quota: quota)
        _ = queue.acquire("w")
        quota.update(.init(bytes: quota.usedBytes))
        let new = (1..<1_000).map {
            TopicPartition(topic: TestShareGroup.partition.topic, partition: $0)
        }
        queue.step { coordinator, _ in coordinator.initializePartitions([new[0]]) }
        #expect(queue.coordinator.groups["q"]?.partitions[new[0]] != nil)
        queue.step { coordinator, _ in coordinator.initializePartitions(Array(new.dropFirst())) }
        #expect(quota.usedBytes <= 2 * quota.limit.bytes)
    }

    @Test func aGroupOverTheLimitHoldsFewRecordsAndStillDeliversAll() throws {
        var queue = try TestShareGroup(quota: quota)
        queue.readSize = 10
        var held = queue.acquire("w")
        quota.update(.init(bytes: 4_096))
        queue.append(500)
        for _ in 0..<50 { held += queue.acquire("w", upTo: 1_000) }
        #expect((100..<500).contains(held.count))
        var done: Set<Int64> = []
        while !held.isEmpty {
            for offset in held where try queue.acknowledge(.accept, of: offset, by: "w") {
                done.insert(offset)
            }
            held = queue.acquire("w", upTo: 1_000)
        }
        #expect(done.count == 500)
    }
}
