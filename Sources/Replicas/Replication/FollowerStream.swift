package import Essentials
import NIOCore
import NodeCore
import Replication
import Synchronization

/// The connection to a follower; used on its event loop only.
package protocol FollowerConnection: AnyObject {
    func send(_ responses: [FollowerResponse])

    /// Whether the send buffer has space; if not, `FollowerStream.becameWritable` follows.
    var isWritable: Bool { get }

    func end(because reason: Failure?)
}

/// One of a follower's replication streams, with a `FollowerFeed` for each event loop that has some of its partitions.
///
/// Between brokers with the same number of event loops, that is one feed.
package final class FollowerStream: @unchecked Sendable {
    // Sendable: mutable state other than the atomics is used on `eventLoop` only.

    let follower: NodeID
    let brokerEpoch: BrokerEpoch
    /// See `ReplicaFetchRequest.streamID`.
    let id: Int
    /// The event loop of the connection.
    let eventLoop: any EventLoop
    private let replicas: ReplicaManager
    private let connection: any FollowerConnection
    private let onEnd: (FollowerStream) -> Void
    private var feeds: [ObjectIdentifier: (feed: FollowerFeed, sentBytes: Int)] = [:]
    private var isClosed = false
    // Atomic, so that no event loop applies an update of this stream after one of a newer stream.
    private let hasSuccessor = Atomic<Bool>(false)
    // These two are atomic because leaders on all event loops read them.
    private let lastContactNanoseconds: Atomic<Int64>
    private let servedBytesPerSecond = Atomic<Int64>(0)

    /// - Parameter onEnd: called once.
    init(
        of follower: NodeID, brokerEpoch: BrokerEpoch, id: Int, from replicas: ReplicaManager,
        over connection: any FollowerConnection, on eventLoop: any EventLoop,
        onEnd: @escaping (FollowerStream) -> Void
    ) {
        self.follower = follower
        self.brokerEpoch = brokerEpoch
        self.id = id
        self.replicas = replicas
        self.connection = connection
        self.eventLoop = eventLoop
        self.onEnd = onEnd
        lastContactNanoseconds = Atomic(SystemClock.now.nanoseconds)
    }

    /// The replication throttle for replicas that copy from this broker.
    var throttle: ReplicationThrottle { replicas.environment.throttles.leader }

    /// When the follower last confirmed that it is alive and that its reported positions are current.
    var lastContact: MonotonicTime {
        MonotonicTime(nanoseconds: lastContactNanoseconds.load(ordering: .relaxed))
    }

    /// The record bytes per second that clients read from the follower.
    package var servedBytes: Int64 { servedBytesPerSecond.load(ordering: .relaxed) }

    /// Whether the follower has opened a newer stream, so that this one's updates are ignored.
    var isSuperseded: Bool { hasSuccessor.load(ordering: .acquiring) }

    /// Ends the stream from any thread; call it before handling the newer stream's first message.
    func supersede() {
        hasSuccessor.store(true, ordering: .releasing)
        eventLoop.executeInlineOrEnqueue { self.end() }
    }

    /// Handles the follower's updates; a request without any is a heartbeat.
    package func handle(_ request: ReplicaFetchRequest) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        lastContactNanoseconds.store(SystemClock.now.nanoseconds, ordering: .relaxed)
        servedBytesPerSecond.store(request.servedBytes, ordering: .relaxed)
        var byShard: [ObjectIdentifier: [FollowerFeed.Update]] = [:]
        var unknown: [FollowerResponse] = []
        for update in request.updates {
            let position = update.position
            let fetch = FollowerFetch(
                follower: follower, brokerEpoch: request.brokerEpoch,
                leaderEpoch: position.leaderEpoch, position: position.offset,
                lastFetchedEpoch: position.lastFetchedEpoch, durableEnd: position.durableEnd,
                logStartOffset: position.logStartOffset, highWatermark: position.highWatermark)
            if let replica = replicas.replica(update.id) {
                byShard[ObjectIdentifier(replica.shard), default: []].append(
                    FollowerFeed.Update(
                        replica: replica, fetch: fetch, fetchID: update.fetchID,
                        isLeaving: update.isLeaving, credit: update.credit))
            } else if !update.isLeaving {
                var response = FollowerResponse.failure(update.id, fetch, .unknownTopicOrPartition)
                response.fetchID = update.fetchID
                unknown.append(response)
            }
        }
        if !unknown.isEmpty { connection.send(unknown) }
        let count = feeds.count
        for (shard, updates) in byShard where feeds[shard] == nil {
            guard let first = updates.first else { continue }
            feeds[shard] = (FollowerFeed(of: self, from: first.replica.shard), 0)
        }
        // The event loops share the follower's limit.
        let maxBytes = request.maxBytes / max(1, feeds.count)
        for (shard, (feed, _)) in feeds {
            let updates = byShard[shard] ?? []
            guard !updates.isEmpty || feeds.count > count else { continue }
            feed.eventLoop.executeInlineOrEnqueue { feed.handle(updates, maxBytes: maxBytes) }
        }
    }

    /// Sends one feed's responses; `size` counts as unsent until the connection is writable.
    func deliver(_ responses: [FollowerResponse], size: Int, from shard: ReplicaShard) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        connection.send(responses)
        feeds[ObjectIdentifier(shard)]?.sentBytes += size
        if connection.isWritable { becameWritable() }
    }

    /// Credits the sent bytes to the feeds, so that they resume.
    package func becameWritable() {
        eventLoop.preconditionInEventLoop()
        for (shard, entry) in feeds where entry.sentBytes >= FollowerFeed.creditStep {
            feeds[shard]?.sentBytes = 0
            entry.feed.eventLoop.executeInlineOrEnqueue { entry.feed.sent(entry.sentBytes) }
        }
    }

    package func end(because reason: Failure? = nil) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        isClosed = true
        for (feed, _) in feeds.values { feed.eventLoop.executeInlineOrEnqueue { feed.end() } }
        feeds = [:]
        onEnd(self)
        connection.end(because: reason)
    }
}
