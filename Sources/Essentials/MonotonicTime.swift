/// An instant on a monotonic clock, in nanoseconds since an arbitrary start.
///
/// State machines take the time as an argument, and never read a clock.
package struct MonotonicTime: Hashable, Sendable {
    package var nanoseconds: Int64

    @inlinable
    package init(nanoseconds: Int64) {
        self.nanoseconds = nanoseconds
    }

    package static let zero = MonotonicTime(nanoseconds: 0)
    /// Later than any moment that is ever reached: "never".
    package static let distantFuture = MonotonicTime(nanoseconds: .max)

    package static func + (time: MonotonicTime, duration: Duration) -> MonotonicTime {
        let (sum, overflow) = time.nanoseconds.addingReportingOverflow(duration.nanoseconds)
        return overflow ? .distantFuture : MonotonicTime(nanoseconds: sum)
    }

    package static func - (time: MonotonicTime, duration: Duration) -> MonotonicTime {
        MonotonicTime(nanoseconds: time.nanoseconds - duration.nanoseconds)
    }

    package static func - (end: MonotonicTime, start: MonotonicTime) -> Duration {
        .nanoseconds(end.nanoseconds - start.nanoseconds)
    }
}

extension MonotonicTime: Comparable, CustomStringConvertible {
    @inlinable
    package static func < (left: MonotonicTime, right: MonotonicTime) -> Bool {
        left.nanoseconds < right.nanoseconds
    }

    package var description: String { "\(Double(nanoseconds) / 1e9)s" }
}

extension Duration {
    /// The whole nanoseconds in this duration, clamped to the range of `Int64`.
    package var nanoseconds: Int64 {
        let (seconds, attoseconds) = components
        let (scaled, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        guard !overflow else { return seconds < 0 ? .min : .max }
        let (sum, carried) = scaled.addingReportingOverflow(attoseconds / 1_000_000_000)
        return carried ? (seconds < 0 ? .min : .max) : sum
    }

    /// The whole milliseconds in this duration.
    package var milliseconds: Int64 { nanoseconds / 1_000_000 }

    /// The whole milliseconds in this duration, also of one that is too long for a count of nanoseconds.
    package var wholeMilliseconds: Int64 {
        let (seconds, attoseconds) = components
        let (milliseconds, isTooLong) = seconds.multipliedReportingOverflow(by: 1_000)
        let (sum, isAboveAll) = milliseconds.addingReportingOverflow(
            attoseconds / 1_000_000_000_000_000)
        return isTooLong || isAboveAll ? (seconds < 0 ? .min : .max) : sum
    }
}
