import Essentials
import NIOCore
import Synchronization

/// Connects the fetchers of all event loops to one leader broker.
///
/// Each fetcher has a connection of its own; with more than `maxCount` event loops, several share one. A 0.9.0 leader
/// ends a follower's stream when the next one opens, so all fetchers share one stream with such a leader.
/// Each response says which kind of leader sent it. If the fetchers have
/// assumed the other kind, they lose their connections and reconnect.
final class LeaderStreams: Sendable {
    private let connect: ConnectToLeader
    let count: Int
    let catchUpSlots = CatchUpSlotUsage()
    /// The stream to a 0.9.0 leader.
    private let shared: SharedLeaderStream
    /// Empty if each event loop has a stream of its own.
    private let groups: [SharedLeaderStream]
    private let isShared = Atomic(false)
    private let isFailing = Atomic(false)

    /// Bounds the connections between two brokers; a stream carries several hundred MB/s.
    static let maxCount = 8

    /// - Parameter first: the index of the event loop that runs the first shared stream, to spread those of all leaders.
    init(eventLoops: [any EventLoop], first: Int = 0, connect: @escaping ConnectToLeader) {
        func stream(_ id: Int) -> SharedLeaderStream {
            SharedLeaderStream(
                id: id, count: eventLoops.count, on: eventLoops[(first + id) % eventLoops.count],
                connect: connect)
        }
        self.connect = connect
        count = eventLoops.count
        shared = stream(0)
        groups = count > Self.maxCount ? (1...Self.maxCount).map(stream) : []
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
            guard usesShared || !groups.isEmpty else {
                return connect(host, port, eventLoop, checked)
            }
            return (usesShared ? shared : groups[shard % groups.count])
                .join(as: shard, host: host, port: port, on: eventLoop, onEvent: checked)
        }
    }

    /// Records whether fetching fails, and returns whether that is a change, so that only one fetcher logs it.
    func setFailing(_ value: Bool) -> Bool {
        isFailing.exchange(value, ordering: .relaxed) != value
    }

    private static let versionChanged = Failure(
        .networkException, "the leader's version needs a different number of replication streams")
}
