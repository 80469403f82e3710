import Essentials

/// Estimates when a disk will be full, from a moving average of its fill rate over the last hour.
struct DiskFullForecast: Sendable {
    private var last: (free: Int64, time: MonotonicTime)?
    /// The fill rate in bytes per second, and the fraction of the window that has been sampled.
    private var rate = 0.0
    private var weight = 0.0

    private static let window = 3_600.0
    /// With less than a few minutes of samples, one new segment would look like a trend.
    private static let minWeight = 0.08
    /// Forecasts beyond this are not reported.
    private static let horizon = Duration.seconds(365 * 86_400)

    mutating func record(free: Int64, now: MonotonicTime) {
        defer { last = (free, now) }
        guard let last, now > last.time else { return }
        let seconds = Double((now - last.time).nanoseconds) / 1e9
        let alpha = seconds / (Self.window + seconds)
        rate += (Double(last.free - free) / seconds - rate) * alpha
        weight += (1 - weight) * alpha
    }

    /// `nil` if the disk is not filling, or there are too few samples.
    var timeUntilFull: Duration? {
        guard let last, weight >= Self.minWeight, rate > 0 else { return nil }
        let seconds = Double(max(0, last.free)) / (rate / weight)
        return seconds < Double(Self.horizon.components.seconds) ? .seconds(seconds) : nil
    }
}
