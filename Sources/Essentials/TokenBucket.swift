/// A token bucket that is measured in time, so that its whole state is one instant (the generic cell rate algorithm).
///
/// Each use costs its amount divided by the rate. A caller allows a burst by proceeding while the `debt` is below it.
package struct TokenBucket: Sendable {
    /// When all that was taken has been refilled.
    package private(set) var fullAt = MonotonicTime.zero

    package init() {}

    /// Returns how long it takes until the bucket is full again.
    package func debt(now: MonotonicTime) -> Duration { max(fullAt, now) - now }

    /// Takes `cost` whatever the debt is, and returns when all earlier uses have been refilled.
    @discardableResult
    package mutating func take(_ cost: Duration, now: MonotonicTime) -> MonotonicTime {
        let start = max(fullAt, now)
        fullAt = start + cost
        return start
    }

    /// Admits at most one event, such as a log line, per `interval`.
    package mutating func admit(oncePer interval: Duration, now: MonotonicTime) -> Bool {
        guard now >= fullAt else { return false }
        fullAt = now + interval
        return true
    }
}
