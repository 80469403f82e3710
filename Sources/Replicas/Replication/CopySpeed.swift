import Essentials
import Synchronization

/// How fast a broker copies logs for replicas that are being added; all others are never held back.
///
/// Either way has the rate that is set for it, or else the one of `CopyPace`.
final class CopySpeed: Sendable {
    private struct State {
        var limits: (toHere: Int64?, fromHere: Int64?) = (nil, nil)
        var pace = CopyPace()
        /// How long clients' writes have taken since the pace was last told.
        var waits = DurationHistogram.writeLatencies
        var seconds = 0
        /// What both throttles had counted then.
        var counted = [CopyThrottle.Count(), CopyThrottle.Count()]
    }

    /// What this broker copies from leaders.
    let toHere = CopyThrottle()
    /// What others copy from this broker.
    let fromHere = CopyThrottle()
    private let state = Mutex(State())

    /// So many writes tell how long clients wait; when there are fewer, those of so many seconds do.
    private static let enoughWrites = 100
    private static let enoughSeconds = 5

    init() { state.withLock { apply($0) } }

    /// Sets the most bytes a second; `nil` to have clients come first.
    func limit(toHere: Int64?, fromHere: Int64?) {
        state.withLock { state in
            state.limits = (toHere, fromHere)
            apply(state)
        }
    }

    /// Called each second with how long clients' writes have taken since.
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
