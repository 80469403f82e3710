import Essentials
import FoundationEssentials
import NIOCore
import Synchronization
import Testing

@testable internal import Millrace

/// Runs the examples of `Sources/Client/README.md`, and checks that the page shows the same lines.
@Suite(.timeLimit(.minutes(1))) struct GuideTests {
    private let printed = Printed()

    /// Shadows Swift's `print`, so that the examples' output can be checked.
    private func print(_ items: Any...) {
        printed.add(items.map { "\($0)" }.joined(separator: " "))
    }

    @Test func aFirstRecord() async throws {
        try await FakeCluster.with(topic: "orders") { _, like in
            let brokers = like.core.configuration.bootstrap.map(\.description).joined(
                separator: ",")
            // example: a first record
            let client = try MillraceClient(bootstrap: brokers)
            let producer = try Producer(client: client)
            let sent = try await producer.send(
                ProducerRecord(topic: "orders", key: "alice", value: "2 apples"))
            print("written to partition", sent.partition, "at offset", sent.offset)
            await producer.close()
            // end
            await client.close()
            #expect(printed.all == ["written to partition 0 at offset 0"])
        }
    }

    @Test func manyRecords() async throws {
        try await FakeCluster.with(topic: "orders") { _, client in
            let producer = try Producer(client: client)
            let orders = ["2 apples", "1 pear", "3 plums"]
            // example: many records
            var pending: [PendingRecord] = []
            for order in orders {
                pending.append(
                    try await producer.submit(ProducerRecord(topic: "orders", value: order)))
            }
            for record in pending { print(try await record.metadata.offset) }
            // end
            await producer.close()
            #expect(printed.all == ["0", "1", "2"])
        }
    }

    @Test func aGroup() async throws {
        try await Self.withOrders(3) { cluster, client in
            let loop = Task {
                // example: a member of a group
                let consumer = try Consumer(client: client, group: "billing", topics: ["orders"])
                for try await records in consumer {
                    for record in try records.all() {
                        print(record.offset, record.value.map { String(buffer: $0) } ?? "")
                    }
                }
                await consumer.close()
                // end
            }
            try await until { printed.all.count == 3 }
            loop.cancel()
            try await loop.value
            #expect(printed.all == ["0 order 0", "1 order 1", "2 order 2"])
            #expect(cluster.groups.offsets(of: "billing") == [0: 3])
        }
    }

    @Test func manyAtATime() async throws {
        try await Self.withOrders(20) { cluster, client in
            let consumer = try Consumer(client: client, group: "billing", topics: ["orders"])
            @Sendable func charge(_ record: ConsumedRecord) async throws {
                print(record.offset)
            }
            let loop = Task {
                // example: many at a time
                try await consumer.forEach(concurrency: 16, by: .key) { record in
                    try await charge(record)
                }
                // end
            }
            try await until { printed.all.count == 20 }
            await consumer.close()
            try await loop.value
            #expect(cluster.groups.offsets(of: "billing") == [0: 20])
        }
    }

    @Test func commitsByHand() async throws {
        try await Self.withOrders(3) { cluster, client in
            @Sendable func store(_ records: [ConsumedRecord]) { print(records.count) }
            // example: commits by hand
            var configuration = ConsumerConfiguration()
            configuration.autoCommitInterval = nil
            let consumer = try Consumer(
                client: client, group: "archive", topics: ["orders"], configuration: configuration)
            let records = try await consumer.poll(maxRecords: 1000, timeout: .seconds(1))
            store(records)
            try await consumer.commit()
            // end
            await consumer.close()
            // A busy machine may have read nothing within the second.
            #expect(cluster.groups.offsets(of: "archive")[0] ?? 0 == Int64(records.count))
        }
    }

    @Test func partitionsThatComeAndGo() async throws {
        try await Self.withOrders(1) { _, client in
            // example: partitions that come and go
            var configuration = ConsumerConfiguration()
            configuration.onRebalance = { consumer, change in
                switch change {
                case .assigned(let partitions): print("reading", partitions)
                case .revoked(let partitions): print("done with", partitions)
                case .lost(let partitions): print("taken away:", partitions)
                }
            }
            // end
            let consumer = try Consumer(
                client: client, group: "billing", topics: ["orders"], configuration: configuration)
            _ = try await consumer.read(1)
            await consumer.close()
            #expect(printed.all == ["reading [orders-0]", "done with [orders-0]"])
        }
    }

    @Test func withoutAGroup() async throws {
        try await Self.withOrders(3) { _, client in
            // example: without a group
            let anHourAgo = Int64(Date().timeIntervalSince1970 * 1000) - 3_600_000
            var configuration = ConsumerConfiguration()
            configuration.stopsAtEnd = true
            let reader = try Consumer(
                client: client,
                partitions: [
                    ConsumerAssignment(topic: "orders", partition: 0, start: .timestamp(anHourAgo))
                ],
                configuration: configuration)
            for try await records in reader { print(records.nextOffset - records.startOffset) }
            // end
            #expect(printed.all == ["3"])
        }
    }

    @Test func nearby() async throws {
        try await Self.withOrders(1) { cluster, client in
            cluster.state.withLock { $0.suggestions = ["west": 2] }
            let producer = try Producer(client: client)
            // example: nearby
            let sent = try await producer.send(ProducerRecord(topic: "orders", value: "3 plums"))
            var configuration = ConsumerConfiguration()
            configuration.rack = "west"
            configuration.stopsAtEnd = true
            let reader = try Consumer(
                client: client,
                partitions: [
                    ConsumerAssignment(
                        topic: "orders", partition: sent.partition, readAtLeast: sent.offset)
                ],
                configuration: configuration)
            for try await records in reader { print(records.nextOffset) }
            // end
            await producer.close()
            #expect(printed.all.last == "2")
            #expect(cluster.state.withLock { $0.readers.contains(2) })
        }
    }

    @Test func thePageMatchesTheseExamples() throws {
        let tests = URL(filePath: #filePath)
        let root = tests.deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent()
        let page = try String(
            contentsOf: root.appending(path: "Sources/Client/README.md"), encoding: .utf8)
        // The last examples need real brokers.
        let others = ["TransactionTests", "ShareGroupTests"].map {
            root.appending(path: "Tests/ClusterTests/\($0).swift")
        }
        let source = try ([tests] + others).map { try String(contentsOf: $0, encoding: .utf8) }
            .joined()
        // The first block is a manifest, which `Tests/dependent-package` builds.
        let shown = Array(Self.parts(of: page, from: "```swift", to: "```").dropFirst())
        let run = Self.parts(of: source, from: "// example:", to: "// end")
        #expect(run.count == 11)
        #expect(shown == run)
    }

    // MARK: Helpers

    private final class Printed: Sendable {
        private let lines = Mutex<[String]>([])

        var all: [String] { lines.withLock { $0 } }

        func add(_ line: String) { lines.withLock { $0.append(line) } }
    }

    private static func withOrders(
        _ count: Int, _ body: (FakeCluster, MillraceClient) async throws -> Void
    ) async throws {
        try await FakeCluster.with(topic: "orders") { cluster, client in
            let producer = try Producer(client: client)
            for number in 0..<count {
                _ = try await producer.send(
                    ProducerRecord(topic: "orders", value: "order \(number)"))
            }
            await producer.close()
            try await body(cluster, client)
        }
    }

    /// The lines between lines that begin with `start` and with `end`, without their common indentation.
    private static func parts(of text: String, from start: String, to end: String) -> [[String]] {
        var parts: [[String]] = []
        var part: [String]?
        for line in text.split(separator: "\n", omittingEmptySubsequences: false) {
            let content = line.drop { $0 == " " }
            if let lines = part, content.hasPrefix(end) {
                let indentation = lines.filter { !$0.isEmpty }.map { $0.prefix { $0 == " " }.count }
                parts.append(lines.map { String($0.dropFirst(indentation.min() ?? 0)) })
                part = nil
            } else if part != nil {
                part?.append(String(line))
            } else if content.hasPrefix(start) {
                part = []
            }
        }
        return parts
    }
}
