/// The replication throttle rate when none is configured: the highest that does not raise produce latency.
///
/// It is updated every few seconds with the observed produce latency:
/// - While nothing is replicated, it learns the baseline latency.
/// - While the latency stays near the baseline, the rate rises by an eighth.
/// - When the latency is clearly higher, the rate falls by two fifths, down to `minRate`. There the baseline is learned
///   again, because the cause may be something else.
/// - If producers write so fast that the new replicas would never catch up, the rate rises regardless.
struct AdaptiveThrottleRate: Equatable, Sendable {
    static let minRate = 2 << 20
    static let initialRate = 8 << 20
    private static let step = 1 << 20

    /// The measurements since the previous update.
    struct Sample {
        /// Replicated bytes per second.
        var copied: Int
        /// Whether producers wrote more than half as much as was replicated.
        var isOutpaced = false
        /// The 99th percentile of the produce latency; `nil` if there were no writes.
        var latency: Duration?
    }

    private(set) var bytesPerSecond = initialRate
    /// The produce latency without throttled replication; `nil` until it is known.
    private(set) var baselineLatency: Duration?

    mutating func update(_ sample: Sample) {
        guard sample.copied > 0 else {
            if let latency = sample.latency { updateBaseline(latency) }
            bytesPerSecond = Self.initialRate
            return
        }
        guard let latency = sample.latency, !sample.isOutpaced else {
            return increase(by: bytesPerSecond, sample)
        }
        guard let baseline = baselineLatency ?? (bytesPerSecond <= Self.minRate ? latency : nil)
        else {
            bytesPerSecond = Self.minRate
            return
        }
        if latency < baseline || bytesPerSecond <= Self.minRate { updateBaseline(latency) }
        if latency > (baselineLatency ?? baseline) * 3 / 2 + .milliseconds(2) {
            bytesPerSecond = max(Self.minRate, min(bytesPerSecond, sample.copied) / 5 * 3)
        } else {
            increase(by: bytesPerSecond / 8, sample)
        }
    }

    private mutating func updateBaseline(_ latency: Duration) {
        baselineLatency = baselineLatency.map { ($0 * 3 + latency) / 4 } ?? latency
    }

    /// Raises the rate to at most twice the throughput, so that a later decrease takes effect quickly.
    private mutating func increase(by bytes: Int, _ sample: Sample) {
        let limit = max(Self.initialRate, 2 * sample.copied)
        bytesPerSecond = max(bytesPerSecond, min(bytesPerSecond + max(bytes, Self.step), limit))
    }
}
