import Essentials
import Synchronization

/// Tracks whether a leader broker is reachable, so that followers can tell whether their data may be stale.
///
/// A connection also reports itself lost when the leader stops responding. So while one is up, a partition without
/// updates has no new records.
final class LeaderContact: Sendable {
    private struct State {
        /// The number of the latest connection; events of older ones are ignored.
        var lastConnectionNumber = 0
        var lostAt: MonotonicTime?
    }

    private let state: Mutex<State>

    init(now: MonotonicTime) {
        state = Mutex(State(lostAt: now))
    }

    /// Wraps `connect` so that the events of its connections are recorded.
    func observing(_ connect: @escaping ConnectToLeader) -> ConnectToLeader {
        { host, port, eventLoop, onEvent in
            let number = self.state.withLock { state in
                state.lastConnectionNumber += 1
                return state.lastConnectionNumber
            }
            return connect(host, port, eventLoop) { event in
                self.record(event, on: number)
                onEvent(event)
            }
        }
    }

    private func record(_ event: LeaderEvent, on number: Int) {
        state.withLock { state in
            guard number == state.lastConnectionNumber else { return }
            switch event {
            case .responses: state.lostAt = nil
            case .lost: state.lostAt = state.lostAt ?? SystemClock.now
            }
        }
    }

    /// Returns how long there has been no connection on which the leader has responded.
    func timeDisconnected(now: MonotonicTime) -> Duration {
        state.withLock { state in state.lostAt.map { max(.zero, now - $0) } ?? .zero }
    }
}
