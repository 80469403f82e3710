import Essentials

/// The replication throttle rate when none is configured: the highest that does not raise produce latency.
///
/// It is updated every few seconds with the observed produce latency:
/// - While nothing is replicated, it learns the baseline latency.
/// - While the latency stays near the baseline, the rate rises by an eighth.
/// - When the latency is clearly higher, the rate falls by two fifths, down to `minRate`. There the baseline is learned
///   again, because the cause may be something else.
/// - If producers write so fast that the new replicas would never catch up, the rate rises regardless.
struct CopyPace: Equatable, Sendable {
    static let least = 2 << 20
    static let first = 8 << 20
    private static let step = 1 << 20

    /// The measurements since the previous update.
    struct Report {
        /// Replicated bytes per second.
        var copied: Int
        /// Whether producers wrote more than half as much as was replicated.
        var isOutrun = false
        /// The 99th percentile of the produce latency; `nil` if there were no writes.
        var wait: Duration?
    }

    private(set) var bytesPerSecond = first
    /// The produce latency without throttled replication; `nil` until it is known.
    private(set) var usualWait: Duration?

    mutating func note(_ report: Report) {
        guard report.copied > 0 else {
            if let wait = report.wait { learn(wait) }
            bytesPerSecond = Self.first
            return
        }
        guard let wait = report.wait, !report.isOutrun else {
            return rise(by: bytesPerSecond, report)
        }
        guard let usual = usualWait ?? (bytesPerSecond <= Self.least ? wait : nil) else {
            bytesPerSecond = Self.least
            return
        }
        if wait < usual || bytesPerSecond <= Self.least { learn(wait) }
        if wait > (usualWait ?? usual) * 3 / 2 + .milliseconds(2) {
            bytesPerSecond = max(Self.least, min(bytesPerSecond, report.copied) / 5 * 3)
        } else {
            rise(by: bytesPerSecond / 8, report)
        }
    }

    private mutating func learn(_ wait: Duration) {
        usualWait = usualWait.map { ($0 * 3 + wait) / 4 } ?? wait
    }

    /// Raises the rate to at most twice the throughput, so that a later decrease takes effect quickly.
    private mutating func rise(by bytes: Int, _ report: Report) {
        let most = max(Self.first, 2 * report.copied)
        bytesPerSecond = max(bytesPerSecond, min(bytesPerSecond + max(bytes, Self.step), most))
    }
}
