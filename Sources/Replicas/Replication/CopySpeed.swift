import Essentials
import Synchronization

/// A broker's follower and leader throttles, which apply only to adding replicas (P22).
///
/// Each uses its configured rate, or else the `AdaptiveThrottleRate`.
final class CopySpeed: Sendable {
    private struct State {
        var limits: (toHere: Int64?, fromHere: Int64?) = (nil, nil)
        var pace = CopyPace()
        /// The produce latencies since the last rate update.
        var waits = DurationHistogram.writeLatencies
        var seconds = 0
        /// The totals of both throttles at the last rate update.
        var counted = [CopyThrottle.Count(), CopyThrottle.Count()]
    }

    /// Throttles this broker's fetches from leaders.
    let toHere = CopyThrottle()
    /// Throttles other brokers' fetches from this one.
    let fromHere = CopyThrottle()
    private let state = Mutex(State())

    /// The rate is updated after this many writes, or else after this many seconds.
    private static let enoughWrites = 100
    private static let enoughSeconds = 5

    init() { state.withLock { apply($0) } }

    /// Sets the rates in bytes per second; `nil` selects the adaptive rate.
    func limit(toHere: Int64?, fromHere: Int64?) {
        state.withLock { state in
            state.limits = (toHere, fromHere)
            apply(state)
        }
    }

    /// Adapts the rate to the produce latencies of the last second; called once per second.
    func adapt(to waits: DurationHistogram) {
        state.withLock { state in
            state.waits += waits
            state.seconds += 1
            let total = state.waits.count
            guard total == 0 || total >= Self.enoughWrites || state.seconds >= Self.enoughSeconds
            else { return }
            let now = [toHere.count, fromHere.count]
            var report = CopyPace.Report(copied: 0, wait: state.waits.p99)
            for (count, before) in zip(now, state.counted) {
                let copied = count.copied - before.copied
                report.copied = max(report.copied, Int(copied) / state.seconds)
                if (count.outrun - before.outrun) * 2 > copied { report.isOutrun = true }
            }
            state.counted = now
            state.waits = DurationHistogram.writeLatencies
            state.seconds = 0
            state.pace.note(report)
            apply(state)
        }
    }

    private func apply(_ state: borrowing State) {
        let pace = Int64(state.pace.bytesPerSecond)
        toHere.bytesPerSecond = state.limits.toHere ?? pace
        fromHere.bytesPerSecond = state.limits.fromHere ?? pace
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
