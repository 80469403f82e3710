import ArgumentParser
import CommandSupport

/// `millrace bench metadata`: measures controller metadata operations in process, without a cluster.
struct BenchMetadataCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "metadata",
        abstract: "Measure controller metadata operations at scale, without a cluster.",
        discussion: """
            Builds a metadata image with many partitions and brokers in this process. Measures its memory use, writing \
            and loading a snapshot, fencing a failed broker, controller failover, and small metadata changes.
            """)

    @Option(help: "Total number of partitions.")
    var partitions = 200_000

    @Option(help: "Number of simulated brokers.")
    var brokers = 200

    @Option(help: "Number of partitions per topic.")
    var partitionsPerTopic = 100

    @Option(help: "Number of partitions led by the broker that fails.")
    var failedBrokerLeaders = 10_000

    @Option(help: "Number of ISR changes, and of topic creations, to measure.")
    var changes = 2_000

    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (100...5_000_000).contains(partitions), (3...10_000).contains(brokers),
            (1...5_000).contains(partitionsPerTopic),
            (1...partitions).contains(failedBrokerLeaders),
            (10...1_000_000).contains(changes)
        else {
            throw ValidationError(
                "--partitions must be 100 to 5000000, --brokers 3 to 10000, --partitions-per-topic 1 to "
                    + "5000, --failed-broker-leaders at most --partitions, and --changes 10 to 1000000."
            )
        }
    }

    func run() async throws {
        var report = BenchReport()
        report.add("partitions", "Partitions", partitions)
        report.add("brokers", "Brokers", brokers)
        report.add("partitionsPerTopic", "Partitions per topic", partitionsPerTopic)
        var workload = MetadataBench.Workload(
            partitions: partitions, brokers: brokers, partitionsPerTopic: partitionsPerTopic,
            failedBrokerLeaders: failedBrokerLeaders, changes: changes)
        try MetadataBench(workload: workload).measureAll(into: &report)
        // Repeat with a tenth of the partitions, to show which times are independent of the size.
        workload.partitions = max(100, partitions / 10)
        workload.failedBrokerLeaders = min(failedBrokerLeaders, workload.partitions)
        let small = try MetadataBench(workload: workload).measureSmallChanges()
        report.add(small, partitions: workload.partitions, prefix: "small")
        report.print(output.output)
    }
}

extension BenchReport {
    /// - Parameter prefix: The prefix of the JSON keys.
    mutating func add(
        _ changes: MetadataBench.SmallChanges, partitions: Int, prefix: String
    ) {
        add(
            prefix + "AlterISRMicroseconds", "ISR change (\(partitions) partitions)",
            changes.alterISR,
            places: 1, unit: " µs")
        add(
            prefix + "CreateTopicMicroseconds", "Topic creation (\(partitions) partitions)",
            changes.createTopic, places: 1, unit: " µs")
    }
}
