import Essentials
import Logging
import NIOCore
import NodeCore
import Replication

/// Fetches all partitions that this broker replicates from one leader broker.
///
/// Each partition has its own fetch: the response goes to the replica's event loop, and after the append the next fetch
/// carries the new position. The updates of one turn of the fetcher's loop share a message, and idle partitions send
/// none. Replicas that are being added fetch when the throttle allows, and the leader does not know of them before.
final class ReplicaFetcher: @unchecked Sendable {
    // Sendable: mutable state is used on `eventLoop` only.

    struct Options: Sendable {
        var clusterID: String
        var nodeID: NodeID
        /// Twice the heartbeat interval (`replica.fetch.wait.max.ms`).
        var maxWait = Duration.milliseconds(500)
        /// The most bytes that the leader sends ahead (`replica.fetch.response.max.bytes`).
        var maxBytes = 10 << 20
        /// The initial reconnect backoff, which is short because followers may learn of an election before the leader.
        var backoff = Duration.milliseconds(5)
        var maxBackoff = Duration.milliseconds(500)
        /// The maximum backoff of a partition whose fetch or append has failed.
        var maxPartitionBackoff = Duration.seconds(1)
        /// The backoff of a partition whose disk is full; free space ends it early.
        var fullBackoff = Duration.seconds(5)
    }

    private struct Followed {
        var replica: Replica
        /// The position that was last reported to the leader, or is about to be.
        var position: PartitionFollower.Position
        /// The id of the last fetch on this connection; 0 for none.
        var question: UInt64 = 0
        /// Whether that fetch awaits its response; false during an append, a backoff or throttling.
        var isAsking = false
        /// The number of consecutive failures.
        var failures = 0
    }

    private enum Link {
        /// There is no address yet, or nothing to follow.
        case none
        case open(any LeaderConnection, number: UInt64, BrokerEpoch)
        /// Waiting to reconnect.
        case lost(Scheduled<Void>)
        case closed
    }

    let leader: NodeID
    let eventLoop: any EventLoop
    private var options: Options
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let logger: Logger
    private let connect: ConnectToLeader
    private var address: (host: String, port: Int)?
    private var link = Link.none
    private var connections: UInt64 = 0
    /// The number of consecutive connections that were lost without a response.
    private var lostConnections = 0
    private var followed: [TopicPartition: Followed] = [:]
    private var questions: UInt64 = 0
    /// The partitions to report to the leader at the end of this turn of the event loop.
    private var news: Set<TopicPartition> = []
    private var isTelling = false
    private var beat: RepeatedTask?
    private let copies: CopyThrottle
    private lazy var turns = CopyTurns(copies, on: eventLoop) { [weak self] in self?.ask($0) }

    init(
        leader: NodeID, eventLoop: any EventLoop, options: Options, copies: CopyThrottle,
        connect: @escaping ConnectToLeader,
        brokerEpoch: @escaping @Sendable () -> BrokerEpoch, logger: Logger
    ) {
        self.leader = leader
        self.eventLoop = eventLoop
        self.options = options
        self.copies = copies
        self.connect = connect
        self.brokerEpoch = brokerEpoch
        self.logger = logger
    }

    // MARK: Partitions

    func setAddress(host: String, port: Int) {
        eventLoop.preconditionInEventLoop()
        if let address, address == (host, port) { return }
        address = (host, port)
        hangUp()
        connectIfWanted()
    }

    /// Applies new limits from the next message on.
    func update(maxWait: Duration, maxBytes: Int) {
        eventLoop.preconditionInEventLoop()
        options.maxWait = maxWait
        options.maxBytes = maxBytes
        guard case .open = link else { return }
        beat?.cancel()
        startBeat()
    }

    /// - Parameter isCopying: whether the replica is being added, and so is throttled.
    func follow(_ replica: Replica, position: PartitionFollower.Position, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        if case .closed = link { return }
        turns.remove(replica.id)
        if isCopying { turns.add(replica.id) }
        followed[replica.id] = Followed(replica: replica, position: position)
        tell(replica.id, position)
        connectIfWanted()
    }

    /// Starts or stops throttling a replica.
    func update(_ id: TopicPartition, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        guard followed[id] != nil, turns.contains(id) != isCopying else { return }
        if isCopying {
            turns.add(id)
        } else if turns.remove(id) {
            ask(id)
        }
    }

    /// Stops fetching the partition, unless it is already followed in a newer epoch.
    func unfollow(_ id: TopicPartition, leaderEpoch: LeaderEpoch) {
        eventLoop.preconditionInEventLoop()
        guard let entry = followed[id], entry.position.leaderEpoch <= leaderEpoch else { return }
        followed[id] = nil
        turns.remove(id)
        tellSoon(of: id)
    }

    func close() {
        eventLoop.preconditionInEventLoop()
        hangUp()
        turns.restAll()
        link = .closed
        followed = [:]
    }

    // MARK: The connection

    private func connectIfWanted() {
        guard case .none = link, let address, !followed.isEmpty else { return }
        connections += 1
        let number = connections
        let connection = connect(address.host, address.port, eventLoop) { [self] news in
            heard(news, on: number)
        }
        link = .open(connection, number: number, brokerEpoch())
        // The leader keeps no state of earlier connections, and their responses never arrive.
        for id in followed.keys {
            followed[id]?.question = 0
            followed[id]?.isAsking = false
        }
        for (id, entry) in followed { tell(id, entry.position) }
        startBeat()
    }

    private func hangUp() {
        switch link {
        case .none, .closed: return
        case .open(let connection, _, _):
            // Deferred, because this may run inside a callback of the connection.
            eventLoop.execute { connection.close() }
        case .lost(let timer): timer.cancel()
        }
        link = .none
        news = []
        turns.restAll()
        beat?.cancel()
        beat = nil
    }

    private func lost(_ error: Failure) {
        if lostConnections == 0 {
            logger.warning(
                "failed to fetch from the leader; retrying",
                metadata: ["leader": "\(leader)", "error": "\(error)"])
        }
        hangUp()
        let first =
            error.isConnectionRefused
            ? max(options.backoff, Self.pauseOfTheDead) : options.backoff
        let pause = Self.pause(first, after: lostConnections, limit: options.maxBackoff)
        lostConnections += 1
        link = .lost(
            eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(pause.nanoseconds)) {
                self.link = .none
                self.connectIfWanted()
            })
    }

    /// A refused connection means that the process is gone, and each attempt encodes every partition.
    private static let pauseOfTheDead = Duration.milliseconds(50)

    /// Larger responses hold the flow control window until they are appended; a partition has one smaller one at most.
    private static let leastCounted = 16 << 10

    /// Shorter than any `replica.lag.time.max.ms`.
    private static let leastBeat = Duration.milliseconds(50)

    private static func pause(
        _ first: Duration, after failures: Int, limit: Duration
    ) -> Duration {
        Backoff(initial: first, limit: limit).pause(after: failures + 1)
    }

    /// Starts the heartbeats, which confirm that this broker is alive and that its reported positions still hold.
    private func startBeat() {
        let pause = TimeAmount.nanoseconds(max(options.maxWait / 2, Self.leastBeat).nanoseconds)
        beat = eventLoop.scheduleRepeatedTask(initialDelay: pause, delay: pause) { _ in
            guard case .open(_, _, let epoch) = self.link else { return }
            guard epoch == self.brokerEpoch(), !self.followed.isEmpty else {
                // With a new broker epoch, all positions must be reported again.
                self.hangUp()
                return self.connectIfWanted()
            }
            self.tellNews()
        }
    }

    // MARK: Requests

    /// Reports a replica's position, and fetches from there unless such a fetch is already pending.
    private func tell(_ id: TopicPartition, _ position: PartitionFollower.Position) {
        guard let entry = followed[id], entry.position.leaderEpoch == position.leaderEpoch else {
            return
        }
        let isElsewhere =
            entry.position.offset != position.offset
            || entry.position.lastFetchedEpoch != position.lastFetchedEpoch
        followed[id]?.position = position
        guard !entry.isAsking || isElsewhere else { return tellSoon(of: id) }
        followed[id]?.isAsking = false
        guard turns.contains(id) else { return ask(id) }
        // No write waits for the position of a throttled replica.
        turns.want(id, hasBegun: position.offset > position.logStartOffset)
    }

    private func ask(_ id: TopicPartition) {
        // Without a connection, every partition fetches after the reconnect.
        guard case .open = link, followed[id] != nil else { return }
        questions += 1
        followed[id]?.question = questions
        followed[id]?.isAsking = true
        tellSoon(of: id)
    }

    private func tellSoon(of id: TopicPartition) {
        guard case .open = link else { return }
        news.insert(id)
        guard !isTelling else { return }
        isTelling = true
        eventLoop.assumeIsolated().execute {
            self.isTelling = false
            if !self.news.isEmpty { self.tellNews() }
        }
    }

    private func tellNews() {
        guard case .open(let connection, _, let epoch) = link else { return }
        let words = news.compactMap { id -> FollowerWord? in
            guard let entry = followed[id] else { return FollowerWord(leaving: id) }
            // The leader does not know a replica before its first fetch, and would take any update for one.
            guard entry.question > 0 else { return nil }
            return FollowerWord(id: id, position: entry.position, question: entry.question)
        }
        news = []
        connection.tell(
            ReplicaFetchRequest(
                clusterID: options.clusterID, follower: options.nodeID, brokerEpoch: epoch,
                maxBytes: options.maxBytes, words: words, servedBytes: servedBytes))
    }

    /// The bytes per second that clients read from this broker, which all replicas count together.
    private var servedBytes: Int64 {
        followed.values.first?.replica.environment.servedBytes.rate(now: SystemClock.now) ?? 0
    }

    // MARK: Responses

    private func heard(_ news: LeaderNews, on number: UInt64) {
        eventLoop.preconditionInEventLoop()
        // Ignore late events of a closed connection.
        guard case .open(let connection, number, _) = link else { return }
        switch news {
        case .lost(let error):
            lost(error)
        case .answers(let answers, let size):
            if lostConnections > 0 {
                lostConnections = 0
                logger.info("fetching from the leader again", metadata: ["leader": "\(leader)"])
            }
            take(answers, size: size, from: connection)
        }
    }

    private func take(
        _ answers: [FollowerAnswer], size: Int, from connection: any LeaderConnection
    ) {
        var shares: [ObjectIdentifier: [FollowerDelivery]] = [:]
        var unread = size
        for answer in answers {
            // P9: only the response to the latest fetch counts; the replica may have moved since an older one.
            guard let entry = followed[answer.id], entry.isAsking,
                entry.question == answer.question
            else { continue }
            // A high watermark update alone leaves the fetch pending.
            if !answer.content.isEmpty { followed[answer.id]?.isAsking = false }
            // A newer high watermark may come before records that are still being read.
            if case .batches(let bytes) = answer.content,
                bytes.readableBytes > 0 || entry.position.offset >= answer.highWatermark
            {
                turns.received(
                    answer.id, bytes: bytes.readableBytes, hasMore: answer.hasMore,
                    at: CopyProgress(offset: entry.position.offset, end: answer.highWatermark))
            }
            // Small responses release the window at once, which saves a hop between event loops.
            let isCounted = answer.content.byteCount > Self.leastCounted
            if isCounted { unread -= answer.content.byteCount }
            shares[ObjectIdentifier(entry.replica.shard), default: []].append(
                FollowerDelivery(
                    replica: entry.replica, question: answer.question, asked: entry.position,
                    leaderEpoch: answer.leaderEpoch, fetchOffset: answer.fetchOffset,
                    highWatermark: answer.highWatermark, logStartOffset: answer.logStartOffset,
                    hasMore: answer.hasMore, content: answer.content, isCounted: isCounted))
        }
        connection.taken(unread)
        for deliveries in shares.values {
            guard let eventLoop = deliveries.first?.replica.eventLoop else { continue }
            let round = ReplicaFetchRound(
                fetcher: self, connection: connection, deliveries: deliveries)
            eventLoop.runNow { round.run() }
        }
    }

    /// Backs off after a replica's fetch or append has failed.
    func failed(_ id: TopicPartition, question: UInt64, isFull: Bool) {
        eventLoop.preconditionInEventLoop()
        // Otherwise the replica has sent a newer fetch meanwhile.
        guard let entry = followed[id], !entry.isAsking || entry.question == question else {
            return
        }
        followed[id]?.isAsking = false
        followed[id]?.failures += 1
        turns.failed(id)
        let pause =
            isFull
            ? options.fullBackoff
            : Self.pause(
                options.backoff, after: entry.failures, limit: options.maxPartitionBackoff)
        eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(pause.nanoseconds)) {
            guard let entry = self.followed[id], !entry.isAsking else { return }
            self.tell(id, entry.position)
        }
    }

    /// Reports the positions of replicas whose appends are as durable as the leader requires.
    func settled(_ moved: [(TopicPartition, PartitionFollower.Position)]) {
        eventLoop.preconditionInEventLoop()
        for (id, position) in moved {
            guard let entry = followed[id] else { continue }
            followed[id]?.failures = 0
            // The leader knows which high watermark it has sent.
            var known = entry.position
            known.highWatermark = position.highWatermark
            if !entry.isAsking || known != position { tell(id, position) }
        }
    }

    /// Reports a position that has changed without a response, or asks the leader to resend its state.
    func moved(_ id: TopicPartition, to position: PartitionFollower.Position) {
        eventLoop.preconditionInEventLoop()
        tell(id, position)
    }
}
