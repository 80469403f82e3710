import Essentials
import Raft

/// A notification for the listener.
enum Delivery: Hashable {
    /// Committed batches up to here, exclusive.
    case batches(below: Offset)
    /// A snapshot that replaces all earlier deliveries.
    case load(SnapshotID)
    case startedLeading(LeaderEpoch)
    case stoppedLeading(LeaderEpoch)
}

/// The pending notifications for the listener, in log order.
struct DeliveryQueue {
    private enum State {
        case idle
        /// The listener is being called, and may reentrantly add to the queue.
        case delivering
        /// A snapshot is loading; later deliveries wait.
        case loading(SnapshotID)
    }

    private var state = State.idle
    private var waiting: [Delivery] = []

    var isLoading: Bool {
        if case .loading = state { true } else { false }
    }

    mutating func append(_ delivery: Delivery) { waiting.append(delivery) }

    /// Returns whether the caller should drain the queue; `false` if it is already draining or loading.
    mutating func begin() -> Bool {
        guard case .idle = state else { return false }
        state = .delivering
        return true
    }

    /// Returns the next delivery; `nil` if the queue is empty or a snapshot is loading.
    mutating func next() -> Delivery? {
        guard case .delivering = state else { return nil }
        guard !waiting.isEmpty else {
            state = .idle
            return nil
        }
        return waiting.removeFirst()
    }

    mutating func beginLoading(_ id: SnapshotID) { state = .loading(id) }

    /// Returns whether the snapshot is still wanted.
    mutating func endLoading(_ id: SnapshotID) -> Bool {
        guard case .loading(id) = state else { return false }
        state = .idle
        return true
    }

    /// Drops the deliveries that refer to a replaced log; the new snapshot, delivered next, supersedes them.
    mutating func dropLog() {
        waiting.removeAll { delivery in
            switch delivery {
            case .batches, .load: true
            case .startedLeading, .stoppedLeading: false
            }
        }
    }
}
