import DequeModule
import Essentials
import Replication
import Storage
import Synchronization

/// A replica whose log is to be opened, or made.
struct LogOpening: Sendable {
    var replica: Replica
    /// What it means if there is none.
    var absence: LogAbsence
    /// The registration under which a new one is made.
    var brokerEpoch: BrokerEpoch
    /// Whether this broker does not serve before.
    var isAwaited: Bool
    var recovery: RecoveryOptions
}

/// The logs that wait to be opened; any thread.
///
/// After a start there may be thousands, and somebody may be waiting for the one that was added last.
final class OpeningQueue: Sendable {
    private struct State {
        var urgent: Deque<LogOpening> = []
        var others: Deque<LogOpening> = []
        /// How many threads are at work with them.
        var threads = 0
    }

    /// How many a thread opens before it lets other work have its turn.
    static let turn = 32

    // A lock, because several threads open logs; held to add and to take only.
    private let state = Mutex(State())

    /// Returns how many more threads are to call `next`, each until it is given none.
    func add(_ openings: [LogOpening], isUrgent: Bool, maxThreads: Int) -> Int {
        state.withLock { state in
            if isUrgent {
                state.urgent.append(contentsOf: openings)
            } else {
                state.others.append(contentsOf: openings)
            }
            let count = min(openings.count, max(0, maxThreads - state.threads))
            state.threads += count
            return count
        }
    }

    /// The next one; without any the thread that asks counts as one no more.
    func next() -> LogOpening? {
        state.withLock { state in
            if let next = state.urgent.popFirst() ?? state.others.popFirst() { return next }
            state.threads -= 1
            return nil
        }
    }
}
