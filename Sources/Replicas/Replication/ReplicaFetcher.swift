import Essentials
import Logging
import NIOCore
import NodeCore
import Replication

/// Fetches the partitions of one event loop that this broker replicates from one leader broker.
///
/// Each partition has its own fetch, which stays open while it has credit. The replica appends a response at once, and
/// its position is reported when the records are durable. The updates of one turn of the loop share a message, and idle
/// partitions send none. Replicas that are being added fetch when the throttle allows, and the leader does not know of
/// them before.
final class ReplicaFetcher: @unchecked Sendable {
    // Sendable: mutable state is used on `eventLoop` only.

    struct Options: Sendable {
        var clusterID: String
        var nodeID: NodeID
        /// Twice the heartbeat interval (`replica.fetch.wait.max.ms`).
        var maxWait = Duration.milliseconds(500)
        /// The most bytes that the leader reads ahead for all event loops (`replica.fetch.response.max.bytes`).
        var maxBytes = 10 << 20
        /// The initial reconnect backoff, which is short because followers may learn of an election before the leader.
        var backoff = Duration.milliseconds(5)
        var maxBackoff = Duration.milliseconds(500)
        /// The maximum backoff of a partition whose fetch or append has failed.
        var maxPartitionBackoff = Duration.seconds(1)
        /// The backoff of a partition whose disk is full; free space ends it early.
        var fullBackoff = Duration.seconds(5)
    }

    private struct PartitionFetchState {
        var replica: Replica
        /// The replica's position, which the next update reports.
        var position: PartitionFollower.Position
        /// The id of the last fetch on this connection; 0 for none.
        var fetchID: UInt64 = 0
        /// Whether that fetch awaits its response; false during a flush without credit, a backoff or throttling.
        var isFetchPending = false
        /// Whether that fetch has stayed open after a response with records.
        var isStreaming = false
        /// The number of consecutive failures.
        var failures = 0
    }

    private enum ConnectionState {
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
    /// The index of `eventLoop` among the broker's `streams.count` data event loops.
    private let shard: Int
    private let streams: LeaderStreams
    private let connect: ConnectToLeader
    let contact = LeaderContact(now: SystemClock.now)
    private var address: (host: String, port: Int)?
    private var connectionState = ConnectionState.none
    private var lastConnectionNumber: UInt64 = 0
    /// The number of consecutive connections that were lost without a response.
    private var lostConnections = 0
    private var fetchStates: [TopicPartition: PartitionFetchState] = [:]
    private var lastFetchID: UInt64 = 0
    /// The partitions to report to the leader at the end of this turn of the event loop.
    private var changedPartitions: Set<TopicPartition> = []
    private var isSendScheduled = false
    private var heartbeat: RepeatedTask?
    private let throttle: ReplicationThrottle
    private lazy var throttledFetches = ThrottledFetchScheduler(
        throttle, on: eventLoop, shard: shard, usage: streams.catchUpSlots
    ) { [weak self] in
        self?.fetch($0)
    }

    init(
        leader: NodeID, shard: Int, eventLoop: any EventLoop, options: Options,
        throttle: ReplicationThrottle,
        streams: LeaderStreams,
        brokerEpoch: @escaping @Sendable () -> BrokerEpoch, logger: Logger
    ) {
        self.leader = leader
        self.eventLoop = eventLoop
        self.options = options
        self.throttle = throttle
        self.shard = shard
        self.streams = streams
        connect = contact.observing(streams.connector(for: shard))
        self.brokerEpoch = brokerEpoch
        self.logger = logger
    }

    // MARK: Partitions

    func setAddress(host: String, port: Int) {
        eventLoop.preconditionInEventLoop()
        if let address, address == (host, port) { return }
        address = (host, port)
        disconnect()
        connectIfNeeded()
    }

    /// Applies new limits from the next message on.
    func update(maxWait: Duration, maxBytes: Int) {
        eventLoop.preconditionInEventLoop()
        options.maxWait = maxWait
        options.maxBytes = maxBytes
        guard case .open = connectionState else { return }
        heartbeat?.cancel()
        startHeartbeat()
    }

    /// - Parameter isCopying: whether the replica is being added, and so is throttled.
    func follow(_ replica: Replica, position: PartitionFollower.Position, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        if case .closed = connectionState { return }
        throttledFetches.remove(replica.id)
        if isCopying { throttledFetches.add(replica.id) }
        fetchStates[replica.id] = PartitionFetchState(replica: replica, position: position)
        report(replica.id, position)
        connectIfNeeded()
    }

    /// Starts or stops throttling a replica.
    func update(_ id: TopicPartition, isCopying: Bool) {
        eventLoop.preconditionInEventLoop()
        guard fetchStates[id] != nil, throttledFetches.contains(id) != isCopying else { return }
        if isCopying {
            throttledFetches.add(id)
        } else if throttledFetches.remove(id) {
            fetch(id)
        }
    }

    /// Stops fetching the partition, unless it is already followed in a newer epoch.
    func unfollow(_ id: TopicPartition, leaderEpoch: LeaderEpoch) {
        eventLoop.preconditionInEventLoop()
        guard let entry = fetchStates[id], entry.position.leaderEpoch <= leaderEpoch else { return }
        fetchStates[id] = nil
        throttledFetches.remove(id)
        scheduleUpdate(of: id)
    }

    func close() {
        eventLoop.preconditionInEventLoop()
        disconnect()
        throttledFetches.releaseAll()
        connectionState = .closed
        fetchStates = [:]
    }

    // MARK: The connection

    private func connectIfNeeded() {
        guard case .none = connectionState, let address, !fetchStates.isEmpty else { return }
        lastConnectionNumber += 1
        let number = lastConnectionNumber
        let connection = connect(address.host, address.port, eventLoop) { [self] event in
            handle(event, on: number)
        }
        connectionState = .open(connection, number: number, brokerEpoch())
        // The leader keeps no state of earlier connections, and their responses never arrive.
        for id in fetchStates.keys {
            fetchStates[id]?.fetchID = 0
            fetchStates[id]?.isFetchPending = false
        }
        for (id, entry) in fetchStates { report(id, entry.position) }
        startHeartbeat()
    }

    /// - Parameter isIdle: whether the leader was told that no partition is left.
    private func disconnect(isIdle: Bool = false) {
        switch connectionState {
        case .none, .closed: return
        case .open(let connection, _, _):
            // Deferred, because this may run inside a callback of the connection.
            eventLoop.execute { isIdle ? connection.leave() : connection.close() }
        case .lost(let timer): timer.cancel()
        }
        connectionState = .none
        changedPartitions = []
        throttledFetches.releaseAll()
        heartbeat?.cancel()
        heartbeat = nil
    }

    private func connectionLost(_ error: Failure) {
        if lostConnections == 0, streams.setFailing(true) {
            logger.warning(
                "failed to fetch from the leader; retrying",
                metadata: ["leader": "\(leader)", "error": "\(error)"])
        }
        disconnect()
        let first =
            error.isConnectionRefused
            ? max(options.backoff, Self.connectionRefusedBackoff) : options.backoff
        let delay = Self.backoff(first, after: lostConnections, limit: options.maxBackoff)
        lostConnections += 1
        connectionState = .lost(
            eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(delay.nanoseconds)) {
                self.connectionState = .none
                self.connectIfNeeded()
            })
    }

    /// A refused connection means that the process is gone, and each attempt encodes every partition.
    private static let connectionRefusedBackoff = Duration.milliseconds(50)

    /// A partition's credit; more would only delay the records of other partitions.
    private static let maxCredit = 2 << 20

    /// Shorter than any `replica.lag.time.max.ms`.
    private static let minHeartbeatInterval = Duration.milliseconds(50)

    private static func backoff(
        _ first: Duration, after failures: Int, limit: Duration
    ) -> Duration {
        Backoff(initial: first, limit: limit).delay(after: failures + 1)
    }

    /// Starts the heartbeats, which confirm that this broker is alive and that its reported positions still hold.
    private func startHeartbeat() {
        let delay = TimeAmount.nanoseconds(
            max(options.maxWait / 2, Self.minHeartbeatInterval).nanoseconds)
        heartbeat = eventLoop.scheduleRepeatedTask(initialDelay: delay, delay: delay) { _ in
            guard case .open(_, _, let epoch) = self.connectionState else { return }
            guard epoch == self.brokerEpoch(), !self.fetchStates.isEmpty else {
                // With a new broker epoch, all positions must be reported again.
                self.disconnect(isIdle: self.fetchStates.isEmpty && self.changedPartitions.isEmpty)
                return self.connectIfNeeded()
            }
            self.sendUpdates()
        }
    }

    // MARK: Requests

    /// Reports a replica's position, and fetches from there unless such a fetch is already pending.
    private func report(_ id: TopicPartition, _ position: PartitionFollower.Position) {
        guard let entry = fetchStates[id], entry.position.leaderEpoch == position.leaderEpoch else {
            return
        }
        // The leader expects the appends of an open fetch.
        let hasMoved =
            entry.isStreaming
            ? position.offset < entry.position.offset
            : entry.position.offset != position.offset
                || entry.position.lastFetchedEpoch != position.lastFetchedEpoch
        fetchStates[id]?.position = position
        guard !entry.isFetchPending || hasMoved else { return scheduleUpdate(of: id) }
        fetchStates[id]?.isFetchPending = false
        guard throttledFetches.contains(id) else { return fetch(id) }
        // No write waits for the position of a throttled replica.
        throttledFetches.requestFetch(id, hasStarted: position.offset > position.logStartOffset)
    }

    private func fetch(_ id: TopicPartition) {
        // Without a connection, every partition fetches after the reconnect.
        guard case .open = connectionState, fetchStates[id] != nil else { return }
        lastFetchID += 1
        fetchStates[id]?.fetchID = lastFetchID
        fetchStates[id]?.isFetchPending = true
        fetchStates[id]?.isStreaming = false
        scheduleUpdate(of: id)
    }

    private func scheduleUpdate(of id: TopicPartition) {
        guard case .open = connectionState else { return }
        changedPartitions.insert(id)
        guard !isSendScheduled else { return }
        isSendScheduled = true
        eventLoop.assumeIsolated().execute {
            self.isSendScheduled = false
            if !self.changedPartitions.isEmpty { self.sendUpdates() }
        }
    }

    private func sendUpdates() {
        guard case .open(let connection, _, let epoch) = connectionState else { return }
        let updates = changedPartitions.compactMap { id -> FollowerUpdate? in
            guard let entry = fetchStates[id] else { return FollowerUpdate(leaving: id) }
            // The leader does not know a replica before its first fetch, and would take any update for one.
            guard entry.fetchID > 0 else { return nil }
            // A throttled replica pays for each response in advance, and a repair probe needs only one.
            let isSingle = throttledFetches.contains(id) || entry.position.highWatermark < 0
            return FollowerUpdate(
                id: id, position: entry.position, fetchID: entry.fetchID,
                credit: isSingle ? 0 : min(options.maxBytes, Self.maxCredit))
        }
        changedPartitions = []
        connection.send(
            ReplicaFetchRequest(
                clusterID: options.clusterID, follower: options.nodeID, brokerEpoch: epoch,
                maxBytes: options.maxBytes / streams.count, updates: updates,
                servedBytes: servedBytes, streamID: shard + 1))
    }

    /// The bytes per second that clients read from this broker, which all replicas count together.
    private var servedBytes: Int64 {
        fetchStates.values.first?.replica.environment.servedBytes.rate(now: SystemClock.now) ?? 0
    }

    // MARK: Responses

    private func handle(_ event: LeaderEvent, on number: UInt64) {
        eventLoop.preconditionInEventLoop()
        // Ignore late events of a closed connection.
        guard case .open(let connection, number, _) = connectionState else { return }
        switch event {
        case .lost(let error):
            connectionLost(error)
        case .responses(let response, let size):
            if lostConnections > 0, streams.setFailing(false) {
                logger.info("fetching from the leader again", metadata: ["leader": "\(leader)"])
            }
            lostConnections = 0
            for partition in response.partitions { apply(partition) }
            connection.consumed(size)
        }
    }

    private func apply(_ response: FollowerResponse) {
        let id = response.id
        // P9: only responses to the latest fetch count; the replica may have moved since an older one.
        guard var entry = fetchStates[id], entry.isFetchPending, entry.fetchID == response.fetchID
        else { return }
        // P25: the core applies a later response to a fetch only after a record of the leader's epoch.
        var requested = entry.position
        if entry.isStreaming { requested.lastFetchedEpoch = requested.leaderEpoch }
        let delivery = FollowerDelivery(
            requested: requested, leaderEpoch: response.leaderEpoch,
            fetchOffset: response.fetchOffset, highWatermark: response.highWatermark,
            logStartOffset: response.logStartOffset, content: response.content)
        // A high watermark update alone leaves the fetch pending.
        if !response.content.isEmpty {
            entry.isFetchPending = response.keepsFetchOpen
            entry.isStreaming = response.keepsFetchOpen
            fetchStates[id] = entry
        }
        // A newer high watermark may come before records that are still being read.
        if case .batches(let bytes) = response.content,
            bytes.readableBytes > 0 || entry.position.offset >= response.highWatermark
        {
            throttledFetches.received(
                id, bytes: bytes.readableBytes, hasMore: response.hasMore,
                at: CatchUpProgress(offset: entry.position.offset, end: response.highWatermark))
        }
        switch entry.replica.receive(delivery) {
        case .applied(let position, let isUnsynced):
            applied(response, to: entry.replica, at: position, isUnsynced: isUnsynced)
        case .failed, .ignored: failed(id, fetchID: response.fetchID, isFull: false)
        case .full: failed(id, fetchID: response.fetchID, isFull: true)
        }
    }

    private func applied(
        _ response: FollowerResponse, to replica: Replica, at position: PartitionFollower.Position,
        isUnsynced: Bool
    ) {
        // The append may have ended the replica's role.
        guard fetchStates[replica.id]?.fetchID == response.fetchID else { return }
        fetchStates[replica.id]?.position = position
        fetchStates[replica.id]?.failures = 0
        // The leader commits only durable records, so the report waits for the flush, unless the leader has more
        // records already. After an empty response there is nothing to report.
        if isUnsynced ? response.hasMore : !response.content.isEmpty {
            report(replica.id, position)
        }
        guard isUnsynced else { return }
        replica.whenFlushedAndLogStartAdvanced { [self] in
            if let follower = replica.follower { report(replica.id, follower.position) }
        }
    }

    /// Backs off after a replica's fetch or append has failed.
    private func failed(_ id: TopicPartition, fetchID: UInt64, isFull: Bool) {
        // Otherwise the replica has sent a newer fetch meanwhile.
        guard let entry = fetchStates[id], !entry.isFetchPending || entry.fetchID == fetchID else {
            return
        }
        fetchStates[id]?.isFetchPending = false
        fetchStates[id]?.failures += 1
        throttledFetches.failed(id)
        let delay =
            isFull
            ? options.fullBackoff
            : Self.backoff(
                options.backoff, after: entry.failures, limit: options.maxPartitionBackoff)
        eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(delay.nanoseconds)) {
            guard let entry = self.fetchStates[id], !entry.isFetchPending else { return }
            self.report(id, entry.position)
        }
    }

    /// Reports a position that has changed without a response, or asks the leader to resend its state.
    func reportPosition(_ id: TopicPartition, to position: PartitionFollower.Position) {
        eventLoop.preconditionInEventLoop()
        report(id, position)
    }
}
