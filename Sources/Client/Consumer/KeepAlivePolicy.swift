import NIOCore

/// Determines how often a consumer pings a broker from which it is waiting for records.
///
/// No pings are needed while records arrive. Afterwards the interval grows with the idle time, so that thousands of
/// idle consumers cost little. In exchange, a long-idle consumer takes a few seconds to detect a stalled broker.
enum KeepAlivePolicy {
    static let minInterval = TimeAmount.milliseconds(250)
    /// The maximum interval during the first 20 seconds without records.
    static let defaultInterval = TimeAmount.seconds(2)
    /// The maximum interval, which is shorter than the broker's own ping interval.
    static let maxInterval = TimeAmount.seconds(8)

    /// Returns the ping interval after an idle time, or `nil` if no ping is needed yet.
    static func interval(afterIdle idleTime: TimeAmount) -> TimeAmount? {
        guard idleTime >= minInterval else { return nil }
        let growing = max(minInterval, min(.nanoseconds(idleTime.nanoseconds / 2), defaultInterval))
        return max(growing, min(.nanoseconds(idleTime.nanoseconds / 10), maxInterval))
    }

    /// Returns how long a follower may be unresponsive before the consumer falls back to the leader, which is cheap.
    static func replicaTimeout(roundTripTime delay: Duration?) -> TimeAmount {
        max(.milliseconds(400), .init((delay ?? .zero) * 4))
    }
}
