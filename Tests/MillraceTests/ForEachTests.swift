import Essentials
import NIOCore
import Synchronization
import Testing

@testable internal import Millrace

@Suite(.timeLimit(.minutes(1))) struct ForEachTests {
    /// Values by key, in the order in which they were handled.
    private final class Handled: Sendable {
        private let values = Mutex<[String: [String]]>([:])
        private let running = Mutex<Int>(0)

        func add(_ record: ConsumedRecord) {
            let key = record.key.map { String(buffer: $0) } ?? ""
            let value = record.value.map { String(buffer: $0) } ?? ""
            values.withLock { $0[key, default: []].append(value) }
        }

        var all: [String: [String]] { values.withLock { $0 } }
        var count: Int { values.withLock { $0.values.reduce(0) { $0 + $1.count } } }
    }

    @Test func keysAreHandledAtTheSameTimeAndEachInOrder() async throws {
        try await FakeCluster.with { cluster, client in
            let keys = ["a", "b", "c", "d"]
            try await Self.fill(client, keys: keys, count: 50)
            let handled = Handled()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            let running = Mutex<Set<String>>([])
            let loop = Task {
                try await consumer.forEach(concurrency: 4, by: .key) { record in
                    let key = record.key.map { String(buffer: $0) } ?? ""
                    if handled.all[key] == nil {
                        // Block each handler until all keys are being handled.
                        running.withLock { _ = $0.insert(key) }
                        try await until { running.withLock { $0.count } == keys.count }
                    }
                    handled.add(record)
                }
            }
            try await until { handled.count == 200 }
            await consumer.close()
            try await loop.value
            for key in keys { #expect(handled.all[key] == (0..<50).map { "\($0)" }) }
            #expect(cluster.groups.offsets(of: "g") == [0: 200])
        }
    }

    @Test func onlyFinishedRecordsAreCommittedAndFailedOnesAreRedelivered() async throws {
        try await FakeCluster.with { cluster, client in
            try await Self.fill(client, keys: ["a", "b"], count: 20)
            let handled = Handled()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            let error = await #expect(throws: TestFailure.self) {
                try await consumer.forEach(concurrency: 2, by: .key) { record in
                    if record.offset == 7 { throw TestFailure() }
                    handled.add(record)
                }
            }
            #expect(error != nil)
            #expect(cluster.groups.offsets(of: "g")[0] ?? 0 <= 7)

            let again = Handled()
            let loop = Task {
                try await consumer.forEach(concurrency: 2, by: .key) { again.add($0) }
            }
            // Key "a" may have reached its end before the failure. Its records after the failed one are
            // handled again, and are committed only then.
            try await until { ["a", "b"].allSatisfy { again.all[$0]?.last == "19" } }
            await consumer.close()
            try await loop.value
            for key in ["a", "b"] {
                let values: [String] = (handled.all[key] ?? []) + (again.all[key] ?? [])
                #expect(Set(values).count == 20)
            }
            #expect(cluster.groups.offsets(of: "g") == [0: 40])
        }
    }

    @Test func handlersThatFinishAfterRevocationStillCount() async throws {
        try await FakeCluster.with { _, client in
            try await Self.fill(client, keys: ["a", "b"], count: 2)
            var configuration = ConsumerConfiguration()
            configuration.stopsAtEnd = true
            let reader = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)],
                configuration: configuration)
            var schedule = HandlerSchedule(order: .key)
            for try await records in reader { _ = try schedule.add(records, of: 1) }
            guard let first = schedule.next(), let second = schedule.next() else {
                Issue.record("there are two keys")
                return
            }
            let begun = schedule.finish(second, count: 1)
            #expect(begun.position == nil)
            schedule.drop(1)
            let done = schedule.finish(first, count: 1)
            #expect(done.position?.offset == 2)
            let next = schedule.next()
            #expect(next == nil)
            #expect(schedule.unprocessedBatches.isEmpty)
        }
    }

    @Test func forEachStopsOnCancellationAndWorksWithoutAGroup() async throws {
        try await FakeCluster.with(partitions: 2) { _, client in
            let values = (0..<100).map { "\($0)" }
            try await ConsumerTests.fill(client, values)
            var configuration = ConsumerConfiguration()
            configuration.stopsAtEnd = true
            let partitions = (0..<2).map { ConsumerAssignment(topic: "t", partition: $0) }
            let handled = Handled()
            try await Consumer(
                client: client, partitions: partitions, configuration: configuration
            ).forEach(concurrency: 3) { handled.add($0) }
            #expect(handled.all[""]?.sorted() == values.sorted())

            let endless = try Consumer(client: client, partitions: partitions)
            let loop = Task { try await endless.forEach { handled.add($0) } }
            try await until { handled.count == 200 }
            loop.cancel()
            try await loop.value
        }
    }

    // MARK: Helpers

    private struct TestFailure: Error {}

    private static func fill(_ client: MillraceClient, keys: [String], count: Int) async throws {
        let producer = try Producer(client: client)
        for number in 0..<count {
            for key in keys {
                _ = try await producer.send(
                    ProducerRecord(topic: "t", partition: 0, key: key, value: "\(number)"))
            }
        }
        await producer.close()
    }
}
