import ArgumentParser
import CommandSupport
import Essentials
import Millrace
import NIOCore
import Synchronization

/// `millrace bench queue`: measures share group throughput and the accuracy of delayed delivery.
struct BenchQueueCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "queue",
        abstract: "Measure share group throughput and the accuracy of delayed delivery.",
        discussion:
            "Consumers accept all records. Then 200 records are sent with a deliver-after header up to 2 s ahead; the"
            + " reported latencies show how late they were delivered."
    )

    @Option(help: "Number of share consumers.")
    var workers = 10

    @Option(help: "Maximum number of records that a consumer acquires at a time.")
    var batch = 100

    @Option(help: "Number of 100-byte records.")
    var records = 200_000

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...1_000).contains(workers), (1...1_000).contains(batch), records > 0 else {
            throw ValidationError(
                "--workers and --batch must be between 1 and 1000, and --records at least 1.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            try await topic.withTopic(client) { topic in try await measure(topic.name, client) }
        }
    }

    private func measure(_ topic: String, _ client: MillraceClient) async throws {
        let group = "bench-\(UInt32.random(in: 0 ... .max))"
        let admin = Admin(client: client)
        try await admin.configureShareGroup(group, ShareGroupConfiguration())
        let producer = try Producer(client: client)
        var record = ProducerRecord(topic: topic, value: ByteBuffer(repeating: 120, count: 100))
        for _ in 0..<records { try await producer.submit(record) }
        await producer.flush()

        var report = BenchReport()
        let start = SystemClock.now
        try await runConsumers(records, of: topic, in: group, client) { _ in }
        report.add(
            "recordsPerSecond", "Acquired and accepted",
            Double(records) * 1_000 / (SystemClock.now - start).inMilliseconds,
            places: 0, unit: " records/s")

        for number in 1...200 {
            let due = SystemClock.unixMilliseconds + 200 + Int64(number) * 9
            record.headers = [
                RecordHeader(name: "deliver-after", value: ByteBuffer(string: "\(due)"))
            ]
            try await producer.submit(record)
        }
        await producer.close()
        let lateness = Mutex(DurationHistogram.benchmark)
        try await runConsumers(200, of: topic, in: group, client) { record in
            guard let due = record.headers.first?.value.flatMap({ Int64(String(buffer: $0)) })
            else { return }
            lateness.withLock { $0.add(.milliseconds(SystemClock.unixMilliseconds - due)) }
        }
        report.add(lateness.withLock { $0 }, prefix: "lateness")
        report.print(output.output)
        try await admin.deleteShareGroup(group)
    }

    /// Runs the share consumers until they have accepted `count` records.
    private func runConsumers(
        _ count: Int, of topic: String, in group: String, _ client: MillraceClient,
        _ handler: @escaping @Sendable (ConsumedRecord) -> Void
    ) async throws {
        let all = (0..<workers).map { _ in
            ShareConsumer(client: client, group: group, topics: [topic])
        }
        let done = Atomic(0)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            for consumer in all {
                tasks.addTask { @Sendable [batch] in
                    while done.load(ordering: .relaxed) < count {
                        let acquired = try await consumer.acquire(
                            maxRecords: batch, timeout: .milliseconds(100))
                        guard !acquired.isEmpty else { continue }
                        for next in acquired { handler(next.record) }
                        try await consumer.acknowledge(acquired.map { ($0, .accept) })
                        done.wrappingAdd(acquired.count, ordering: .relaxed)
                    }
                }
            }
            try await tasks.waitForAll()
        }
    }
}
