import Essentials
import Logging
import Synchronization

/// Periodically logs the progress of log recovery at startup; thread-safe.
final class RecoveryProgress: Sendable {
    private struct State {
        /// The number of logs, and of bytes to verify.
        var total = (logs: 0, bytes: 0)
        var done = (logs: 0, bytes: 0)
        var start = MonotonicTime.zero
        var lastLoggedAt = MonotonicTime.zero
    }

    private static let logInterval = Duration.seconds(2)

    private let logger: Logger
    private let state = Mutex(State())

    init(logger: Logger) {
        self.logger = logger
    }

    func start(logs: Int, now: MonotonicTime = SystemClock.now) {
        state.withLock { state in
            state = State(total: (logs, 0), start: now, lastLoggedAt: now)
        }
    }

    /// Sets the number of bytes that remain to be verified.
    func setRemaining(bytes: Int) {
        state.withLock { $0.total.bytes = $0.done.bytes + bytes }
    }

    var isComplete: Bool { state.withLock { $0.done.logs >= $0.total.logs } }

    /// Counts a log that was opened or failed to open.
    func opened(checkedBytes: Int, now: MonotonicTime = SystemClock.now) {
        let line = state.withLock { state -> String? in
            guard state.done.logs < state.total.logs else { return nil }
            state.done.logs += 1
            state.done.bytes += checkedBytes
            guard state.done.logs < state.total.logs else {
                // The summary is logged only if progress was logged before.
                guard state.lastLoggedAt > state.start else { return nil }
                return "recovered \(state.total.logs) logs,"
                    + " \(Self.gigabytes(state.done.bytes)) GB checked,"
                    + " in \((now - state.start).milliseconds) ms"
            }
            guard now - state.lastLoggedAt >= Self.logInterval else { return nil }
            state.lastLoggedAt = now
            return Self.line(state, elapsed: now - state.start)
        }
        if let line { logger.info("\(line)") }
    }

    private static func line(_ state: State, elapsed: Duration) -> String {
        let logs = Double(state.done.logs) / Double(state.total.logs)
        // The estimate uses the bytes, if any need to be verified.
        let bytes = state.total.bytes > 0 ? Double(state.done.bytes) / Double(state.total.bytes) : 1
        let part = max(0.001, min(logs, bytes))
        let left = Double(elapsed.milliseconds) / 1_000 * (1 - part) / part
        return "recovering logs: \(state.done.logs) of \(state.total.logs),"
            + " \(gigabytes(state.done.bytes)) of \(gigabytes(state.total.bytes)) GB,"
            + " about \(Int(left.rounded(.up))) s left"
    }

    private static func gigabytes(_ bytes: Int) -> String {
        let tenths = bytes / 100_000_000
        return "\(tenths / 10).\(tenths % 10)"
    }
}
