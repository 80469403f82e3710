import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace

/// `millrace bench consume`: measures the throughput of one or more consumers that read a whole topic.
struct BenchConsumeCommand: Benchmark {
    /// The replica selection policy.
    enum Selector: String, ExpressibleByArgument, CaseIterable {
        case leader, preferred, adaptive

        var selector: any ReplicaSelector {
            switch self {
            case .leader: .leader
            case .preferred: .preferred
            case .adaptive: .adaptive
            }
        }
    }

    static let configuration = CommandConfiguration(
        commandName: "consume",
        abstract: "Measure consumer throughput by reading a topic from the beginning.",
        discussion: """
            To compare replica selection policies, set --rack to a follower's rack and vary --read-from. 'leader' \
            always fetches from the leader. 'preferred' fetches from the preferred read replica (KIP-392), which \
            depends on the brokers' replica.selector. 'adaptive' does the same, but switches to another replica if \
            that one is slow. Use --slow-broker to simulate a slow broker.
            """)

    @Option(help: "The topic to read, for example one kept by `bench produce --keep-topic`.")
    var topic: String

    @Option(help: "Stop after this many records. By default, read to the end of the topic.")
    var records: Int?

    @Option(help: "Approximate size of each fetch, in bytes.")
    var fetchBytes = 1 << 20

    @Option(help: "Number of concurrent consumers. Each reads the whole topic.")
    var consumers = 1

    @Option(help: "The consumers' rack, matching the brokers' broker.rack.")
    var rack: String?

    @Option(
        help: "The replica to fetch from. Defaults to 'preferred' with --rack, else 'leader'.")
    var readFrom: Selector?

    @Option(
        help: """
            The node ID of a broker to slow down, by pausing its process 90% of the time. Requires --cluster-json, \
            to find the process.
            """)
    var slowBroker: Int32?

    @OptionGroup var cluster: BenchClusterOptions
    @OptionGroup var wire: BenchProtocolOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...1000).contains(consumers) else {
            throw ValidationError("--consumers must be between 1 and 1000.")
        }
        guard slowBroker == nil || cluster.clusterJSON != nil else {
            throw ValidationError("--slow-broker requires --cluster-json.")
        }
        guard wire.name != .kafka || (rack == nil && readFrom ?? .leader == .leader) else {
            throw ValidationError(
                "--protocol kafka fetches only from leaders. Remove --rack and --read-from.")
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
        let slowPID = try slowBroker.flatMap { try processes?.pid(of: "broker", id: $0) }
        let description = try await client.describeTopic(topic, isNew: false)
        let usage = BenchResourceUsage.Start(processes)
        let start = SystemClock.now
        let (reads, times) = try await Self.withSlowProcess(slowPID) {
            try await withThrowingTaskGroup(of: (BenchReadTotals, Duration).self) { group in
                for _ in 0..<consumers {
                    group.addTask {
                        let read = try await client.read(
                            description, consumerConfiguration, limit: records ?? .max)
                        return (read, SystemClock.now - start)
                    }
                }
                var reads: [BenchReadTotals] = []
                var times: [Duration] = []
                for try await (read, time) in group {
                    reads.append(read)
                    times.append(time)
                }
                return (reads, times)
            }
        }
        let time = SystemClock.now - start
        let used = usage.end()
        let bytes = reads.reduce(0) { $0 + $1.bytes }
        var report = BenchReport()
        report.add("topic", "Topic", topic)
        report.add("partitions", "Partitions", description.partitionCount)
        report.add(
            Throughput(records: reads.reduce(0) { $0 + $1.records }, bytes: bytes, time: time))
        if consumers > 1 {
            report.add("consumers", "Consumers", consumers)
            report.add(
                "consumerSeconds", "Seconds per consumer",
                times.map { (Double($0.milliseconds) / 1000) })
        }
        report.add(used, bytes: bytes)
        return report
    }

    private var consumerConfiguration: ConsumerConfiguration {
        var configuration = ConsumerConfiguration()
        configuration.fetchBytes = fetchBytes
        configuration.prefetchBytes = 2 * fetchBytes
        configuration.rack = rack
        configuration.replicaSelector = readFrom?.selector
        return configuration
    }

    /// Runs `body` while the process `pid`, if given, is paused 90% of the time.
    private static func withSlowProcess<Result: Sendable>(
        _ pid: Int32?, _ body: () async throws -> Result
    ) async throws -> Result {
        guard let pid else { return try await body() }
        let pauser = Task {
            // Always resume the process, however this task ends.
            defer { kill(pid, SIGCONT) }
            while !Task.isCancelled {
                kill(pid, SIGSTOP)
                try? await Task.sleep(for: .milliseconds(90))
                kill(pid, SIGCONT)
                try? await Task.sleep(for: .milliseconds(10))
            }
        }
        let result: Swift.Result<Result, any Error>
        do {
            result = .success(try await body())
        } catch {
            result = .failure(error)
        }
        pauser.cancel()
        await pauser.value
        return try result.get()
    }
}
