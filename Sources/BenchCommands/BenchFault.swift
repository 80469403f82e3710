import CommandSupport
import Essentials
import Glibc
import Synchronization

/// The fault that `millrace bench failover` injects into a process.
enum BenchFault: Sendable, Hashable {
    case signal(Int32, name: String)
    /// SIGSTOP, followed by SIGCONT after the measurement.
    case pause

    /// The currently paused process, which must be resumed however the benchmark ends.
    private static let pausedPID = Mutex<pid_t?>(nil)

    var name: String {
        switch self {
        case .signal(_, let name): name
        case .pause: "SIGSTOP"
        }
    }

    /// Installs a handler that resumes the paused process on Ctrl-C.
    static func installInterruptHandler() {
        Glibc.signal(SIGPIPE, SIG_IGN)
        InterruptHandler.install()
        InterruptHandler.onRequest {
            resumePaused()
            _exit(130)
        }
    }

    /// Sends the signal, and returns the time at which it was sent.
    func inject(_ pid: pid_t) throws(CommandFailure) -> MonotonicTime {
        let number: Int32
        switch self {
        case .signal(let signal, _): number = signal
        case .pause:
            number = SIGSTOP
            Self.pausedPID.withLock { $0 = pid }
        }
        let now = SystemClock.now
        guard kill(pid, number) == 0 else {
            throw CommandFailure("can't signal process \(pid): \(systemMessage(errno))")
        }
        return now
    }

    /// Resumes the paused process, if any.
    static func resumePaused() {
        pausedPID.withLock { pid in
            if let pid { kill(pid, SIGCONT) }
            pid = nil
        }
    }
}

extension BenchReport {
    /// Adds the percentiles of the runs' durations, and each individual duration.
    mutating func add(_ runs: [Duration], _ label: String) {
        let times = runs.map(\.inMilliseconds)
        let sorted = times.sorted()
        add("runs", "Runs", runs.count)
        for (name, quantile) in [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1)]
        where !sorted.isEmpty {
            // The nearest-rank method always yields a measured value and never interpolates.
            let rank = max(1, Int((quantile * Double(sorted.count)).rounded(.up)))
            add(
                name + "Ms", "\(label), \(name)", sorted[min(rank, sorted.count) - 1], places: 1,
                unit: " ms")
        }
        add("timesMs", "All runs", times.map { ($0 * 10).rounded() / 10 })
    }
}

extension Duration {
    /// The duration in fractional milliseconds.
    var inMilliseconds: Double {
        let (seconds, attoseconds) = components
        return Double(seconds) * 1_000 + Double(attoseconds) / 1e15
    }
}
