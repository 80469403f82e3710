import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace

/// `millrace bench produce`: measures maximum producer throughput.
struct BenchProduceCommand: Benchmark {
    static let configuration = CommandConfiguration(
        commandName: "produce", abstract: "Measure maximum producer throughput.")

    @Option(help: "Number of records to send.")
    var records = 1_000_000

    @Option(
        help:
            "Number of warm-up records, not included in the results. Defaults to 10% of --records."
    )
    var warmupRecords: Int?

    @Option(help: "Record value size, in bytes.")
    var size = 1000

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var batches: BatchOptions
    @OptionGroup var cluster: BenchClusterOptions
    @OptionGroup var wire: BenchProtocolOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard records > 0, warmupRecords ?? 0 >= 0, size >= 0, size <= 1 << 20 else {
            throw ValidationError(
                "--records must be positive, --warmup-records at least 0, and --size between 0 and 1048576."
            )
        }
    }

    func run() async throws { try await measure().print(output.output) }

    func measure() async throws -> BenchReport {
        let processes = try cluster.cluster()
        return try await wire.withClient(client) { try await measure($0, processes) }
    }

    private func measure(
        _ client: some BenchClient, _ processes: BenchCluster?
    ) async throws -> BenchReport {
        try await topic.withTopic(client) { try await measure(client, $0, processes) }
    }

    private func measure<Client: BenchClient>(
        _ client: Client, _ topic: Client.Topic, _ processes: BenchCluster?
    ) async throws -> BenchReport {
        let count = DeliveryCounter()
        var configuration = batches.configuration
        configuration.onDelivery = { count.add($0) }
        let producer = try await client.makeProducer(for: topic, configuration)
        var payload = BenchPayload(size: size)
        let total = records
        func send(_ count: Int) async throws {
            for _ in 0..<count {
                while try !payload.next({
                    try producer.enqueue($0, partition: nil, completion: nil)
                }) {
                    try await producer.waitUntilReady()
                }
            }
            try await producer.flush()
        }
        try await send(warmupRecords ?? total / 10)

        let usage = BenchResourceUsage.Start(processes)
        let start = SystemClock.now
        try await send(total)
        let time = SystemClock.now - start
        let used = usage.end()
        try await producer.close()
        if let error = count.firstError {
            throw CommandFailure(
                "\(count.failed) records failed: \(error.message) (\(error.code))")
        }
        var report = BenchReport()
        report.add("topic", "Topic", topic.name)
        report.add("partitions", "Partitions", topic.partitionCount)
        report.add("replicationFactor", "Replicas", topic.replicaCount)
        report.add("acks", "Acks", batches.acks.acks.rawValue)
        report.add("size", "Value size", size, unit: " bytes")
        report.add(Throughput(records: total, bytes: total * size, time: time))
        report.add(used, bytes: total * size)
        return report
    }
}
