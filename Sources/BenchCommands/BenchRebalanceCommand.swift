import ArgumentParser
import CommandSupport
import Essentials
import Millrace
import Synchronization

/// `millrace bench rebalance`: measures a consumer group rebalance after a member joins or fails.
struct BenchRebalanceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rebalance",
        abstract: "Measure the duration of a consumer group rebalance.",
        discussion: """
            Starts a consumer group and waits until it is stable. Then one more member joins or, with --kill, one \
            member's connection is closed as if it had crashed. Reports the time until every partition is assigned \
            again, and how many partitions moved. Partitions that do not move are consumed without interruption.
            """)

    @Option(help: "Number of members before the rebalance.")
    var members = 100

    @Flag(help: "Simulate a member crash instead of a join.")
    var kill = false

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    /// The group counts as stable after this long without an assignment change.
    private static let stabilityPeriod = Duration.seconds(3)
    private static let timeout = Duration.seconds(120)

    func validate() throws {
        guard (1...10_000).contains(members) else {
            throw ValidationError("--members must be between 1 and 10000.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            try await topic.withTopic(client) { topic in
                try await measure(topic).print(output.output)
            }
        }
    }

    private func measure(_ topic: TopicDescription) async throws -> BenchReport {
        let count = topic.partitions.count
        let group = "bench-\(UInt32.random(in: 0 ... .max))"
        let tracker = AssignmentTracker()
        var clients: [MillraceClient] = []
        func join() throws {
            // Each member has its own connection, like a separate process.
            let client = try client.makeClient()
            clients.append(client)
            try tracker.join(client, group, topic.name, as: clients.count)
        }
        for _ in 0..<members { try join() }
        try await tracker.wait(Self.timeout) { state, now in
            state.owners.count == count && now - state.lastChange > Self.stabilityPeriod
        }

        let failedMember = members
        let lost = tracker.state.withLock { state in
            state.movedPartitions = []
            return state.owners.values.count { $0 == failedMember }
        }
        let start = SystemClock.now
        if kill { await clients.removeLast().close() } else { try join() }
        try await tracker.wait(Self.timeout) { state, now in
            state.owners.count == count && !state.movedPartitions.isEmpty
                && now - state.lastChange > Self.stabilityPeriod
        }
        let (end, moved) = tracker.state.withLock { ($0.lastChange, $0.movedPartitions.count) }
        await tracker.close()
        for client in clients { await client.close() }

        var report = BenchReport()
        report.add("members", "Members", members)
        report.add("partitions", "Partitions", count)
        report.add(
            "rebalanceMs", "Rebalance time", (end - start).inMilliseconds,
            places: 1, unit: " ms")
        report.add("moved", "Partitions moved", moved)
        report.add("minMoved", "Minimum possible", kill ? lost : count / (members + 1))
        return report
    }
}

/// Tracks the owner of each partition, as reported by the members' callbacks.
private final class AssignmentTracker: Sendable {
    struct State {
        var owners: [Int32: Int] = [:]
        /// The partitions that were assigned to a new owner.
        var movedPartitions: Set<Int32> = []
        var lastChange = SystemClock.now
        var consumers: [Consumer] = []
    }

    let state = Mutex(State())

    func join(_ client: MillraceClient, _ group: String, _ topic: String, as member: Int) throws {
        var configuration = ConsumerConfiguration()
        configuration.autoOffsetReset = .latest
        configuration.onRebalance = { [weak self] _, change in self?.apply(change, member) }
        let consumer = try Consumer(
            client: client, group: group, topics: [topic], configuration: configuration)
        state.withLock { $0.consumers.append(consumer) }
    }

    private func apply(_ change: RebalanceEvent, _ member: Int) {
        state.withLock { state in
            state.lastChange = SystemClock.now
            switch change {
            case .assigned(let partitions):
                for partition in partitions {
                    state.owners[partition.partition] = member
                    state.movedPartitions.insert(partition.partition)
                }
            case .revoked(let partitions), .lost(let partitions):
                for partition in partitions where state.owners[partition.partition] == member {
                    state.owners[partition.partition] = nil
                }
            }
        }
    }

    func wait(
        _ limit: Duration, until condition: (State, _ now: MonotonicTime) -> Bool
    ) async throws {
        let end = SystemClock.now + limit
        while !state.withLock({ condition($0, SystemClock.now) }) {
            guard SystemClock.now < end else {
                let count = state.withLock { $0.owners.count }
                throw CommandFailure(
                    "the group did not stabilize within \(limit): \(count) partitions are assigned"
                )
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    func close() async {
        let consumers = state.withLock { $0.consumers }
        await withTaskGroup(of: Void.self) { group in
            for consumer in consumers { group.addTask { await consumer.close() } }
        }
    }
}
