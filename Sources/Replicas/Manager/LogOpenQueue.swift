import DequeModule
import Essentials
import Replication
import Storage
import Synchronization

/// A request to open or create a replica's log.
struct LogOpenRequest: Sendable {
    var replica: Replica
    /// How to treat a missing log.
    var absence: LogAbsence
    /// The broker epoch to record in a new log.
    var brokerEpoch: BrokerEpoch
    /// Whether the broker waits for this log before it serves.
    var isRequiredAtStartup: Bool
    var recovery: RecoveryOptions
}

/// The thread-safe queue of logs to open, in which urgent ones overtake the thousands that a start may add.
final class LogOpenQueue: Sendable {
    private struct State {
        var urgent: Deque<LogOpenRequest> = []
        var others: Deque<LogOpenRequest> = []
        /// The number of threads that drain the queue.
        var threads = 0
    }

    /// How many logs a thread opens before it yields to other work.
    static let batchSize = 32

    private let state = Mutex(State())

    /// Adds requests, and returns how many more threads must call `next` until it returns `nil`.
    func add(_ requests: [LogOpenRequest], isUrgent: Bool, maxThreads: Int) -> Int {
        state.withLock { state in
            if isUrgent {
                state.urgent.append(contentsOf: requests)
            } else {
                state.others.append(contentsOf: requests)
            }
            let count = min(requests.count, max(0, maxThreads - state.threads))
            state.threads += count
            return count
        }
    }

    /// Returns the next request, or `nil`, after which the calling thread no longer counts as draining.
    func next() -> LogOpenRequest? {
        state.withLock { state in
            if let next = state.urgent.popFirst() ?? state.others.popFirst() { return next }
            state.threads -= 1
            return nil
        }
    }
}
