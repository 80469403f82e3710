package import Essentials
import Synchronization

/// How many bytes of records clients read from this broker a second, over the last seconds.
///
/// Followers tell it their leaders, who spread readers by that: see `ReplicaSelection`.
package final class ServedBytes: Sendable {
    private struct State {
        var lookedAt: MonotonicTime
        var countedBytes: Int64 = 0
        var rate = 0.0
    }

    // Atomic, because the loops of all partitions count.
    private let total = Atomic<Int64>(0)
    // A lock: whoever asks first after a second works out the rate.
    private let state: Mutex<State>

    private static let interval = Duration.seconds(1)
    /// How much of the rate is what was measured last.
    private static let weight = 0.3

    init(now: MonotonicTime = SystemClock.now) {
        state = Mutex(State(lookedAt: now))
    }

    package func add(_ count: Int) {
        if count > 0 { total.wrappingAdd(Int64(count), ordering: .relaxed) }
    }

    package func rate(now: MonotonicTime) -> Int64 {
        state.withLock { state in
            let time = now - state.lookedAt
            guard time >= Self.interval else { return Int64(state.rate) }
            let counted = total.load(ordering: .relaxed)
            let newest = Double(counted &- state.countedBytes) / (Double(time.nanoseconds) / 1e9)
            // After a long silence the old rate says nothing.
            let weight = time > Self.interval * 5 ? 1 : Self.weight
            state.rate += weight * (newest - state.rate)
            state.lookedAt = now
            state.countedBytes = counted
            return Int64(state.rate)
        }
    }
}
