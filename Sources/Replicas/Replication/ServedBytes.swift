package import Essentials
import Synchronization

/// A moving average of the bytes per second that clients read from this broker.
///
/// Followers report it to their leaders, which use it to spread consumers; see `ReplicaSelection`.
package final class ServedBytes: Sendable {
    private struct State {
        var sampledAt: MonotonicTime
        var countedBytes: Int64 = 0
        var rate = 0.0
    }

    // Atomic, because all data event loops add to it.
    private let total = Atomic<Int64>(0)
    // The first caller after each interval updates the rate.
    private let state: Mutex<State>

    private static let interval = Duration.seconds(1)
    /// The weight of the newest sample.
    private static let weight = 0.3

    init(now: MonotonicTime = SystemClock.now) {
        state = Mutex(State(sampledAt: now))
    }

    package func add(_ count: Int) {
        if count > 0 { total.wrappingAdd(Int64(count), ordering: .relaxed) }
    }

    package func rate(now: MonotonicTime) -> Int64 {
        state.withLock { state in
            let time = now - state.sampledAt
            guard time >= Self.interval else { return Int64(state.rate) }
            let counted = total.load(ordering: .relaxed)
            let newest = Double(counted &- state.countedBytes) / (Double(time.nanoseconds) / 1e9)
            // After a long gap the old rate is meaningless.
            let weight = time > Self.interval * 5 ? 1 : Self.weight
            state.rate += weight * (newest - state.rate)
            state.sampledAt = now
            state.countedBytes = counted
            return Int64(state.rate)
        }
    }
}
