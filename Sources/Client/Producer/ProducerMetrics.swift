import Essentials
import NIOCore
import Synchronization

/// A producer's cumulative counters and current buffer usage.
///
/// The counters are monotonic. The library does not depend on a metrics system; poll them into yours, for example with
/// swift-metrics:
///
/// ```swift
/// while !Task.isCancelled {
///     let metrics = producer.metrics
///     Gauge(label: "producer_buffered_bytes").record(metrics.bufferedBytes)
///     Gauge(label: "producer_records_acknowledged").record(metrics.acknowledgedRecords)
///     Gauge(label: "producer_latency_p99_seconds").record(metrics.latency.quantile(0.99) / .seconds(1))
///     try await Task.sleep(for: .seconds(10))
/// }
/// ```
///
/// `latency.buckets` maps directly to a Prometheus histogram.
public struct ProducerMetrics: Sendable, Hashable {
    public var acknowledgedRecords = 0
    public var failedRecords = 0
    public var acknowledgedBatches = 0
    public var failedBatches = 0
    /// The size of the acknowledged batches, after compression.
    public var acknowledgedBytes = 0
    /// Requests sent, including retries.
    public var requests = 0
    /// The number of retries after a failure.
    public var retries = 0
    /// The time from a batch's first record to its acknowledgement.
    public var latency = LatencyHistogram()
    /// The size of the queued and in-flight records, as charged against `ProducerConfiguration.bufferBytes`.
    public var bufferedBytes = 0

    public var recordsPerBatch: Double {
        acknowledgedBatches > 0 ? Double(acknowledgedRecords) / Double(acknowledgedBatches) : 0
    }
}

/// A histogram of durations with power-of-two buckets.
public struct LatencyHistogram: Sendable, Hashable {
    /// The cumulative count of durations up to and including `upTo`.
    public struct Bucket: Sendable, Hashable {
        /// `nil` for the last, unbounded bucket.
        public var upTo: Duration?
        public var count: Int
    }

    /// `buckets` omits the last bound, which `quantile` returns for all longer durations.
    private static let bounds = (0...20).map { Int64(250_000) << $0 }

    private var histogram = DurationHistogram(bounds: bounds)
    public var count: Int { histogram.count }
    public var sum: Duration { histogram.sum }

    init() {}

    mutating func add(_ time: Duration) { histogram.add(time) }

    /// The cumulative buckets, from 250 µs to two minutes.
    public var buckets: [Bucket] {
        var total = 0
        return zip(Self.bounds.dropLast(), histogram.counts).map { bound, count in
            total += count
            return Bucket(upTo: .nanoseconds(bound), count: total)
        } + [Bucket(upTo: nil, count: count)]
    }

    /// Returns the upper bound of the bucket that contains `quantile` (0 to 1), or zero if the histogram is empty.
    public func quantile(_ quantile: Double) -> Duration {
        let rank = Double(count) * min(max(quantile, 0), 1)
        return count > 0 && !rank.isNaN ? histogram.bound(atRank: Int(rank.rounded(.up))) : .zero
    }
}

/// The thread-safe storage behind `ProducerMetrics`.
final class ProducerMeter: Sendable {
    private let state = Mutex(ProducerMetrics())

    func snapshot(bufferedBytes: Int) -> ProducerMetrics {
        var metrics = state.withLock { $0 }
        metrics.bufferedBytes = bufferedBytes
        return metrics
    }

    func recordRequest() { state.withLock { $0.requests += 1 } }

    func recordRetry() { state.withLock { $0.retries += 1 } }

    func recordResult(
        _ entry: InFlightBatches<PartitionSendState.Batch>.Entry,
        _ result: Result<Int64, MillraceError>,
        now: NIODeadline
    ) {
        state.withLock { metrics in
            switch result {
            case .success:
                metrics.acknowledgedRecords += entry.recordCount
                metrics.acknowledgedBatches += 1
                metrics.acknowledgedBytes += entry.batch.bytes.readableBytes
                metrics.latency.add(.nanoseconds((now - entry.createdAt).nanoseconds))
            case .failure:
                metrics.failedRecords += entry.recordCount
                metrics.failedBatches += 1
            }
        }
    }
}
