import ArgumentParser
import CommandSupport
import Essentials
import Millrace
import NIOCore

/// `millrace bench transactions`: measures the overhead of transactions.
struct BenchTransactionsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transactions", abstract: "Measure the overhead of transactions.",
        discussion: """
            One producer writes at maximum speed, alternating between rounds without transactions and rounds that \
            commit every --interval-ms. It then commits single-record transactions in a loop to measure commit latency.
            """)

    @Option(help: "Commit interval in the throughput rounds, in milliseconds.")
    var intervalMs = 100

    @Option(
        name: [.customLong("size"), .long],
        help: ArgumentHelp("Record value size, in bytes.", valueName: "size"))
    var recordSize = 1_000

    @Option(help: "Number of one-second rounds of each kind.")
    var rounds = 5

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard intervalMs > 0, rounds > 0, (0...1_000_000).contains(recordSize) else {
            throw ValidationError(
                "--interval-ms and --rounds must be at least 1, and --size between 0 and 1000000.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            try await topic.withTopic(client) { topic in try await measure(topic.name, client) }
        }
    }

    private func measure(_ topic: String, _ client: MillraceClient) async throws {
        let record = ProducerRecord(
            topic: topic, value: ByteBuffer(repeating: 120, count: recordSize))
        var configuration = ProducerConfiguration()
        // A commit flushes the buffer, so a larger buffer would only lengthen the transactions.
        configuration.bufferBytes = 8 << 20
        let plain = try Producer(client: client, configuration: configuration)
        let producer = try TransactionalProducer(
            client: client, transactionalID: "bench-\(UInt32.random(in: 0 ... .max))",
            configuration: configuration)
        try await producer.transaction { _ = try await $0.send(record) }

        var (plainRates, transactionalRates, ratios) = ([Double](), [Double](), [Double]())
        for _ in 0..<rounds {
            let plainRate = try await rate {
                let count = try await repeating(for: .seconds(1)) { try await plain.submit(record) }
                await plain.flush()
                return count
            }
            let transactionalRate = try await rate {
                try await producer.transaction { transaction in
                    try await repeating(for: .milliseconds(intervalMs)) {
                        try await transaction.submit(record)
                    }
                }
            }
            (plainRates, transactionalRates, ratios) = (
                plainRates + [plainRate], transactionalRates + [transactionalRate],
                ratios + [transactionalRate / plainRate]
            )
        }
        await plain.close()

        var latencies = DurationHistogram.benchmark
        let count = try await repeating(for: .seconds(rounds)) {
            let written = try await producer.transaction { transaction in
                try await transaction.send(record)
                return SystemClock.now
            }
            latencies.add(SystemClock.now - written)
        }
        func median(_ values: [Double]) -> Double { values.sorted()[values.count / 2] }
        var report = BenchReport()
        report.add("plainMBPerSecond", "Without transactions", median(plainRates), unit: " MB/s")
        report.add(
            "transactionalMBPerSecond", "With transactions", median(transactionalRates),
            unit: " MB/s")
        report.add(
            "costPercent", "Median overhead", 100 * (1 - median(ratios)), unit: " %")
        report.add(
            "transactionsPerSecond", "Single-record transactions", count / rounds,
            unit: " per second"
        )
        report.add(latencies, prefix: "commit")
        report.print(output.output)
    }

    /// Returns the throughput in MB/s, measured over at least one second.
    ///
    /// - Parameter write: Writes records and returns their number.
    private func rate(_ write: () async throws -> Int) async throws -> Double {
        let start = SystemClock.now
        var count = 0
        while SystemClock.now - start < .seconds(1) { count += try await write() }
        return Double(count * recordSize) / 1_000 / (SystemClock.now - start).inMilliseconds
    }

    private func repeating(for time: Duration, _ body: () async throws -> some Any) async throws
        -> Int
    {
        let end = SystemClock.now + time
        var count = 0
        while SystemClock.now < end {
            _ = try await body()
            count += 1
        }
        return count
    }
}
