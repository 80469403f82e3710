import Synchronization

/// The logs of removed replicas on one disk: all that come while the disk is at work with some go together next.
///
/// A topic is deleted with all its partitions, and each would else wait for the disk apart.
final class ReplicaRemovals: Sendable {
    private struct State {
        var waiting: [RemovedLog] = []
        var isRunning = false
    }

    // A lock, because replicas of all loops are removed; held to add and to take only.
    private let state = Mutex(State())

    /// How many are removed before the disk's threads do something else.
    private static let batch = 500

    /// Returns whether somebody has to begin with removing.
    func add(_ log: RemovedLog) -> Bool {
        state.withLock { state in
            state.waiting.append(log)
            defer { state.isRunning = true }
            return !state.isRunning
        }
    }

    /// The next ones; when there are none, `add` says so once more.
    func take() -> [RemovedLog] {
        state.withLock { state in
            let next = Array(state.waiting.prefix(Self.batch))
            state.waiting.removeFirst(next.count)
            if next.isEmpty { state.isRunning = false }
            return next
        }
    }
}
