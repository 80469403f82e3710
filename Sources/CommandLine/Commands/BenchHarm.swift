import Essentials
import Glibc
import Synchronization

/// What `millrace bench failover` does to a process.
enum BenchHarm: Sendable, Hashable {
    case signal(Int32, name: String)
    /// SIGSTOP, and SIGCONT once the time is taken.
    case pause

    /// The process that is stopped by SIGSTOP now; it has to be continued whatever happens.
    private static let paused = Mutex<pid_t?>(nil)

    var name: String {
        switch self {
        case .signal(_, let name): name
        case .pause: "SIGSTOP"
        }
    }

    /// Sees to it that Ctrl-C leaves no process paused.
    static func listen() {
        Glibc.signal(SIGPIPE, SIG_IGN)
        Interruption.listen()
        Interruption.onRequest {
            relent()
            _exit(130)
        }
    }

    /// Returns when it was done.
    func strike(_ pid: pid_t) throws(CommandFailure) -> MonotonicTime {
        let number: Int32
        switch self {
        case .signal(let signal, _): number = signal
        case .pause:
            number = SIGSTOP
            Self.paused.withLock { $0 = pid }
        }
        let now = SystemClock.now
        guard kill(pid, number) == 0 else {
            throw CommandFailure("can't signal process \(pid): \(systemMessage(errno))")
        }
        return now
    }

    /// Lets a paused process go on.
    static func relent() {
        paused.withLock { pid in
            if let pid { kill(pid, SIGCONT) }
            pid = nil
        }
    }
}

extension BenchReport {
    /// The times of several runs, by rank and one by one.
    mutating func add(_ runs: [Duration], _ label: String) {
        let times = runs.map(\.inMilliseconds)
        let sorted = times.sorted()
        add("runs", "Runs", runs.count)
        for (name, share) in [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1)]
        where !sorted.isEmpty {
            // The nearest rank gives a time that was measured, and never one between two.
            let rank = max(1, Int((share * Double(sorted.count)).rounded(.up)))
            add(
                name + "Ms", "\(label), \(name)", sorted[min(rank, sorted.count) - 1], places: 1,
                unit: " ms")
        }
        add("timesMs", "Every run", times.map { ($0 * 10).rounded() / 10 })
    }
}

extension Duration {
    /// With fractions, for figures.
    var inMilliseconds: Double {
        let (seconds, attoseconds) = components
        return Double(seconds) * 1_000 + Double(attoseconds) / 1e15
    }
}
