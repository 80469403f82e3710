package import Essentials

/// The time passed to each step of a coordinator.
package struct CoordinatorTime: Equatable, Sendable {
    /// For timeouts.
    package var now: MonotonicTime
    /// Milliseconds since 1970, for stored or displayed timestamps.
    package var wallClock: Int64

    package init(now: MonotonicTime, wallClock: Int64) {
        self.now = now
        self.wallClock = wallClock
    }
}
