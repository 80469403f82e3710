import ArgumentParser
import Essentials
import Millrace
import NIOCore

/// `millrace bench transactions`: what transactions cost beside plain producing.
struct BenchTransactionsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transactions", abstract: "Measure what transactions cost.",
        discussion: """
            One producer writes as fast as it can, in turns without transactions and with one every --interval-ms. \
            Then it commits transactions of one record, one after the other.
            """)

    @Option(help: "How long a transaction of many records is open.")
    var intervalMs = 100

    @Option(
        name: [.customLong("size"), .long],
        help: ArgumentHelp("Bytes of each record's value.", valueName: "size"))
    var recordSize = 1_000

    @Option(help: "How often each kind is measured, for a second each time.")
    var rounds = 5

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard intervalMs > 0, rounds > 0, (0...1_000_000).contains(recordSize) else {
            throw ValidationError(
                "--interval-ms and --rounds are at least 1, and --size takes 0 to 1000000.")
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
        // A commit waits for all that is buffered, so a larger buffer would only make transactions longer.
        configuration.bufferBytes = 8 << 20
        let plain = try Producer(client: client, configuration: configuration)
        let producer = try TransactionalProducer(
            client: client, transactionalID: "bench-\(UInt32.random(in: 0 ... .max))",
            configuration: configuration)
        try await producer.transaction { _ = try await $0.send(record) }

        var (without, with, ratios) = ([Double](), [Double](), [Double]())
        for _ in 0..<rounds {
            let bare = try await rate {
                let count = try await repeating(for: .seconds(1)) { try await plain.submit(record) }
                await plain.flush()
                return count
            }
            let wrapped = try await rate {
                try await producer.transaction { transaction in
                    try await repeating(for: .milliseconds(intervalMs)) {
                        try await transaction.submit(record)
                    }
                }
            }
            (without, with, ratios) = (
                without + [bare], with + [wrapped], ratios + [wrapped / bare]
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
        report.add("plainMBPerSecond", "Without transactions", median(without), unit: " MB/s")
        report.add("transactionalMBPerSecond", "With transactions", median(with), unit: " MB/s")
        report.add(
            "costPercent", "Cost, median of the rounds", 100 * (1 - median(ratios)), unit: " %")
        report.add(
            "transactionsPerSecond", "Transactions of one record", count / rounds, unit: " a second"
        )
        report.add(latencies, prefix: "commit")
        report.print(output.output)
    }

    /// MB a second, over a second at least.
    ///
    /// - Parameter write: returns how many records it has written.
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
