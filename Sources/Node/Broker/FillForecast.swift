import Essentials

/// When a disk will be full if it goes on filling as it did in the last hour.
struct FillForecast: Sendable {
    private var last: (free: Int64, time: MonotonicTime)?
    /// Bytes a second that are used up, and how much of the hour has been measured: from 0 to 1.
    private var rate = 0.0
    private var weight = 0.0

    private static let window = 3_600.0
    /// With less than some minutes measured, one new segment would look like a trend.
    private static let leastWeight = 0.08
    /// A forecast further ahead than this is of no use for planning.
    private static let horizon = Duration.seconds(365 * 86_400)

    mutating func see(free: Int64, now: MonotonicTime) {
        defer { last = (free, now) }
        guard let last, now > last.time else { return }
        let seconds = Double((now - last.time).nanoseconds) / 1e9
        let share = seconds / (Self.window + seconds)
        rate += (Double(last.free - free) / seconds - rate) * share
        weight += (1 - weight) * share
    }

    /// `nil` if the disk does not fill, or it is too early to tell.
    var timeUntilFull: Duration? {
        guard let last, weight >= Self.leastWeight, rate > 0 else { return nil }
        let seconds = Double(max(0, last.free)) / (rate / weight)
        return seconds < Double(Self.horizon.components.seconds) ? .seconds(seconds) : nil
    }
}
