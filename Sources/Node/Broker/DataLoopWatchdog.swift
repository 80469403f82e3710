import Essentials
import NIOCore
import NIOPosix
import Synchronization

/// Detects stalled data event loops (C16).
///
/// Progress is a completed tick, after which a loop polls its sockets. Running a task proves less: a task that keeps
/// rescheduling itself lets other tasks run, but starves every connection.
final class DataLoopWatchdog: NIOEventLoopMetricsDelegate {
    /// How long each loop's requested tick is overdue.
    private let overdue = Mutex<[ObjectIdentifier: Duration]>([:])
    /// Whether `overdue` has entries, so that an ordinary tick takes no lock.
    private let isAnyOverdue = Atomic(false)
    private let timeout: Duration

    private static let stallWarningThreshold = Duration.seconds(2)

    init(timeout: Duration) {
        self.timeout = timeout
    }

    /// The number of loops that have made no progress within the timeout.
    var stalledLoops: Int { overdue.withLock { $0.values.count { $0 >= timeout } } }

    /// The health finding for loops that have exceeded the timeout, if any.
    var problem: String? {
        let count = stalledLoops
        guard count > 0 else { return nil }
        return "no progress on \(counted(count, "data event loop")) for \(timeout.milliseconds) ms "
            + "(broker.stall.timeout.ms), so this broker is fenced; check its disks, and restart it"
    }

    /// Like `problem`, but also for a stall that is still too short for fencing: requests time out long before that.
    var finding: String? {
        if let problem { return problem }
        let longest = overdue.withLock { $0.values.max() } ?? .zero
        guard longest >= Self.stallWarningThreshold else { return nil }
        return
            "a data event loop has made no progress for \(longest.milliseconds) ms, so its connections "
            + "and partitions are not served; check this broker's disks and CPU, and restart it if this lasts"
    }

    /// Requests a tick from each loop; called every `interval`.
    ///
    /// Counts calls instead of reading the clock, so that a pause of the whole process does not look like a stall.
    func check(_ loops: [any EventLoop], interval: Duration) {
        for loop in loops {
            let isNew = overdue.withLock { overdue in
                let waited = overdue[ObjectIdentifier(loop)]
                overdue[ObjectIdentifier(loop)] = waited.map { $0 + interval } ?? .zero
                isAnyOverdue.store(true, ordering: .relaxed)
                return waited == nil
            }
            // Wakes an idle loop.
            if isNew { loop.execute {} }
        }
    }

    func processedTick(info: NIOEventLoopTickInfo) {
        guard isAnyOverdue.load(ordering: .relaxed) else { return }
        overdue.withLock { overdue in
            overdue[info.eventLoopID] = nil
            if overdue.isEmpty { isAnyOverdue.store(false, ordering: .relaxed) }
        }
    }
}
