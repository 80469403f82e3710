import Essentials
import Glibc
import Synchronization

/// Keeps what compaction, scrubbing or the move of a replica reads and writes below a rate, over all its
/// threads.
final class CleanerThrottle: Sendable {
    private let bytesPerSecond: Int64?
    private let bucket = Mutex(TokenBucket())
    private let stopping = Atomic<Bool>(false)

    init(bytesPerSecond: Int64?) {
        self.bytesPerSecond = bytesPerSecond
    }

    var isStopping: Bool { stopping.load(ordering: .acquiring) }

    /// Ends all waits, now and later.
    func stop() {
        stopping.store(true, ordering: .releasing)
    }

    /// When `bytes` may be read or written that are asked for at `now`.
    private func reserve(_ bytes: Int, now: MonotonicTime) -> MonotonicTime {
        guard let bytesPerSecond else { return now }
        let time = Duration.nanoseconds(
            Int64((Double(bytes) / Double(bytesPerSecond) * 1e9).rounded()))
        return bucket.withLock { $0.take(time, now: now) }
    }

    /// Waits until `bytes` may be read or written, or until `stop`.
    func wait(for bytes: Int) {
        wait(until: reserve(bytes, now: SystemClock.now))
    }

    /// Waits, after `bytes` were read or written, as long as that takes at the rate, or until `stop`.
    func wait(after bytes: Int) {
        _ = reserve(bytes, now: SystemClock.now)
        wait(until: bucket.withLock { $0.fullAt })
    }

    /// Waits for `duration`, or until `stop`.
    func sleep(_ duration: Duration) {
        wait(until: SystemClock.now + duration)
    }

    private func wait(until start: MonotonicTime) {
        // In small pieces, so that `stop` takes effect soon.
        while !isStopping {
            let left = start - SystemClock.now
            guard left > .zero else { return }
            usleep(UInt32(clamping: min(left.nanoseconds / 1_000, 50_000)))
        }
    }
}
