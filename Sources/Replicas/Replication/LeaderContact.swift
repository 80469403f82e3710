import Essentials
import Synchronization

/// Whether a leader broker is heard, for those who read from the replicas that follow it.
///
/// Its connections tell when they are lost, also when the leader falls silent. While one of them is there, a partition
/// without news has none.
final class LeaderContact: Sendable {
    private struct State {
        /// How many connections there have been: only the newest counts.
        var connections = 0
        var lostAt: MonotonicTime?
    }

    // A lock: the loop that follows the leader tells, and those of all partitions ask.
    private let state: Mutex<State>

    init(now: MonotonicTime) {
        state = Mutex(State(lostAt: now))
    }

    /// The same way to the leader, listened to.
    func noting(_ connect: @escaping ConnectToLeader) -> ConnectToLeader {
        { host, port, eventLoop, hear in
            let number = self.state.withLock { state in
                state.connections += 1
                return state.connections
            }
            return connect(host, port, eventLoop) { news in
                self.heard(news, on: number)
                hear(news)
            }
        }
    }

    private func heard(_ news: LeaderNews, on number: Int) {
        state.withLock { state in
            guard number == state.connections else { return }
            switch news {
            case .answers: state.lostAt = nil
            case .lost: state.lostAt = state.lostAt ?? SystemClock.now
            }
        }
    }

    /// For how long there has been no connection on which the leader answered.
    func silence(now: MonotonicTime) -> Duration {
        state.withLock { state in state.lostAt.map { max(.zero, now - $0) } ?? .zero }
    }
}
