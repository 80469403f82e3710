package import Essentials
import NIOCore
import NodeCore
import Replication
import Synchronization

/// The connection to a follower; used on its event loop only.
package protocol FollowerConnection: AnyObject {
    func send(_ answers: [FollowerAnswer])

    /// Whether the send buffer has space; if not, `FollowerStream.becameWritable` follows.
    var isWritable: Bool { get }

    func end(because reason: Failure?)
}

/// One follower's replication stream for all partitions that this broker leads, with a `FollowerFeed` per event loop.
package final class FollowerStream: @unchecked Sendable {
    // Sendable: mutable state other than the atomics is used on `eventLoop` only.

    let follower: NodeID
    let brokerEpoch: BrokerEpoch
    /// The event loop of the connection.
    let eventLoop: any EventLoop
    private let replicas: ReplicaManager
    private let connection: any FollowerConnection
    private let onEnd: (FollowerStream) -> Void
    private var feeds: [ObjectIdentifier: (feed: FollowerFeed, sentBytes: Int)] = [:]
    private var isOver = false
    // Atomic, so that no event loop applies an update of this stream after one of a newer stream.
    private let hasSuccessor = Atomic<Bool>(false)
    // These two are atomic because leaders on all event loops read them.
    private let heard: Atomic<Int64>
    private let served = Atomic<Int64>(0)

    /// - Parameter onEnd: called once.
    init(
        of follower: NodeID, brokerEpoch: BrokerEpoch, from replicas: ReplicaManager,
        over connection: any FollowerConnection, on eventLoop: any EventLoop,
        onEnd: @escaping (FollowerStream) -> Void
    ) {
        self.follower = follower
        self.brokerEpoch = brokerEpoch
        self.replicas = replicas
        self.connection = connection
        self.eventLoop = eventLoop
        self.onEnd = onEnd
        heard = Atomic(SystemClock.now.nanoseconds)
    }

    /// The replication throttle for replicas that copy from this broker.
    var copyThrottle: CopyThrottle { replicas.environment.copySpeed.fromHere }

    /// When the follower last confirmed that it is alive and that its reported positions are current.
    var heardAt: MonotonicTime { MonotonicTime(nanoseconds: heard.load(ordering: .relaxed)) }

    /// The record bytes per second that clients read from the follower.
    package var servedBytes: Int64 { served.load(ordering: .relaxed) }

    /// Whether the follower has opened a newer stream, so that this one's updates are ignored.
    var isSuperseded: Bool { hasSuccessor.load(ordering: .acquiring) }

    /// Ends the stream from any thread; call it before handling the newer stream's first message.
    func supersede() {
        hasSuccessor.store(true, ordering: .releasing)
        eventLoop.runNow { self.end() }
    }

    /// Handles the follower's updates; a request without any is a heartbeat.
    package func take(_ request: ReplicaFetchRequest) {
        eventLoop.preconditionInEventLoop()
        guard !isOver else { return }
        heard.store(SystemClock.now.nanoseconds, ordering: .relaxed)
        served.store(request.servedBytes, ordering: .relaxed)
        var shares: [ObjectIdentifier: [FollowerFeed.Word]] = [:]
        var unknown: [FollowerAnswer] = []
        for word in request.words {
            let position = word.position
            let fetch = FollowerFetch(
                follower: follower, brokerEpoch: request.brokerEpoch,
                leaderEpoch: position.leaderEpoch, position: position.offset,
                lastFetchedEpoch: position.lastFetchedEpoch, durableEnd: position.durableEnd,
                logStartOffset: position.logStartOffset, highWatermark: position.highWatermark)
            if let replica = replicas.replica(word.id) {
                shares[ObjectIdentifier(replica.shard), default: []].append(
                    FollowerFeed.Word(
                        replica: replica, fetch: fetch, question: word.question,
                        isLeaving: word.isLeaving))
            } else if !word.isLeaving {
                var answer = FollowerAnswer.failure(word.id, fetch, .unknownTopicOrPartition)
                answer.question = word.question
                unknown.append(answer)
            }
        }
        if !unknown.isEmpty { connection.send(unknown) }
        let count = feeds.count
        for (shard, words) in shares where feeds[shard] == nil {
            guard let first = words.first else { continue }
            feeds[shard] = (FollowerFeed(of: self, from: first.replica.shard), 0)
        }
        // The event loops share the follower's limit.
        let maxBytes = request.maxBytes / max(1, feeds.count)
        for (shard, (feed, _)) in feeds {
            let words = shares[shard] ?? []
            guard !words.isEmpty || feeds.count > count else { continue }
            feed.eventLoop.runNow { feed.take(words, maxBytes: maxBytes) }
        }
    }

    /// Sends one feed's responses; `size` counts as unsent until the connection is writable.
    func deliver(_ answers: [FollowerAnswer], size: Int, from shard: ReplicaShard) {
        eventLoop.preconditionInEventLoop()
        guard !isOver else { return }
        connection.send(answers)
        feeds[ObjectIdentifier(shard)]?.sentBytes += size
        if connection.isWritable { becameWritable() }
    }

    /// Credits the sent bytes to the feeds, so that they resume.
    package func becameWritable() {
        eventLoop.preconditionInEventLoop()
        for (shard, entry) in feeds where entry.sentBytes >= FollowerFeed.creditStep {
            feeds[shard]?.sentBytes = 0
            entry.feed.eventLoop.runNow { entry.feed.sent(entry.sentBytes) }
        }
    }

    package func end(because reason: Failure? = nil) {
        eventLoop.preconditionInEventLoop()
        guard !isOver else { return }
        isOver = true
        for (feed, _) in feeds.values { feed.eventLoop.runNow { feed.end() } }
        feeds = [:]
        onEnd(self)
        connection.end(because: reason)
    }
}
