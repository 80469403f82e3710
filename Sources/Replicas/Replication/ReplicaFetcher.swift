import Essentials
import Logging
import NIOCore
import NodeCore
import Replication

/// Follows one leader broker, for all partitions that this broker replicates from it.
///
/// On its own loop. It asks for each partition apart: an answer goes to the replica's loop, and once that has taken it
/// in, the next question goes out with the replica's new position. What several partitions have to say in one turn of
/// the loop is one message, and a partition where nothing happens is in none. Replicas that are being added ask when
/// it is their turn; the leader hears nothing of one that has yet to begin.
final class ReplicaFetcher: @unchecked Sendable {
    // Sendable: everything but the constants is touched on `eventLoop` only.

    struct Options: Sendable {
        var clusterID: String
        var nodeID: NodeID
        /// Twice as often the leader hears that this broker is there (`replica.fetch.wait.max.ms`).
        var maxWait = Duration.milliseconds(500)
        /// The most that the leader sends ahead (`replica.fetch.response.max.bytes`).
        var maxBytes = 10 << 20
        /// How long to wait after a lost connection at first, and at most when that happens again and again.
        ///
        /// A new leader's followers often hear of the election some milliseconds before it does, and writes wait for them.
        var backoff = Duration.milliseconds(5)
        var maxBackoff = Duration.milliseconds(500)
        /// The same for a partition that the leader does not serve, or that could not take what it got.
        var maxPartitionBackoff = Duration.seconds(1)
        /// How long a partition is left out whose disk is full, unless there is room earlier.
        var fullBackoff = Duration.seconds(5)
    }

    private struct Followed {
        var replica: Replica
        /// Where the replica is, as the leader was told last or is about to be told.
        var position: PartitionFollower.Position
        /// The number of the last question that this connection brought to the leader; 0 for none.
        var question: UInt64 = 0
        /// Whether the leader owes an answer to it; not while one is dealt with, a pause lasts, or others copy.
        var isAsking = false
        /// How often in a row nothing came of it.
        var failures = 0
    }

    /// The way to the leader.
    private enum Link {
        /// There is no address yet, or nothing to follow.
        case none
        case open(any LeaderConnection, number: UInt64, BrokerEpoch)
        /// The last one was lost a moment ago.
        case lost(Scheduled<Void>)
        /// Nothing is fetched any more.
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
    /// How many connections in a row were lost before anything came.
    private var lostConnections = 0
    private var followed: [TopicPartition: Followed] = [:]
    private var questions: UInt64 = 0
    /// The partitions of which the leader is to be told at the end of this turn of the loop.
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

    // MARK: What to follow

    func setAddress(host: String, port: Int) {
        eventLoop.preconditionInEventLoop()
        if let address, address == (host, port) { return }
        address = (host, port)
        hangUp()
        connectIfWanted()
    }

    /// The next message says so.
    func update(maxWait: Duration, maxBytes: Int) {
        eventLoop.preconditionInEventLoop()
        options.maxWait = maxWait
        options.maxBytes = maxBytes
        guard case .open = link else { return }
        beat?.cancel()
        startBeat()
    }

    /// - Parameter isCopying: whether the replica is being added, so that nobody waits for it.
    func follow(_ replica: Replica, position: PartitionFollower.Position, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        if case .closed = link { return }
        turns.remove(replica.id)
        if isCopying { turns.add(replica.id) }
        followed[replica.id] = Followed(replica: replica, position: position)
        tell(replica.id, position)
        connectIfWanted()
    }

    /// The replica is in sync by now, or has to copy again.
    func update(_ id: TopicPartition, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        guard followed[id] != nil, turns.contains(id) != isCopying else { return }
        if isCopying {
            turns.add(id)
        } else if turns.remove(id) {
            ask(id)
        }
    }

    /// Forgets the partition, unless it is followed in a newer epoch already.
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
        // The leader knows nothing of what earlier connections told, and answers to those come no more.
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
            // Not within a call of the connection's own.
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
                "can't fetch from the leader, trying again",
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

    /// Where nobody listens the process is gone, and each attempt costs a word on every partition.
    private static let pauseOfTheDead = Duration.milliseconds(50)

    /// Records of a partition with more bytes than this keep the leader from sending ahead until they are appended.
    ///
    /// Of those with fewer there is one answer a partition at a time.
    private static let leastCounted = 16 << 10

    /// No `replica.lag.time.max.ms` is as short as this.
    private static let leastBeat = Duration.milliseconds(50)

    private static func pause(
        _ first: Duration, after failures: Int, limit: Duration
    ) -> Duration {
        Backoff(initial: first, limit: limit).pause(after: failures + 1)
    }

    /// Tells a leader that may hear nothing else that this broker is there, and that what it told still holds.
    private func startBeat() {
        let pause = TimeAmount.nanoseconds(max(options.maxWait / 2, Self.leastBeat).nanoseconds)
        beat = eventLoop.scheduleRepeatedTask(initialDelay: pause, delay: pause) { _ in
            guard case .open(_, _, let epoch) = self.link else { return }
            guard epoch == self.brokerEpoch(), !self.followed.isEmpty else {
                // As another incarnation this broker has to tell everything anew.
                self.hangUp()
                return self.connectIfWanted()
            }
            self.tellNews()
        }
    }

    // MARK: Telling and asking

    /// Tells the leader where a replica is, and asks for what comes next unless it owes an answer to that already.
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
        // Nobody waits to hear where it is.
        turns.want(id, hasBegun: position.offset > position.logStartOffset)
    }

    private func ask(_ id: TopicPartition) {
        // Otherwise all ask when there is a connection.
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
            // Of a replica that has yet to ask the leader knows nothing, and would take any word for a question.
            guard entry.question > 0 else { return nil }
            return FollowerWord(id: id, position: entry.position, question: entry.question)
        }
        news = []
        connection.tell(
            ReplicaFetchRequest(
                clusterID: options.clusterID, follower: options.nodeID, brokerEpoch: epoch,
                maxBytes: options.maxBytes, words: words, servedBytes: servedBytes))
    }

    /// What clients read from this broker; its replicas count that together.
    private var servedBytes: Int64 {
        followed.values.first?.replica.environment.servedBytes.rate(now: SystemClock.now) ?? 0
    }

    // MARK: Answers

    private func heard(_ news: LeaderNews, on number: UInt64) {
        eventLoop.preconditionInEventLoop()
        // A connection that was given up may have had something left to say.
        guard case .open(let connection, number, _) = link else { return }
        switch news {
        case .lost(let error):
            lost(error)
        case .answers(let answers, let size):
            if lostConnections > 0 {
                lostConnections = 0
                logger.info("fetching again", metadata: ["leader": "\(leader)"])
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
            // Otherwise the replica has moved on since, and has asked anew.
            guard let entry = followed[answer.id], entry.isAsking,
                entry.question == answer.question
            else { continue }
            // A newer high watermark alone leaves the question open.
            if !answer.content.isEmpty { followed[answer.id]?.isAsking = false }
            // A newer high watermark may come before records that are still being read.
            if case .batches(let bytes) = answer.content,
                bytes.readableBytes > 0 || entry.position.offset >= answer.highWatermark
            {
                turns.received(
                    answer.id, bytes: bytes.readableBytes, hasMore: answer.hasMore,
                    at: CopyProgress(offset: entry.position.offset, end: answer.highWatermark))
            }
            // Little need not count until it is appended: that would be one more way between two loops.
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

    /// A replica could not take in what it was given, or the leader does not serve it.
    func failed(_ id: TopicPartition, question: UInt64, isFull: Bool) {
        eventLoop.preconditionInEventLoop()
        // Otherwise it has moved on by itself, and asked.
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

    /// Replicas have something new, and all of it is durable where the leader waits for that.
    func settled(_ moved: [(TopicPartition, PartitionFollower.Position)]) {
        eventLoop.preconditionInEventLoop()
        for (id, position) in moved {
            guard let entry = followed[id] else { continue }
            followed[id]?.failures = 0
            // The leader knows which high watermark it has told.
            var known = entry.position
            known.highWatermark = position.highWatermark
            if !entry.isAsking || known != position { tell(id, position) }
        }
    }

    /// A replica has moved on without an answer from the leader, or wants to hear again what the leader has told.
    func moved(_ id: TopicPartition, to position: PartitionFollower.Position) {
        eventLoop.preconditionInEventLoop()
        tell(id, position)
    }
}
