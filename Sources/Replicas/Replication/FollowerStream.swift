package import Essentials
import NIOCore
import NodeCore
import Replication
import Synchronization

/// Where a follower's answers go; used on the event loop of its connection.
package protocol FollowerConnection: AnyObject {
    func send(_ answers: [FollowerAnswer])

    /// Whether little waits to be sent; if not, `FollowerStream.becameWritable` follows.
    var isWritable: Bool { get }

    /// No more answers come.
    func end(because reason: Failure?)
}

/// All that one follower replicates from the partitions that this broker leads, until either side ends it.
///
/// Its partitions may live on several event loops; each loop's share is a `FollowerFeed`.
package final class FollowerStream: @unchecked Sendable {
    // Sendable: but for `heard`, everything that is not constant is touched on `eventLoop` only.

    let follower: NodeID
    let brokerEpoch: BrokerEpoch
    /// That of the follower's connection.
    let eventLoop: any EventLoop
    private let replicas: ReplicaManager
    private let connection: any FollowerConnection
    private let onEnd: (FollowerStream) -> Void
    private var feeds: [ObjectIdentifier: (feed: FollowerFeed, sentBytes: Int)] = [:]
    private var isOver = false
    // Atomic: what this stream has read and not yet handed out must not follow what a newer one tells.
    private let hasSuccessor = Atomic<Bool>(false)
    // Atomic, because the leaders on all loops want to know when the follower's last message came.
    private let heard: Atomic<Int64>
    // Atomic for the same reason.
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

    /// How fast replicas that are being added copy from this broker.
    var copyThrottle: CopyThrottle { replicas.environment.copySpeed.fromHere }

    /// When the follower was last known to run, and to have told all that there is to tell.
    var heardAt: MonotonicTime { MonotonicTime(nanoseconds: heard.load(ordering: .relaxed)) }

    /// How many record bytes clients read from the follower a second.
    package var servedBytes: Int64 { served.load(ordering: .relaxed) }

    /// Whether the follower has begun another stream; nothing of this one counts any more.
    var isSuperseded: Bool { hasSuccessor.load(ordering: .acquiring) }

    /// From any thread, before the newer stream's first message is taken.
    func supersede() {
        hasSuccessor.store(true, ordering: .releasing)
        eventLoop.runNow { self.end() }
    }

    /// The follower tells what has changed; nothing, if all that it told last still holds.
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
        // All loops together may send ahead what one follower has allowed.
        let maxBytes = request.maxBytes / max(1, feeds.count)
        for (shard, (feed, _)) in feeds {
            let words = shares[shard] ?? []
            guard !words.isEmpty || feeds.count > count else { continue }
            feed.eventLoop.runNow { feed.take(words, maxBytes: maxBytes) }
        }
    }

    /// A loop has something for the follower.
    ///
    /// - Parameter size: counted until the connection takes more.
    func deliver(_ answers: [FollowerAnswer], size: Int, from shard: ReplicaShard) {
        eventLoop.preconditionInEventLoop()
        guard !isOver else { return }
        connection.send(answers)
        feeds[ObjectIdentifier(shard)]?.sentBytes += size
        if connection.isWritable { becameWritable() }
    }

    /// Little waits to be sent any more, so the loops may go on.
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
