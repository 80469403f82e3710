import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace

/// `millrace bench`: benchmarks with the same workloads as Kafka's performance tools.
package struct BenchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Run performance benchmarks.",
        discussion: """
            Sizes count record values only; 1 MB is 10^6 bytes and 1 GB is 10^9 bytes. Pass --cluster-json, the \
            file written by `millrace dev`, to also report the CPU time and memory of the nodes.
            """,
        subcommands: [
            BenchProduceCommand.self, BenchConsumeCommand.self, BenchLatencyCommand.self,
            BenchFailoverCommand.self, BenchMetadataCommand.self, BenchGroupsCommand.self,
            BenchRebalanceCommand.self, BenchTransactionsCommand.self, BenchQueueCommand.self,
            BenchCompareCommand.self,
        ])
}

/// The options that select or create the topic of a benchmark.
struct BenchTopicOptions: ParsableArguments {
    @Option(
        help: "An existing topic. By default, a temporary topic is created and deleted afterwards.")
    var topic: String?

    @Option(help: "Number of partitions of the temporary topic.")
    var partitions: Int32 = 6

    @Option(help: "Replication factor of the temporary topic.")
    var replicationFactor: Int32?

    @Flag(help: "Do not delete the temporary topic, for example to run `bench consume` on it.")
    var keepTopic = false

    /// Runs `body` with the given topic, or with a temporary one that is deleted afterwards.
    func withTopic<Client: BenchClient, Result>(
        _ client: Client, _ body: (Client.Topic) async throws -> Result
    ) async throws -> Result {
        if let topic { return try await body(try await client.describeTopic(topic, isNew: false)) }
        let name = "bench-\(UInt32.random(in: 0 ... .max))"
        try await client.createTopic(
            name, partitions: partitions, replicationFactor: replicationFactor)
        do {
            let result = try await body(try await client.describeTopic(name, isNew: true))
            if !keepTopic { try await client.deleteTopic(name) }
            return result
        } catch {
            if !keepTopic { try? await client.deleteTopic(name) }
            throw error
        }
    }
}

/// The option that locates the cluster's processes.
struct BenchClusterOptions: ParsableArguments {
    @Option(
        name: [.customLong("cluster-json"), .customLong("pid-file")],
        help: ArgumentHelp(
            "The cluster.json written by `millrace dev`, used to find the nodes' processes.",
            valueName: "file"))
    var clusterJSON: String?

    func cluster() throws(CommandFailure) -> BenchCluster? {
        guard let clusterJSON else { return nil }
        return try BenchCluster.read(clusterJSON)
    }
}

/// The results of a benchmark, printed as one line or one JSON field per metric.
struct BenchReport {
    private var metrics: [(name: String, label: String, value: JSONValue, text: String)] = []

    /// The metrics whose value is a single number.
    var numbers: [(name: String, label: String, value: Double)] {
        metrics.compactMap { metric in
            switch metric.value {
            case .integer(let value): (metric.name, metric.label, Double(value))
            case .number(let value): (metric.name, metric.label, value)
            case .null, .bool, .string, .array, .object, .raw: nil
            }
        }
    }

    mutating func add(_ name: String, _ label: String, _ value: Int, unit: String = "") {
        metrics.append((name, label, JSONValue(value), "\(value)\(unit)"))
    }

    mutating func add(
        _ name: String, _ label: String, _ value: Double, places: Int = 2, unit: String = ""
    ) {
        metrics.append((name, label, .number(value), rounded(value, places) + unit))
    }

    mutating func add(_ name: String, _ label: String, _ value: String) {
        metrics.append((name, label, .string(value), value))
    }

    mutating func add(_ name: String, _ label: String, _ values: [Double]) {
        let text = values.map { "\($0)" }.joined(separator: " ")
        metrics.append((name, label, .array(values.map { .number($0) }), text))
    }

    /// Adds the record count, size, duration and throughput.
    mutating func add(_ rate: Throughput) {
        add("records", "Records", rate.records)
        add("bytes", "Value bytes", rate.bytes)
        add("seconds", "Time", rate.seconds, places: 3, unit: " s")
        add("megabytesPerSecond", "Throughput", rate.megabytesPerSecond, places: 1, unit: " MB/s")
        add("recordsPerSecond", "Rate", rate.recordsPerSecond, places: 0, unit: " records/s")
    }

    /// Adds the CPU time and memory that the client and the cluster used to transfer `bytes`.
    mutating func add(_ usage: BenchResourceUsage, bytes: Int) {
        let gigabytes = Double(bytes) / 1e9
        add("clientCPUSeconds", "Client CPU", usage.clientCPUSeconds, unit: " s")
        if bytes > 0 {
            add(
                "clientCPUSecondsPerGB", "Client CPU per GB", usage.clientCPUSeconds / gigabytes,
                unit: " s/GB")
        }
        for (role, seconds) in usage.cpuSecondsByRole {
            add("\(role)CPUSeconds", "Total \(role) CPU", seconds, unit: " s")
            guard bytes > 0 else { continue }
            add(
                "\(role)CPUSecondsPerGB", "Total \(role) CPU per GB", seconds / gigabytes,
                unit: " s/GB")
        }
        for (name, megabytes) in usage.residentMemory {
            add("\(name)RSSMB", "RSS of \(name)", megabytes, places: 1, unit: " MB")
        }
    }

    mutating func add(_ latencies: DurationHistogram, prefix: String = "") {
        for (name, percentile) in [("p50", 50.0), ("p99", 99), ("p99.9", 99.9), ("max", 100)] {
            add(
                prefix + name + "Ms", "Latency \(name)",
                latencies.milliseconds(atPercentile: percentile), places: 3, unit: " ms")
        }
    }

    func print(_ format: OutputFormat) {
        let width = metrics.reduce(0) { max($0, $1.label.count) }
        printResult(
            format, json: .object(metrics.map { ($0.name, $0.value) }),
            text: metrics.map { metric in
                let padding = String(repeating: " ", count: width - metric.label.count)
                return "\(metric.label):\(padding)  \(metric.text)"
            })
    }
}
