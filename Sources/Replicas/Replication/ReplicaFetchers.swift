import Configuration
import Essentials
import Logging
import NIOCore
import NodeCore
import Replication
import Synchronization

/// A broker's fetchers, one per leader broker.
final class ReplicaFetchers: Sendable {
    private struct State {
        var fetchers: [NodeID: ReplicaFetcher] = [:]
        var contacts: [NodeID: LeaderContact] = [:]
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

    /// - Parameter isCopying: whether the replica is being added, and so is throttled.
    func follow(
        _ replica: Replica, leader: NodeID, position: PartitionFollower.Position,
        isCopying: Bool = false
    ) {
        let (fetcher, isNew) = state.withLock { state -> (ReplicaFetcher?, Bool) in
            guard !state.isClosed else { return (nil, false) }
            if let fetcher = state.fetchers[leader] { return (fetcher, false) }
            let contact = LeaderContact(now: SystemClock.now)
            let fetcher = ReplicaFetcher(
                leader: leader, eventLoop: eventLoops[state.fetchers.count % eventLoops.count],
                options: state.options, throttle: throttle, connect: contact.observing(connect),
                brokerEpoch: brokerEpoch, logger: logger)
            state.fetchers[leader] = fetcher
            state.contacts[leader] = contact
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
        guard let fetcher = state.withLock({ $0.fetchers[leader] }) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.unfollow(id, leaderEpoch: leaderEpoch) }
    }

    /// Starts or stops throttling a replica.
    func update(_ id: TopicPartition, leader: NodeID, isCopying: Bool) {
        guard let fetcher = state.withLock({ $0.fetchers[leader] }) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.update(id, isCopying: isCopying) }
    }

    func reportPosition(
        _ id: TopicPartition, leader: NodeID, to position: PartitionFollower.Position
    ) {
        guard let fetcher = state.withLock({ $0.fetchers[leader] }) else { return }
        fetcher.eventLoop.executeInlineOrEnqueue { fetcher.reportPosition(id, to: position) }
    }

    /// Returns how long this broker has been disconnected from `leader`; zero while it is connected.
    func timeDisconnected(of leader: NodeID, now: MonotonicTime) -> Duration {
        state.withLock { $0.contacts[leader] }?.timeDisconnected(now: now) ?? .zero
    }

    func update(addresses: [NodeID: Endpoint]) {
        let fetchers = state.withLock { state -> [NodeID: ReplicaFetcher] in
            state.addresses = addresses
            return state.fetchers
        }
        for (leader, fetcher) in fetchers {
            guard let address = addresses[leader] else { continue }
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
