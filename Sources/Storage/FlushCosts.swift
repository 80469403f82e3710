package import Essentials

/// Recent sync latencies of one disk, used to choose between per-log syncs and one volume sync.
///
/// A volume sync may cost little more than one file's and covers every log. But it also waits for all other writes to
/// the file system, so only measurement shows which is faster.
package struct FlushCosts {
    /// The number of per-log syncs that run in parallel.
    private let threads: Int
    /// The latency of a per-log sync; `nil` before the first.
    package private(set) var logSyncTime: Duration?
    /// The latency of a volume sync, indexed by the logarithm of the number of logs.
    private var volumeSyncTimes: [Duration?] = Array(repeating: nil, count: 24)
    /// When a volume sync is retried although the last one was slower.
    private var nextVolumeSyncRetry = MonotonicTime.zero
    private var backoff = minBackoff

    /// Fewer logs are always synced individually, which is fast and independent of other writers.
    private var minVolumeSyncLogs: Int { max(4, threads + 1) }
    private static let minBackoff = Duration.seconds(1)
    private static let maxBackoff = Duration.seconds(64)
    private static let minWait = Duration.milliseconds(10)
    private static let maxWait = Duration.milliseconds(50)

    package init(threads: Int) {
        self.threads = max(1, threads)
    }

    /// Whether a volume sync is expected to be faster for `count` logs.
    ///
    /// - Parameter duringBulkWrites: whether large writes to other logs are in progress, which a volume sync waits for.
    package func prefersVolumeSync(
        _ count: Int, duringBulkWrites: Bool = false, at now: MonotonicTime
    ) -> Bool {
        guard count >= minVolumeSyncLogs * (duringBulkWrites ? 8 : 1),
            let expected = expectedLogSyncTime(count)
        else { return false }
        guard let estimate = estimate(count) else { return true }
        return estimate <= expected || now >= nextVolumeSyncRetry
    }

    /// Returns how long logs wait for a volume sync before they are synced individually.
    ///
    /// The limit derives from per-log latency, because earlier volume syncs may have waited for other writers.
    package func volumeSyncTimeout(_ count: Int) -> Duration {
        min(Self.maxWait, max(Self.minWait, (expectedLogSyncTime(count) ?? .zero) * 2))
    }

    package mutating func recordLogSync(_ time: Duration) {
        logSyncTime = Self.movingAverage(logSyncTime, time)
    }

    package mutating func recordVolumeSync(_ count: Int, _ time: Duration, at now: MonotonicTime) {
        let bucket = Self.bucket(count)
        // A fast sync says more about the disk than one that waited for other writers.
        volumeSyncTimes[bucket] = min(time, Self.movingAverage(volumeSyncTimes[bucket], time))
        if expectedLogSyncTime(count).map({ time <= $0 }) ?? true {
            backoff = Self.minBackoff
            nextVolumeSyncRetry = now + backoff
        } else if now >= nextVolumeSyncRetry {
            backoff = min(Self.maxBackoff, backoff * 2)
            nextVolumeSyncRetry = now + backoff
        }
    }

    private func expectedLogSyncTime(_ count: Int) -> Duration? {
        logSyncTime.map { $0 * ((count + threads - 1) / threads) }
    }

    /// Returns the volume sync latency for `count` logs or the nearest smaller count, or `nil` if unknown.
    private func estimate(_ count: Int) -> Duration? {
        let bucket = Self.bucket(count)
        return volumeSyncTimes[bucket] ?? volumeSyncTimes[..<bucket].last { $0 != nil } ?? nil
    }

    private static func bucket(_ count: Int) -> Int {
        min(23, Int.bitWidth - 1 - max(1, count).leadingZeroBitCount)
    }

    private static func movingAverage(_ old: Duration?, _ new: Duration) -> Duration {
        guard let old else { return new }
        return old + (new - old) / 8
    }
}
