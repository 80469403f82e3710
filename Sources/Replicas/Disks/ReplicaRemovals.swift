import Synchronization

/// Batches the removal of logs on one disk, so that the partitions of a deleted topic share the disk's latency.
final class ReplicaRemovals: Sendable {
    private struct State {
        var waiting: [RemovedLog] = []
        var isRunning = false
    }

    // Locked, because replicas on any event loop are removed.
    private let state = Mutex(State())

    /// How many logs are removed before the disk's threads yield to other work.
    private static let batch = 500

    /// Queues a log, and returns whether the caller must start the removal.
    func add(_ log: RemovedLog) -> Bool {
        state.withLock { state in
            state.waiting.append(log)
            defer { state.isRunning = true }
            return !state.isRunning
        }
    }

    /// Returns the next batch; after an empty one, the next `add` returns `true`.
    func take() -> [RemovedLog] {
        state.withLock { state in
            let next = Array(state.waiting.prefix(Self.batch))
            state.waiting.removeFirst(next.count)
            if next.isEmpty { state.isRunning = false }
            return next
        }
    }
}
