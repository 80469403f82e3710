import Essentials
import Synchronization

/// A broker's follower and leader throttles, which apply only to adding replicas (P22).
///
/// Each uses its configured rate, or else the `AdaptiveThrottleRate`.
final class ReplicationThrottles: Sendable {
    private struct State {
        var limits: (follower: Int64?, leader: Int64?) = (nil, nil)
        var adaptiveRate = AdaptiveThrottleRate()
        /// The produce latencies since the last rate update.
        var latencies = DurationHistogram.writeLatencies
        var seconds = 0
        /// The totals of both throttles at the last rate update.
        var lastTotals = [ReplicationThrottle.Totals(), ReplicationThrottle.Totals()]
    }

    /// Throttles this broker's fetches from leaders.
    let follower = ReplicationThrottle()
    /// Throttles other brokers' fetches from this one.
    let leader = ReplicationThrottle()
    private let state = Mutex(State())

    /// The rate is updated after this many writes, or else after this many seconds.
    private static let minSamples = 100
    private static let maxSampleSeconds = 5

    init() { state.withLock { apply($0) } }

    /// Sets the rates in bytes per second; `nil` selects the adaptive rate.
    func setRates(follower: Int64?, leader: Int64?) {
        state.withLock { state in
            state.limits = (follower, leader)
            apply(state)
        }
    }

    /// Adapts the rate to the produce latencies of the last second; called once per second.
    func adapt(to latencies: DurationHistogram) {
        state.withLock { state in
            state.latencies += latencies
            state.seconds += 1
            let total = state.latencies.count
            guard total == 0 || total >= Self.minSamples || state.seconds >= Self.maxSampleSeconds
            else { return }
            let now = [follower.totals, leader.totals]
            var report = AdaptiveThrottleRate.Sample(copied: 0, latency: state.latencies.p99)
            for (count, before) in zip(now, state.lastTotals) {
                let copied = count.copied - before.copied
                report.copied = max(report.copied, Int(copied) / state.seconds)
                if (count.outpaced - before.outpaced) * 2 > copied { report.isOutpaced = true }
            }
            state.lastTotals = now
            state.latencies = DurationHistogram.writeLatencies
            state.seconds = 0
            state.adaptiveRate.update(report)
            apply(state)
        }
    }

    private func apply(_ state: borrowing State) {
        let adaptiveRate = Int64(state.adaptiveRate.bytesPerSecond)
        follower.bytesPerSecond = state.limits.follower ?? adaptiveRate
        leader.bytesPerSecond = state.limits.leader ?? adaptiveRate
    }
}

extension DurationHistogram {
    /// An empty histogram that is accurate to a quarter, and small enough to keep for every event loop.
    static let writeLatencies = DurationHistogram(bucketsPerDoubling: 4, limit: .seconds(8_000))

    /// The exclusive bound of the 99th percentile, ignoring at least the longest of several durations; `nil` if empty.
    var p99: Duration? {
        let count = count
        guard count > 0 else { return nil }
        return bound(atRank: max(1, count - max(1, count / 100))) + .nanoseconds(1)
    }
}
