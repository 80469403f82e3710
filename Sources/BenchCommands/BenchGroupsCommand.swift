import ArgumentParser
import CommandSupport
import Essentials
import Millrace
import Synchronization

/// `millrace bench groups`: measures the coordinator load of many groups, and their offset commit rate.
struct BenchGroupsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "groups",
        abstract: "Measure the overhead of many consumer groups, and offset commit throughput.",
        discussion: """
            Each group has one member, which does not fetch unless --waiting is set. In the first phase, the groups \
            stay idle. In the second phase, --committers groups each commit offsets in a loop as fast as possible. \
            Each phase lasts --seconds.
            """)

    @Option(help: "Number of consumer groups.")
    var groups = 10_000

    @Option(help: "Number of connections shared by the members.")
    var connections = 20

    @Option(help: "Number of groups that commit concurrently.")
    var committers = 100

    @Option(help: "Duration of each phase, in seconds.")
    var seconds = 10

    @Flag(help: "Keep a fetch pending for each member, as idle consumers do.")
    var waiting = false

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var cluster: BenchClusterOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...100_000).contains(groups), (1...1_000).contains(connections),
            (1...groups).contains(committers), seconds > 0
        else {
            throw ValidationError(
                "--groups must be between 1 and 100000, --connections between 1 and 1000, --committers at most"
                    + " --groups, and --seconds at least 1.")
        }
    }

    func run() async throws {
        let processes = try cluster.cluster()
        try await client.withClient { client in
            try await topic.withTopic(client) { topic in
                var report = BenchReport()
                try await measure(topic, processes, into: &report)
                report.print(output.output)
            }
        }
    }

    private func measure(
        _ topic: TopicDescription, _ processes: BenchCluster?, into report: inout BenchReport
    ) async throws {
        let joined = Atomic(0)
        var configuration = ConsumerConfiguration()
        configuration.autoCommitInterval = nil
        configuration.onRebalance = { [waiting] consumer, change in
            guard case .assigned(let partitions) = change else { return }
            if !waiting { consumer.pause(partitions) }
            joined.wrappingAdd(1, ordering: .relaxed)
        }
        let clients = try (0..<connections).map { _ in try client.makeClient() }
        let prefix = "bench-\(UInt32.random(in: 0 ... .max))"
        let start = SystemClock.now
        var members: [Consumer] = []
        for number in 0..<groups {
            members.append(
                try Consumer(
                    client: clients[number % connections], group: "\(prefix)-\(number)",
                    topics: [topic.name], configuration: configuration))
            // Limit the number of concurrent joins.
            while number - joined.load(ordering: .relaxed) > 2_000 {
                try await Task.sleep(for: .milliseconds(5))
            }
        }
        while joined.load(ordering: .relaxed) < groups {
            guard SystemClock.now - start < .seconds(300) else {
                throw CommandFailure(
                    "only \(joined.load(ordering: .relaxed)) of \(groups) groups were assigned partitions"
                )
            }
            try await Task.sleep(for: .milliseconds(5))
        }
        report.add("groups", "Groups", groups)
        report.add(
            "joinSeconds", "Time to join", (SystemClock.now - start).inMilliseconds / 1000,
            unit: " s")

        let idle = BenchResourceUsage.Start(processes)
        try await Task.sleep(for: .seconds(seconds))
        let idleUsage = idle.end()
        for (role, used) in idleUsage.cpuSecondsByRole {
            report.add(
                "idle\(role)CPUPercent", "Total \(role) CPU when idle",
                100 * used / Double(seconds), unit: " % of a core")
        }
        let busy = BenchResourceUsage.Start(processes)
        let latencies = try await commit(members.prefix(committers), topic.name)
        report.add(
            "commitsPerSecond", "Commits", Double(latencies.count) / Double(seconds), places: 0,
            unit: " commits/s")
        report.add(latencies, prefix: "commit")
        report.add(busy.end(), bytes: 0)

        await withTaskGroup(of: Void.self) { group in
            for member in members { group.addTask { await member.close() } }
        }
        for client in clients { await client.close() }
    }

    private func commit(
        _ members: ArraySlice<Consumer>, _ topic: String
    ) async throws -> DurationHistogram {
        let latencies = SharedLatencies()
        let end = SystemClock.now + .seconds(seconds)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for member in members {
                group.addTask {
                    while SystemClock.now < end {
                        let begin = SystemClock.now
                        try await member.commit([
                            GroupOffset(topic: topic, partition: 0, offset: 0)
                        ])
                        latencies.histogram.withLock { $0.add(SystemClock.now - begin) }
                    }
                }
            }
            try await group.waitForAll()
        }
        return latencies.histogram.withLock { $0 }
    }
}

private final class SharedLatencies: Sendable {
    let histogram = Mutex(DurationHistogram.benchmark)
}
