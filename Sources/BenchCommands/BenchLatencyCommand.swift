import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace
import Synchronization

extension DurationHistogram {
    /// An empty histogram for latencies from 1 µs to 10 minutes, with three significant digits.
    static let benchmark = DurationHistogram(bucketsPerDoubling: 1_024, limit: .seconds(600))

    func milliseconds(atPercentile percentile: Double) -> Double {
        // `nextDown` keeps a rounding error from raising the rank by one.
        let rank = Int((percentile.nextDown * Double(count) / 100).rounded(.up))
        return Double(bound(atRank: rank).nanoseconds / 1_000) / 1_000
    }
}

/// `millrace bench latency`: measures record latency at a fixed rate.
struct BenchLatencyCommand: Benchmark {
    static let configuration = CommandConfiguration(
        commandName: "latency", abstract: "Measure produce or end-to-end latency.",
        discussion: """
            Records are sent at a fixed rate. Latency is measured from each record's scheduled send time to its \
            acknowledgement, so a stall counts against every record that it delays (no coordinated omission).

            With --end-to-end, records are sent one at a time, and latency is measured until a consumer receives the \
            record.
            """)

    @Option(help: "Records per second.")
    var rate = 1000

    @Option(help: "Duration of the measurement, in seconds.")
    var seconds = 30

    @Option(help: "Duration of the warm-up, in seconds. Not included in the results.")
    var warmup = 3

    @Option(help: "Record value size, in bytes.")
    var size = 1000

    @Flag(help: "Measure from producer to consumer, one record at a time.")
    var endToEnd = false

    @OptionGroup var topic: BenchTopicOptions
    @OptionGroup var batches: BatchOptions
    @OptionGroup var cluster: BenchClusterOptions
    @OptionGroup var wire: BenchProtocolOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard rate > 0, rate <= 1_000_000, seconds > 0, warmup >= 0, size >= 0 else {
            throw ValidationError(
                "--rate and --seconds must be positive, and --warmup and --size must not be negative."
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
        try await topic.withTopic(client) { topic in
            let producer = try await client.makeProducer(for: topic, batches.configuration)
            let usage = BenchResourceUsage.Start(processes)
            let (latencies, failed) =
                endToEnd
                ? try await measureEndToEnd(producer)
                : try await measureAcknowledgements(producer)
            let used = usage.end()
            var report = BenchReport()
            report.add("topic", "Topic", topic.name)
            report.add("partitions", "Partitions", topic.partitionCount)
            report.add(
                "replicationFactor", "Replicas", topic.replicaCount)
            report.add("acks", "Acks", batches.acks.acks.rawValue)
            report.add("size", "Value size", size, unit: " bytes")
            report.add("measures", "Latency type", endToEnd ? "end to end" : "acknowledgement")
            if !endToEnd { report.add("rate", "Rate", rate, unit: " records/s") }
            report.add("records", "Records", latencies.count)
            report.add("failed", "Failed", failed)
            report.add(latencies)
            report.add(used, bytes: 0)
            return report
        }
    }

    /// Measures the latency from each record's scheduled send time to its acknowledgement.
    private func measureAcknowledgements(
        _ producer: any BenchProducer
    ) async throws -> (DurationHistogram, failed: Int) {
        let shared = SharedResults()
        var payload = BenchPayload(size: size)
        let interval = Duration.seconds(1) / rate
        let start = SystemClock.now
        let warmupEnd = start + .seconds(warmup)
        for index in 0..<(rate * (warmup + seconds)) {
            let due = start + interval * index
            sleep(until: due)
            let isCounted = due >= warmupEnd
            while try !payload.next({ value in
                try producer.enqueue(value, partition: nil) { isAcknowledged in
                    guard isCounted else { return }
                    let latency = SystemClock.now - due
                    shared.state.withLock { state in
                        if isAcknowledged {
                            state.latencies.add(latency)
                        } else {
                            state.failed += 1
                        }
                    }
                }
            }) {
                try await producer.waitUntilReady()
            }
        }
        try await producer.close()
        return shared.state.withLock { ($0.latencies, $0.failed) }
    }

    /// State shared with the completion callbacks, which run on the client's event loop.
    private final class SharedResults: Sendable {
        let state = Mutex((latencies: DurationHistogram.benchmark, failed: 0))
    }

    /// Measures the latency from `send` until a waiting consumer receives the record, one record at a time.
    private func measureEndToEnd(
        _ producer: any BenchProducer
    ) async throws -> (DurationHistogram, failed: Int) {
        var tail = try await producer.makeTail()
        var latencies = DurationHistogram.benchmark
        var payload = BenchPayload(size: size)
        let start = SystemClock.now
        let end = start + .seconds(warmup + seconds)
        while true {
            let begin = SystemClock.now
            guard begin < end else { break }
            let isAccepted = try payload.next {
                try producer.enqueue($0, partition: 0, completion: nil)
            }
            guard isAccepted, try await tail.next() else { break }
            if begin >= start + .seconds(warmup) { latencies.add(SystemClock.now - begin) }
        }
        await tail.close()
        try await producer.close()
        return (latencies, 0)
    }

    /// Blocks the thread, which is more precise than `Task.sleep`.
    private func sleep(until due: MonotonicTime) {
        while true {
            let (seconds, attoseconds) = (due - SystemClock.now).components
            guard seconds > 0 || attoseconds > 0 else { return }
            usleep(UInt32(clamping: seconds * 1_000_000 + attoseconds / 1_000_000_000_000 + 1))
        }
    }
}
