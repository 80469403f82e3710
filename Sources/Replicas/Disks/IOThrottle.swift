import Essentials
import Glibc
import Synchronization

/// Limits the I/O rate of compaction, scrubbing or a replica move, across threads.
final class IOThrottle: Sendable {
    private let rate: Mutex<Int64?>
    private let bucket = Mutex(TokenBucket())
    private let stopping = Atomic<Bool>(false)

    init(bytesPerSecond: Int64?) {
        rate = Mutex(bytesPerSecond)
    }

    /// Changes the limit for later I/O; `nil` for none.
    func setRate(_ bytesPerSecond: Int64?) { rate.withLock { $0 = bytesPerSecond } }

    var isStopping: Bool { stopping.load(ordering: .acquiring) }

    /// Ends all current and future waits.
    func stop() {
        stopping.store(true, ordering: .releasing)
    }

    /// Reserves `bytes` and returns the time at which the I/O may start.
    private func reserve(_ bytes: Int, now: MonotonicTime) -> MonotonicTime {
        guard let bytesPerSecond = rate.withLock({ $0 }) else { return now }
        let time = Duration.nanoseconds(
            Int64((Double(bytes) / Double(bytesPerSecond) * 1e9).rounded()))
        return bucket.withLock { $0.take(time, now: now) }
    }

    /// Waits until `bytes` may be read or written, or until `stop`.
    func wait(for bytes: Int) {
        wait(until: reserve(bytes, now: SystemClock.now))
    }

    /// Accounts for `bytes` of completed I/O and waits until the rate is met, or until `stop`.
    func wait(after bytes: Int) {
        _ = reserve(bytes, now: SystemClock.now)
        wait(until: bucket.withLock { $0.fullAt })
    }

    /// Waits for `duration`, or until `stop`.
    func sleep(_ duration: Duration) {
        wait(until: SystemClock.now + duration)
    }

    private func wait(until start: MonotonicTime) {
        // Sleeps in short intervals, so that `stop` takes effect quickly.
        while !isStopping {
            let left = start - SystemClock.now
            guard left > .zero else { return }
            usleep(UInt32(clamping: min(left.nanoseconds / 1_000, 50_000)))
        }
    }
}
