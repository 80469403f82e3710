import Essentials
import NIOCore
import Synchronization

/// Connects the fetchers of all event loops to one leader broker.
///
/// Each fetcher has a connection of its own. A 0.9.0 leader ends a follower's stream when the next one opens, so the
/// fetchers share one stream with such a leader. Each response says which kind of leader sent it. If the fetchers have
/// assumed the other kind, they lose their connections and reconnect.
final class LeaderStreams: Sendable {
    private let connect: ConnectToLeader
    let count: Int
    private let shared: SharedLeaderStream
    private let isShared = Atomic(false)
    private let isFailing = Atomic(false)

    /// - Parameter count: the number of event loops.
    /// - Parameter eventLoop: runs the shared stream.
    init(count: Int, eventLoop: any EventLoop, connect: @escaping ConnectToLeader) {
        self.connect = connect
        self.count = count
        shared = SharedLeaderStream(count: count, on: eventLoop, connect: connect)
    }

    /// Returns how the fetcher of the event loop with index `shard` connects.
    func connector(for shard: Int) -> ConnectToLeader {
        guard count > 1 else { return connect }
        return { [self] host, port, eventLoop, onEvent in
            let usesShared = isShared.load(ordering: .relaxed)
            let checked: @Sendable (LeaderEvent) -> Void = { [self] event in
                guard case .responses(let response, _) = event,
                    response.acceptsParallelStreams == usesShared
                else { return onEvent(event) }
                isShared.store(!usesShared, ordering: .relaxed)
                onEvent(.lost(Self.versionChanged))
            }
            return usesShared
                ? shared.join(as: shard, host: host, port: port, on: eventLoop, onEvent: checked)
                : connect(host, port, eventLoop, checked)
        }
    }

    /// Records whether fetching fails, and returns whether that is a change, so that only one fetcher logs it.
    func setFailing(_ value: Bool) -> Bool {
        isFailing.exchange(value, ordering: .relaxed) != value
    }

    private static let versionChanged = Failure(
        .networkException, "the leader's version needs a different number of replication streams")
}
