import CommandSupport
import Essentials
import Glibc
import Millrace
import NIOCore
import Synchronization

/// Repeatedly kills, stops or pauses the leader of a topic's partitions, and measures how long writes stall.
///
/// One broker leads all partitions when the fault is injected. Records are sent round-robin with `acks=all`, plus one
/// per partition right after the fault. At the end, every acknowledged record must be in the log exactly once.
struct BenchLeaderFailover {
    struct Outcome {
        /// For each run, the longest time in which a partition had pending writes and acknowledged none.
        var unavailableTimes: [Duration] = []
        var acknowledged = 0
        var failed = 0
        /// The number of acknowledged records that are not in the log.
        var missing = 0
        /// The number of records that are in the log more than once.
        var duplicates = 0
    }

    let client: MillraceClient
    let clusterJSON: String
    let fault: BenchFault
    let runs: Int
    let partitions: Int32
    /// Records per second.
    let rate: Int
    /// The timeout of each step.
    let timeout: Duration

    private let topic = "bench-failover-\(UInt32.random(in: 0 ... .max))"
    private var admin: Admin { Admin(client: client) }

    init(
        client: MillraceClient, clusterJSON: String, fault: BenchFault, runs: Int,
        partitions: Int32,
        rate: Int, timeout: Duration
    ) {
        self.client = client
        self.clusterJSON = clusterJSON
        self.fault = fault
        self.runs = runs
        self.partitions = partitions
        self.rate = rate
        self.timeout = timeout
    }

    func run() async throws -> Outcome {
        BenchFault.installInterruptHandler()
        _ = try await admin.createTopic(NewTopic(name: topic, partitions: partitions))
        _ = try await admin.waitForLeaders(topic, partitions: Int(partitions))
        let writes = WriteTracker(partitions: Int(partitions))
        let producer = try Producer(client: client)
        try await producer.waitUntilReady(for: topic)
        let sending = Task { try await send(by: producer, tracking: writes) }
        defer { sending.cancel() }
        var outcome = Outcome()
        for number in 1...runs {
            let gap = try await runOnce(producer, writes, isLast: number == runs)
            outcome.unavailableTimes.append(gap)
            if runs > 1, isatty(STDERR_FILENO) == 1 {
                printError(
                    "run \(number) of \(runs): no acknowledged write for "
                        + "\(rounded(gap.inMilliseconds, 1)) ms")
            }
        }
        sending.cancel()
        _ = await sending.result
        await producer.close()
        try await verify(writes, &outcome)
        try? await admin.deleteTopic(topic)
        return outcome
    }

    private func runOnce(
        _ producer: Producer, _ writes: WriteTracker, isLast: Bool
    ) async throws -> Duration {
        let failedBroker = try await consolidateLeaders()
        let pid = try BenchCluster.read(clusterJSON).pid(of: "broker", id: failedBroker)
        // Write to every partition first, so that all connections are open.
        for partition in 0..<partitions { try await send(to: partition, by: producer, writes) }
        await producer.flush()
        try await Task.sleep(for: .milliseconds(500))
        writes.resetLongestGap()
        _ = try fault.inject(pid)
        defer { BenchFault.resumePaused() }
        for partition in 0..<partitions { try await send(to: partition, by: producer, writes) }
        let end = SystemClock.now + timeout
        while try await admin.describeTopic(topic).partitions.contains(where: { partition in
            partition.leader == failedBroker || partition.leader == nil
        }) {
            guard SystemClock.now < end else {
                throw CommandFailure(
                    "broker \(failedBroker) is still the leader after \(timeout.components.seconds) s"
                )
            }
            try await Task.sleep(for: pollInterval)
        }
        await producer.flush()
        let gap = writes.longestGap
        // After the last run the process may stay down, so that its files can be inspected.
        if fault != .pause, !isLast {
            try await BenchCluster.awaitRestart(
                of: "broker", id: failedBroker, after: pid, in: clusterJSON, until: end)
        }
        return gap
    }

    /// The interval between topic descriptions, longer for many partitions so as not to slow down the producer.
    private var pollInterval: Duration { .milliseconds(max(20, Int(partitions) / 5)) }

    /// Waits until all replicas are in sync, and moves all leaders to the broker that currently has the most.
    private func consolidateLeaders() async throws -> Int32 {
        let end = SystemClock.now + timeout
        while SystemClock.now < end {
            let found = try await admin.describeTopic(topic).partitions
            let leaders = Dictionary(grouping: found.compactMap(\.leader)) { $0 }
            let isHealthy = found.allSatisfy {
                $0.leader != nil && $0.laggingReplicas.isEmpty && $0.targetReplicas.isEmpty
            }
            if isHealthy, let leader = leaders.max(by: { $0.value.count < $1.value.count })?.key {
                // Make the broker the preferred leader of every partition, so that it keeps the leadership.
                let unordered = found.filter { $0.replicas.first != leader }
                let elsewhere = found.filter { $0.leader != leader }
                if unordered.isEmpty, elsewhere.isEmpty { return leader }
                _ = try await admin.reassignPartitions(
                    unordered.map { partition in
                        PartitionReassignment(
                            topic: topic, partition: partition.partition,
                            replicas: [leader] + partition.replicas.filter { $0 != leader })
                    })
                if !elsewhere.isEmpty {
                    _ = try await admin.electLeaders(
                        .preferred,
                        of: elsewhere.map { TopicPartition(topic: topic, partition: $0.partition) })
                }
            }
            try await Task.sleep(for: pollInterval)
        }
        throw CommandFailure(
            "the replicas of \(topic) were not all in sync within \(timeout.components.seconds) s; "
                + "more than one run needs `millrace dev --restart`")
    }

    // MARK: Records

    /// Tracks the sent records and their results, which arrive on the client's event loop.
    private final class WriteTracker: Sendable {
        private struct State {
            /// When each partition last acknowledged a write.
            var lastAcknowledgedAt: [MonotonicTime]
            var longestGap = Duration.zero
            /// Whether each record was acknowledged, indexed by the record's value.
            var isAcknowledged: [Bool] = []
            var failed = 0
        }

        private let state: Mutex<State>

        init(partitions: Int) {
            state = Mutex(State(lastAcknowledgedAt: Array(repeating: .zero, count: partitions)))
        }

        /// Registers a new record and returns its number.
        func registerRecord() -> Int {
            state.withLock { state in
                state.isAcknowledged.append(false)
                return state.isAcknowledged.count - 1
            }
        }

        func complete(_ number: Int, in partition: Int32, sentAt: MonotonicTime, isSuccess: Bool) {
            let now = SystemClock.now
            state.withLock { state in
                guard isSuccess else {
                    state.failed += 1
                    return
                }
                state.isAcknowledged[number] = true
                let gap = now - max(sentAt, state.lastAcknowledgedAt[Int(partition)])
                state.longestGap = max(state.longestGap, gap)
                state.lastAcknowledgedAt[Int(partition)] = now
            }
        }

        func resetLongestGap() { state.withLock { $0.longestGap = .zero } }

        var longestGap: Duration { state.withLock { $0.longestGap } }
        var failed: Int { state.withLock { $0.failed } }
        var isAcknowledged: [Bool] { state.withLock { $0.isAcknowledged } }
    }

    /// Sends records at a fixed rate until the task is cancelled.
    private func send(by producer: Producer, tracking writes: WriteTracker) async throws {
        let interval = Duration.seconds(1) / rate
        var partition: Int32 = 0
        var due = ContinuousClock.now
        while !Task.isCancelled {
            try await send(to: partition, by: producer, writes)
            partition = (partition + 1) % partitions
            due += interval
            try await Task.sleep(until: due, tolerance: .zero)
        }
    }

    private func send(
        to partition: Int32, by producer: Producer, _ writes: WriteTracker
    ) async throws {
        let number = writes.registerRecord()
        let sentAt = SystemClock.now
        while true {
            let isEnqueued = try withUnsafeBytes(of: UInt64(number).littleEndian) { value in
                try producer.enqueue(topic: topic, partition: partition, value: value) { result in
                    let isSuccess = if case .success = result { true } else { false }
                    writes.complete(number, in: partition, sentAt: sentAt, isSuccess: isSuccess)
                }
            }
            if isEnqueued { return }
            try await producer.waitUntilReady(for: topic)
        }
    }

    /// Reads the whole topic and compares it with the acknowledged records.
    private func verify(_ writes: WriteTracker, _ outcome: inout Outcome) async throws {
        let isAcknowledged = writes.isAcknowledged
        var counts = Array(repeating: 0, count: isAcknowledged.count)
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = true
        let consumer = try Consumer(
            client: client,
            partitions: (0..<partitions).map {
                ConsumerAssignment(topic: topic, partition: $0, start: .earliest)
            }, configuration: configuration)
        for try await records in consumer {
            try records.forEach { record in
                guard let value = record.value,
                    let number = value.getInteger(
                        at: value.readerIndex, endianness: .little, as: UInt64.self),
                    number < counts.count
                else { throw CommandFailure("\(topic) contains a record that was never sent") }
                counts[Int(number)] += 1
            }
        }
        await consumer.close()
        outcome.acknowledged = isAcknowledged.count(where: \.self)
        outcome.failed = writes.failed
        outcome.missing = zip(isAcknowledged, counts).count { $0 && $1 == 0 }
        outcome.duplicates = counts.count { $0 > 1 }
    }
}

extension BenchLeaderFailover {
    func report(_ outcome: Outcome) -> BenchReport {
        var report = BenchReport()
        report.add("signal", "Signal", fault.name)
        report.add("partitions", "Partitions", Int(partitions))
        report.add(outcome.unavailableTimes, "Write unavailability")
        report.add("acknowledged", "Acknowledged", outcome.acknowledged)
        report.add("failed", "Failed", outcome.failed)
        report.add("missing", "Acknowledged but lost", outcome.missing)
        report.add("duplicates", "Duplicates", outcome.duplicates)
        return report
    }
}
