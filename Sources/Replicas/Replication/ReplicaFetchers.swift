import Configuration
import Essentials
import Logging
import NIOCore
import NodeCore
import Replication
import Synchronization

/// A broker's fetchers, one per leader broker and data event loop.
///
/// A replica shares its event loop with its fetcher, so records and reports never change threads on a follower.
final class ReplicaFetchers: Sendable {
    private struct Key: Hashable {
        var leader: NodeID
        var shard: Int
    }

    private struct State {
        var fetchers: [Key: ReplicaFetcher] = [:]
        var streams: [NodeID: LeaderStreams] = [:]
        var addresses: [NodeID: Endpoint] = [:]
        var options: ReplicaFetcher.Options
        var isClosed = false
    }

    /// The replication throttle for replicas that are being added.
    private let throttle: ReplicationThrottle
    private let connect: ConnectToLeader
    private let eventLoops: [any EventLoop]
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let logger: Logger
    // Replicas on any event loop look up their leader's fetcher.
    private let state: Mutex<State>

    init(
        eventLoops: [any EventLoop], options: ReplicaFetcher.Options, throttle: ReplicationThrottle,
        connect: @escaping ConnectToLeader,
        brokerEpoch: @escaping @Sendable () -> BrokerEpoch, logger: Logger
    ) {
        self.eventLoops = eventLoops
        self.throttle = throttle
        self.connect = connect
        state = Mutex(State(options: options))
        self.brokerEpoch = brokerEpoch
        self.logger = logger
    }

    private func key(of id: TopicPartition, leader: NodeID) -> Key {
        Key(leader: leader, shard: id.shardIndex(of: eventLoops.count))
    }

    private func fetcher(of id: TopicPartition, leader: NodeID) -> ReplicaFetcher? {
        state.withLock { $0.fetchers[key(of: id, leader: leader)] }
    }

    /// - Parameter isCopying: whether the replica is being added, and so is throttled.
    func follow(
        _ replica: Replica, leader: NodeID, position: PartitionFollower.Position,
        isCopying: Bool = false
    ) {
        let key = key(of: replica.id, leader: leader)
        let (fetcher, isNew) = state.withLock { state -> (ReplicaFetcher?, Bool) in
            guard !state.isClosed else { return (nil, false) }
            if let fetcher = state.fetchers[key] { return (fetcher, false) }
            let eventLoop = eventLoops[key.shard]
            let streams =
                state.streams[leader]
                ?? LeaderStreams(
                    eventLoops: eventLoops, first: state.streams.count * LeaderStreams.maxCount,
                    connect: connect)
            let fetcher = ReplicaFetcher(
                leader: leader, shard: key.shard, eventLoop: eventLoop, options: state.options,
                throttle: throttle, streams: streams, brokerEpoch: brokerEpoch, logger: logger)
            state.fetchers[key] = fetcher
            state.streams[leader] = streams
            return (fetcher, true)
        }
        guard let fetcher else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { [self] in
            fetcher.follow(replica, position: position, isCopying: isCopying)
            // Read the address only now, so that it cannot overwrite a newer one from `update`.
            if isNew, let address = state.withLock({ $0.addresses[leader] }) {
                fetcher.setAddress(host: address.host, port: address.port)
            }
        }
    }

    func unfollow(_ id: TopicPartition, leader: NodeID, leaderEpoch: LeaderEpoch) {
        guard let fetcher = fetcher(of: id, leader: leader) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.unfollow(id, leaderEpoch: leaderEpoch) }
    }

    /// Starts or stops throttling a replica.
    func update(_ id: TopicPartition, leader: NodeID, isCopying: Bool) {
        guard let fetcher = fetcher(of: id, leader: leader) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.update(id, isCopying: isCopying) }
    }

    func reportPosition(
        _ id: TopicPartition, leader: NodeID, to position: PartitionFollower.Position
    ) {
        guard let fetcher = fetcher(of: id, leader: leader) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.reportPosition(id, to: position) }
    }

    /// Returns how long the partition's fetcher has been disconnected from `leader`; zero while it is connected.
    func timeDisconnected(_ id: TopicPartition, leader: NodeID, now: MonotonicTime) -> Duration {
        fetcher(of: id, leader: leader)?.contact.timeDisconnected(now: now) ?? .zero
    }

    func update(addresses: [NodeID: Endpoint]) {
        let fetchers = state.withLock { state -> [Key: ReplicaFetcher] in
            state.addresses = addresses
            return state.fetchers
        }
        for (key, fetcher) in fetchers {
            guard let address = addresses[key.leader] else { continue }
            fetcher.eventLoop.executeInlineOrEnqueue {
                fetcher.setAddress(host: address.host, port: address.port)
            }
        }
    }

    func update(maxWait: Duration, maxBytes: Int) {
        let fetchers = state.withLock { state -> [ReplicaFetcher] in
            state.options.maxWait = maxWait
            state.options.maxBytes = maxBytes
            return Array(state.fetchers.values)
        }
        for fetcher in fetchers {
            fetcher.eventLoop.executeInlineOrEnqueue {
                fetcher.update(maxWait: maxWait, maxBytes: maxBytes)
            }
        }
    }

    func close() {
        let fetchers = state.withLock { state -> [ReplicaFetcher] in
            state.isClosed = true
            defer { state.fetchers = [:] }
            return Array(state.fetchers.values)
        }
        for fetcher in fetchers { fetcher.eventLoop.executeInlineOrEnqueue { fetcher.close() } }
    }
}
