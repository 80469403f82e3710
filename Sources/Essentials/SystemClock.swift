import Glibc

/// The one place that reads the system's clocks.
///
/// State machines take the time as an argument, and code on an event loop uses the loop's clock.
package enum SystemClock {
    /// The monotonic time, for deadlines and ages; comparable with SwiftNIO's deadlines.
    package static var now: MonotonicTime {
        MonotonicTime(nanoseconds: nanoseconds(CLOCK_MONOTONIC))
    }

    /// The wall-clock time in milliseconds since 1970, for timestamps; it may jump backward.
    package static var unixMilliseconds: Int64 {
        nanoseconds(CLOCK_REALTIME) / 1_000_000
    }

    private static func nanoseconds(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
