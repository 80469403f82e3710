import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace topic hot`: shows the topics, partitions and keys with the most traffic.
struct TopicHotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hot", abstract: "Show the busiest topics, partitions and keys.",
        discussion: """
            Topics and partitions are ranked by their produce and fetch throughput over about the last minute. Keys \
            are sampled from the latest records of the busiest partitions. If one key accounts for much of a \
            partition's traffic, reassigning the partition only moves that load to another broker.

              millrace topic hot
              millrace topic hot orders --records 20000
            """)

    @Argument(help: "The topics to include. Defaults to all.")
    var topics: [String] = []

    @Option(help: "Maximum number of rows in each table.")
    var limit = 10

    @Option(help: "Number of records to sample for keys. Use 0 to skip sampling.")
    var records = 6_000

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    /// The number of busiest partitions whose keys are sampled.
    private static let sampledPartitions = 3

    func validate() throws {
        guard limit >= 1, limit <= 10_000 else {
            throw ValidationError("--limit must be between 1 and 10000.")
        }
        guard records >= 0, records <= 1_000_000 else {
            throw ValidationError("--records must be between 0 and 1000000.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            let load = try await Admin(client: client).describeLoad(partitions: 10_000, of: topics)
            let busy = load.partitions.filter { $0.traffic > 0 }
            let keys =
                records > 0
                ? try await HotKeys(
                    of: busy.prefix(Self.sampledPartitions), records: records, client: client) : nil
            show(HotTopics(load, busy), keys)
        }
    }

    private func show(_ hot: HotTopics, _ keys: HotKeys?) {
        var lines: [String] = []
        if !hot.hasLoadReports {
            lines = [
                "The active controller has not received load reports from the brokers yet; try again shortly."
            ]
        } else if hot.partitions.isEmpty {
            lines = ["No client traffic in the last few minutes."]
        } else {
            lines += hot.topicTable(limit) + [""] + hot.partitionTable(limit)
            if let keys { lines += [""] + keys.lines(limit) }
        }
        printResult(
            output.output,
            json: .object([
                ("topics", .array(hot.topics.prefix(limit).map { hot.json($0) })),
                ("partitions", .array(hot.partitions.prefix(limit).map { hot.json($0) })),
                ("recordsRead", JSONValue(keys?.recordCount)),
                ("keys", .array(keys?.json(limit) ?? [])),
            ]), text: lines)
    }
}

/// The topics and partitions that have traffic, busiest first.
struct HotTopics {
    struct Topic {
        var name: String
        var bytesIn: Int64 = 0
        var bytesOut: Int64 = 0
        var requests: Int64 = 0
    }

    let partitions: [PartitionLoadDescription]
    let topics: [Topic]
    /// Whether any broker has reported its load to the active controller.
    let hasLoadReports: Bool
    /// The cluster's total produce and fetch throughput, in bytes per second.
    private let traffic: Double

    init(_ load: ClusterLoadDescription, _ partitions: [PartitionLoadDescription]) {
        self.partitions = partitions
        hasLoadReports = load.brokers.contains { $0.metrics != nil }
        var topics: [String: Topic] = [:]
        for partition in partitions {
            topics[partition.topic, default: Topic(name: partition.topic)].add(partition)
        }
        self.topics = topics.values.sorted { left, right in
            (right.traffic, left.name) < (left.traffic, right.name)
        }
        traffic = load.brokers.compactMap(\.metrics).reduce(0) {
            $0 + Double($1.bytesIn) + Double($1.bytesOut)
        }
    }

    private func share(_ part: Double) -> Double { traffic > 0 ? min(1, part / traffic) : 0 }

    func topicTable(_ limit: Int) -> [String] {
        var table = Table("TOPIC", "IN/S", "OUT/S", "REQUESTS/S", "SHARE")
        for topic in topics.prefix(limit) {
            table.add(
                topic.name, byteText(topic.bytesIn), byteText(topic.bytesOut), "\(topic.requests)",
                percentText(share(topic.traffic)))
        }
        return table.lines
    }

    func partitionTable(_ limit: Int) -> [String] {
        var table = Table(
            "PARTITION", "LEADER", "IN/S", "OUT/S", "REQUESTS/S", "SHARE", "BYTES")
        for partition in partitions.prefix(limit) {
            table.add(
                "\(partition.topic)-\(partition.partition)",
                partition.leader.map { "\($0)" } ?? "none", byteText(partition.bytesIn),
                byteText(partition.bytesOut), "\(partition.requests)",
                percentText(share(partition.traffic)), byteText(partition.bytes))
        }
        return table.lines
    }

    func json(_ topic: Topic) -> JSONValue {
        .object([
            ("topic", .string(topic.name)), ("bytesIn", JSONValue(topic.bytesIn)),
            ("bytesOut", JSONValue(topic.bytesOut)), ("requests", JSONValue(topic.requests)),
            ("share", .number(share(topic.traffic))),
        ])
    }

    func json(_ partition: PartitionLoadDescription) -> JSONValue {
        .object([
            ("topic", .string(partition.topic)), ("partition", JSONValue(partition.partition)),
            ("leader", JSONValue(partition.leader)), ("bytesIn", JSONValue(partition.bytesIn)),
            ("bytesOut", JSONValue(partition.bytesOut)),
            ("requests", JSONValue(partition.requests)), ("bytes", JSONValue(partition.bytes)),
            ("share", .number(share(partition.traffic))),
        ])
    }
}

extension HotTopics.Topic {
    fileprivate var traffic: Double { Double(bytesIn) + Double(bytesOut) }

    fileprivate mutating func add(_ partition: PartitionLoadDescription) {
        bytesIn += partition.bytesIn
        bytesOut += partition.bytesOut
        requests += partition.requests
    }
}

extension PartitionLoadDescription {
    /// The produce and fetch throughput, in bytes per second.
    fileprivate var traffic: Double { Double(bytesIn) + Double(bytesOut) }
}
