import Essentials
import NIOCore
import NIOPosix
import Synchronization

/// Notices data event loops that make no progress (C16).
///
/// A loop has made progress when it has finished a tick, after which it polls its sockets. To run a task there proves
/// less: a task that always schedules another one lets all other tasks run, and starves every connection.
final class DataLoopWatchdog: NIOEventLoopMetricsDelegate {
    /// For how long each loop that owes a tick has owed it.
    private let overdue = Mutex<[ObjectIdentifier: Duration]>([:])
    /// Whether `overdue` has entries, so that an ordinary tick takes no lock.
    private let isAnyOverdue = Atomic(false)
    private let timeout: Duration

    private static let reportedStall = Duration.seconds(2)

    init(timeout: Duration) {
        self.timeout = timeout
    }

    /// How many loops have made no progress for the timeout.
    var stalledLoops: Int { overdue.withLock { $0.values.count { $0 >= timeout } } }

    /// The finding for an operator; `nil` while all loops make progress.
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
        guard longest >= Self.reportedStall else { return nil }
        return
            "a data event loop has made no progress for \(longest.milliseconds) ms, so its connections "
            + "and partitions are not served; check this broker's disks and CPU, and restart it if this lasts"
    }

    /// Asks each loop for a tick; called every `interval`.
    ///
    /// The calls are counted and not the clock, so that a pause of the whole process does not look like a stall.
    func check(_ loops: [any EventLoop], interval: Duration) {
        for loop in loops {
            let isNew = overdue.withLock { overdue in
                let waited = overdue[ObjectIdentifier(loop)]
                overdue[ObjectIdentifier(loop)] = waited.map { $0 + interval } ?? .zero
                isAnyOverdue.store(true, ordering: .relaxed)
                return waited == nil
            }
            // An idle loop has to be woken.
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
