import Essentials
import NIOCore
import RPC
import Synchronization
import Testing

@testable internal import Millrace

/// Clients, producers and consumers can be dropped, closed or cancelled at any time without crashes or leaks.
@Suite(.timeLimit(.minutes(2))) struct LifetimeTests {
    @Test func aDroppedProducerReportsItsRecordsAndIsFreed() async throws {
        try await FakeCluster.with { cluster, client in
            for round in 0..<100 {
                let outcomes = Mutex<[Result<RecordMetadata, MillraceError>]>([])
                let leftBehind = WeakReferences()
                if round.isMultiple(of: 2) {
                    cluster.state.withLock { $0.produceFaults = [.silence] }
                }
                do {
                    let producer = try Producer(client: client)
                    leftBehind.add(producer)
                    try await producer.waitUntilReady(for: "t")
                    for value in ["a", "b", "c"] {
                        let record = ProducerRecord(topic: "t", value: value)
                        #expect(
                            try producer.enqueue(record) { outcome in
                                outcomes.withLock { $0.append(outcome) }
                            })
                    }
                }
                // Later metadata updates must not be delivered to freed objects.
                await client.refreshMetadata()
                try await until { outcomes.withLock { $0.count } == 3 && leftBehind.areGone }
                cluster.state.withLock { $0.produceFaults = [] }
                for case .failure(let error) in outcomes.withLock({ $0 }) {
                    #expect(error.code == "CLIENT_CLOSED")
                }
            }
        }
    }

    @Test func leavingALoopStopsFetching() async throws {
        try await FakeCluster.with { _, client in
            try await ConsumerTests.fill(client, (0..<100).map { "\($0)" })
            for _ in 0..<100 {
                let leftBehind = WeakReferences()
                do {
                    let consumer = try Consumer(
                        client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
                    leftBehind.add(consumer)
                    for try await _ in consumer { break }
                }
                await client.refreshMetadata()
                try await until { leftBehind.areGone }
            }
        }
    }

    @Test func anIteratorRetainsItsConsumerAndEverythingRetainsItsClient() async throws {
        try await FakeCluster.with { cluster, client in
            let leftBehind = WeakReferences()
            do {
                let producer = try Producer(client: Self.anotherClient(like: client, leftBehind))
                _ = try await producer.send(ProducerRecord(topic: "t", value: "a"))
                var iterator = try Consumer(
                    client: Self.anotherClient(like: client, leftBehind),
                    partitions: [ConsumerAssignment(topic: "t", partition: 0)]
                ).makeAsyncIterator()
                #expect(try await iterator.next()?.values() == ["a"])
                let admin = Admin(client: Self.anotherClient(like: client, leftBehind))
                #expect(try await admin.listTopics().isEmpty)
            }
            try await until { leftBehind.areGone }
            #expect(try cluster.values() == ["a"])
        }
    }

    @Test func closingTheClientEndsEverySendWithItsOutcome() async throws {
        try await FakeCluster.with { cluster, like in
            for round in 0..<50 {
                let client = Self.anotherClient(like: like, nil)
                let producer = try Producer(client: client, configuration: .small())
                if round.isMultiple(of: 2) {
                    cluster.state.withLock { $0.produceFaults = [.silence] }
                }
                let acknowledged = try await withThrowingTaskGroup(of: String?.self) { group in
                    for number in 0..<20 {
                        let value = "\(round)-\(number)"
                        group.addTask {
                            do throws(MillraceError) {
                                _ = try await producer.send(
                                    ProducerRecord(topic: "t", value: value))
                                return value
                            } catch {
                                #expect(error.code == "CLIENT_CLOSED")
                                return nil
                            }
                        }
                    }
                    if round.isMultiple(of: 3) { await Task.yield() }
                    await client.close()
                    return try await group.reduce(into: [String]()) { values, value in
                        if let value { values.append(value) }
                    }
                }
                cluster.state.withLock { $0.produceFaults = [] }
                #expect(try Set(cluster.values()).isSuperset(of: acknowledged))
            }
        }
    }

    @Test func aCancelledSendReturnsImmediatelyWithAnUnknownOutcome() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock { $0.produceFaults = [.silence] }
            let producer = try Producer(client: client)
            let sending = Task { try await producer.send(ProducerRecord(topic: "t", value: "a")) }
            try await until { cluster.state.withLock { $0.produces.count } == 1 }
            sending.cancel()
            let error = await #expect(throws: MillraceError.self) { try await sending.value }
            #expect(error?.code == "CANCELLED")
            #expect(error?.isOutcomeUnknown == true)
        }
    }

    @Test func aCancelledWaitForBufferSpaceOrATopicReturnsAtOnce() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock { $0.produceFaults = [.silence] }
            var configuration = ProducerConfiguration.small()
            configuration.bufferBytes = 500
            let producer = try Producer(client: client, configuration: configuration)
            try await producer.waitUntilReady(for: "t")
            let large = ProducerRecord(topic: "t", value: String(repeating: "x", count: 480))
            #expect(try producer.enqueue(large))
            for topic in ["t", "unknown"] {
                let sending = Task {
                    try await producer.send(ProducerRecord(topic: topic, value: "later"))
                }
                sending.cancel()
                let error = await #expect(throws: MillraceError.self) { try await sending.value }
                #expect(error?.code == "CANCELLED")
            }
        }
    }

    @Test func aCancelledPollLosesNoRecords() async throws {
        try await FakeCluster.with { cluster, client in
            let consumer = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
            let producer = try Producer(client: client)
            var read: [String] = []
            for number in 0..<100 {
                let reader = Task {
                    var iterator = consumer.makeAsyncIterator()
                    return try await iterator.next()?.values() ?? []
                }
                async let sent = producer.send(ProducerRecord(topic: "t", value: "\(number)"))
                reader.cancel()
                read += try await reader.value
                _ = try await sent
            }
            var iterator = consumer.makeAsyncIterator()
            while read.count < 100, let records = try await iterator.next() {
                read += try records.values()
            }
            #expect(read == (0..<100).map { "\($0)" })
        }
    }

    @Test func closingTwiceIsHarmlessAndUseAfterCloseIsAnError() async throws {
        try await FakeCluster.with { _, like in
            let client = Self.anotherClient(like: like, nil)
            let producer = try Producer(client: client)
            _ = try await producer.send(ProducerRecord(topic: "t", value: "a"))
            let consumer = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
            let other = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
            for _ in 0..<2 {
                await producer.close()
                await consumer.close()
                await client.close()
            }
            await producer.closeImmediately()
            await producer.flush()
            await #expect(throws: MillraceError.closed) {
                try await producer.send(ProducerRecord(topic: "t", value: "b"))
            }
            await #expect(throws: MillraceError.closed) {
                try await Admin(client: client).describeTopic("t")
            }
            #expect(throws: MillraceError.closed) { try Producer(client: client) }
            // Iteration ends if the consumer was closed, and throws if its client was closed.
            var iterator = consumer.makeAsyncIterator()
            while try await iterator.next() != nil {}
            await #expect(throws: MillraceError.closed) {
                for try await _ in other {}
            }
        }
    }

    @Test func concurrentOperationsTerminateInAnyOrder() async throws {
        try await FakeCluster.with { cluster, like in
            let leftBehind = WeakReferences()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<200 {
                    let client = Self.anotherClient(like: like, leftBehind)
                    let producer = try Producer(client: client, configuration: .small())
                    let consumer = try Consumer(
                        client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
                    let sending = Task {
                        for value in 0..<5 {
                            _ = try await producer.send(
                                ProducerRecord(topic: "t", value: "\(number)-\(value)"))
                        }
                    }
                    let reading = Task { for try await _ in consumer {} }
                    group.addTask {
                        try await Task.sleep(for: .microseconds(Int.random(in: 0...3000)))
                        switch number % 6 {
                        case 0: await client.close()
                        case 1: sending.cancel()
                        case 2: await producer.close()
                        case 3: await producer.closeImmediately()
                        case 4: await consumer.close()
                        default: break
                        }
                        reading.cancel()
                        _ = await sending.result
                        _ = await reading.result
                    }
                }
                try await group.waitForAll()
            }
            try await until { leftBehind.areGone }
            #expect(try !cluster.values().isEmpty)
        }
    }

    // MARK: Helpers

    /// Creates another client for the same cluster, and adds its internal objects to `references`.
    private static func anotherClient(
        like client: MillraceClient, _ references: WeakReferences?
    ) -> MillraceClient {
        let another = MillraceClient(configuration: client.core.configuration)
        references?.add(another.core)
        return another
    }
}

/// Objects that must be freed by the end of a test.
final class WeakReferences: Sendable {
    private struct Reference: Sendable {
        weak var object: (any AnyObject & Sendable)?
    }

    private let references = Mutex<[Reference]>([])

    func add(_ object: any AnyObject & Sendable) {
        references.withLock { $0.append(Reference(object: object)) }
    }

    var areGone: Bool { references.withLock { $0.allSatisfy { $0.object == nil } } }
}

/// Waits for a condition, bounded only by the suite's time limit.
func until(_ condition: () throws -> Bool) async throws {
    while try !condition() { try await Task.sleep(for: .milliseconds(1)) }
}

extension MillraceClient {
    func refreshMetadata() async {
        let _: MillraceError?? = try? await core.wait { done in
            self.core.refresh { done(.success($0)) }
        }
    }
}
