import DataProtos
import Essentials
import NIOCore
import RPC
import Synchronization

/// Receives a client's events on its event loop.
protocol ClientObserver: AnyObject {
    /// Called after each metadata response.
    func metadataChanged()
    /// Called once, as the last event.
    func clientClosed()
    /// Returns the leaders in use that may have been replaced.
    func suspectLeaders(now: NIODeadline) -> [(reason: LeaderSuspicion, leader: BrokerAddress?)]
    /// Called every half second.
    func tick(now: NIODeadline)
}

extension ClientObserver {
    func tick(now: NIODeadline) {}
    func suspectLeaders(now: NIODeadline) -> [(reason: LeaderSuspicion, leader: BrokerAddress?)] {
        []
    }
}

/// The connections and metadata that a client's producers, consumers and admins share.
///
/// All state is confined to one event loop. `MillraceClient`, which each `Producer`, `Consumer` and `Admin` retains,
/// calls `close`. That breaks the reference cycles among the objects on the loop.
final class ClientCore: @unchecked Sendable {
    // Sendable: `isClosed` is atomic, and all other mutable state is confined to `eventLoop`.

    typealias RefreshHandler = (MillraceError?) -> Void

    let configuration: MillraceClient.Configuration
    let eventLoop: any EventLoop
    let backoff = Backoff.jittered(initial: .milliseconds(10), limit: .milliseconds(200))

    private let hasClosed = Atomic(false)
    private(set) var metadata = ClusterMetadata()
    private var connections: [ConnectionKey: RPCClient] = [:]
    /// When each address last failed or returned stale metadata.
    private var suspectedAt: [BrokerAddress: NIODeadline] = [:]
    private var topicsInUse: Set<String> = []
    private var refreshedAt: NIODeadline?
    /// The metadata refresh in progress, and its waiters.
    private var refreshing: (round: MetadataRefresh, waiters: [RefreshHandler])?
    /// The waiters for the next refresh.
    private var nextRefreshWaiters: [RefreshHandler] = []
    /// The failed leaders whose replacements are being discovered.
    private var failedLeaders: Set<BrokerAddress> = []
    /// The last completed refresh.
    private(set) var lastRefresh = MetadataRefresh()
    private var observers: [ObjectIdentifier: any ClientObserver] = [:]
    private var timer: RepeatedTask?
    private var staleLeaderDetector = StaleLeaderDetector()
    private var ticksSinceLeaderCheck = 0

    init(configuration: MillraceClient.Configuration, eventLoop: any EventLoop) {
        self.configuration = configuration
        self.eventLoop = eventLoop
    }

    // MARK: Any thread

    var now: NIODeadline { eventLoop.now }

    /// Whether the client is closed or closing.
    var isClosed: Bool { hasClosed.load(ordering: .acquiring) }

    /// Runs `body` on the event loop and waits for it to return.
    func run(_ body: @escaping @Sendable () -> Void) async {
        await withCheckedContinuation { waiting in
            eventLoop.execute {
                body()
                waiting.resume()
            }
        }
    }

    /// Runs `body` on the event loop and waits for the result that it passes to its callback.
    ///
    /// - Throws: `CLIENT_CLOSED` without running `body`, or `cancelled` if the task is cancelled.
    func wait<Success: Sendable>(
        whenCancelled cancelled: MillraceError = .cancelled,
        for body:
            @escaping @Sendable (
                @escaping @Sendable (Result<Success, MillraceError>) -> Void
            ) -> Void
    ) async throws(MillraceError) -> Success {
        try await OneShot<Result<Success, MillraceError>>.value(whenCancelled: .failure(cancelled))
        {
            promise in
            eventLoop.execute {
                if self.isClosed {
                    promise.resolve(.failure(.closed))
                } else {
                    body { promise.resolve($0) }
                }
            }
        }.get()
    }

    /// Fails all pending operations and closes all connections, idempotently and from any thread.
    func close() {
        guard !hasClosed.exchange(true, ordering: .acquiringAndReleasing) else { return }
        eventLoop.execute {
            self.timer?.cancel()
            let observers = self.observers.values
            self.observers = [:]
            for observer in observers { observer.clientClosed() }
            for connection in self.connections.values { connection.close() }
            self.connections = [:]
            self.finishRefresh(with: .closed)
        }
    }

    // MARK: Connections

    enum ConnectionUse: Hashable {
        case general
        /// A dedicated connection for group membership streams, which the broker closes after an idle session timeout.
        case members(session: Duration)
    }

    private struct ConnectionKey: Hashable {
        var address: BrokerAddress
        var use: ConnectionUse
    }

    /// Returns the connection to an address.
    ///
    /// The connection's own reconnect backoff is reset, because the callers already back off between attempts.
    func connection(
        to address: BrokerAddress, for use: ConnectionUse = .general
    ) -> RPCClient {
        eventLoop.preconditionInEventLoop()
        let key = ConnectionKey(address: address, use: use)
        if let connection = connections[key] {
            connection.resetBackoff()
            return connection
        }
        var credentials = configuration.security.credentials
        credentials.clientID = configuration.clientID
        credentials.onThrottle = configuration.onThrottle
        var limits = RPCLimits()
        // A fetch returns at least one batch, however large the topic allows batches to be.
        limits.maxMessageBytes = Int(Int32.max)
        let connection = RPCClient(
            host: address.host, port: address.port, eventLoop: eventLoop, limits: limits,
            credentials: credentials,
            logger: configuration.logger)
        // After `close`, return a closed connection so that requests fail.
        if isClosed { connection.close() } else { connections[key] = connection }
        return connection
    }

    /// Closes an unresponsive connection and fails its requests; the next request reconnects.
    func disconnect(_ connection: RPCClient) {
        if let key = connections.first(where: { $0.value === connection })?.key {
            connections[key] = nil
        }
        connection.close()
    }

    /// Moves a broker that failed, is unresponsive or has stale metadata to the end of `candidates`.
    func markSuspect(_ address: BrokerAddress) {
        suspectedAt[address] = now
    }

    /// Returns all known addresses: first those that were never suspect, then the least recently suspect.
    func candidates() -> [BrokerAddress] {
        let addresses = Set(metadata.brokers.values).union(configuration.bootstrap)
        return addresses.shuffled().sorted {
            (suspectedAt[$0] ?? .uptimeNanoseconds(0)) < (suspectedAt[$1] ?? .uptimeNanoseconds(0))
        }
    }

    // MARK: Metadata

    /// Registers `observer` until `stopObserving` or `clientClosed`.
    func observe(_ observer: any ClientObserver) {
        if isClosed { return observer.clientClosed() }
        observers[ObjectIdentifier(observer)] = observer
        startTimer()
    }

    private func startTimer() {
        guard timer == nil, !isClosed else { return }
        timer = eventLoop.scheduleRepeatedTask(
            initialDelay: StaleLeaderDetector.interval, delay: StaleLeaderDetector.interval
        ) { [weak self] _ in self?.checkMetadata() }
    }

    func stopObserving(_ observer: any ClientObserver) {
        observers[ObjectIdentifier(observer)] = nil
    }

    func addTopic(_ topic: String) {
        topicsInUse.insert(topic)
        startTimer()
    }

    /// Refreshes the metadata if it is too old or a leader is suspect.
    ///
    /// A stalled or partitioned leader cannot report that it has been replaced, so other brokers must be queried.
    private func checkMetadata() {
        let now = now
        for observer in observers.values { observer.tick(now: now) }
        let isSuspect = isLeaderCheckDue(now: now) && isAnyLeaderSuspect(now: now)
        let maxAge = TimeAmount(configuration.metadataMaxAge)
        if isSuspect || refreshedAt.map({ now - $0 > maxAge }) ?? false { refresh { _ in } }
    }

    /// Returns whether to poll the observers for suspect leaders on this tick.
    ///
    /// The interval grows with the number of observers, unless a broker is unresponsive.
    private func isLeaderCheckDue(now: NIODeadline) -> Bool {
        ticksSinceLeaderCheck += 1
        let isBrokerSilent = connections.values.contains { connection in
            connection.silentSince.map { $0 < now - StaleLeaderDetector.responseTimeout } ?? false
        }
        guard isBrokerSilent || ticksSinceLeaderCheck * 500 > observers.count else { return false }
        ticksSinceLeaderCheck = 0
        return true
    }

    private func isAnyLeaderSuspect(now: NIODeadline) -> Bool {
        let suspects = observers.values.flatMap { $0.suspectLeaders(now: now) }
        guard staleLeaderDetector.shouldRefresh(because: suspects.map { $0.reason }.max(), now: now)
        else {
            return false
        }
        for leader in Set(suspects.compactMap { $0.leader }) { markSuspect(leader) }
        return true
    }

    /// Calls `done` after a metadata refresh that starts after this call.
    func refresh(_ done: @escaping RefreshHandler) {
        eventLoop.preconditionInEventLoop()
        nextRefreshWaiters.append(done)
        if refreshing == nil { startRefresh() }
    }

    // MARK: Leader discovery

    /// Polls the metadata at short intervals until a failed leader has been replaced.
    ///
    /// One polling loop serves all partitions. Each partition also retries on its own, with a steeper backoff.
    func discoverNewLeaders(of leader: BrokerAddress?) {
        guard let leader else { return refresh { _ in } }
        let isPolling = !failedLeaders.isEmpty
        failedLeaders.insert(leader)
        if !isPolling { pollForNewLeaders(attempt: 1) }
    }

    private func pollForNewLeaders(attempt: Int) {
        refresh { error in
            self.failedLeaders = self.failedLeaders.filter {
                self.metadata.isLeaderOfAnyPartition($0)
            }
            guard error != .closed, attempt < Self.maxAttempts, !self.failedLeaders.isEmpty else {
                self.failedLeaders = []
                return
            }
            // Back off linearly: the new leader is usually known within tens of milliseconds.
            let pause = TimeAmount.microseconds(Int64.random(in: 1_600...2_000) * Int64(attempt))
            self.eventLoop.scheduleTask(in: pause) { self.pollForNewLeaders(attempt: attempt + 1) }
        }
    }

    /// The number of polls, which take about 300 ms in total.
    private static let maxAttempts = 17

    private func startRefresh() {
        if isClosed { return finishRefresh(with: .closed) }
        refreshing = (MetadataRefresh(number: lastRefresh.number + 1), nextRefreshWaiters)
        nextRefreshWaiters = []
        var request = WireMetadataRequest()
        request.topics = topicsInUse.sorted()
        request.brokersOnly = topicsInUse.isEmpty
        do throws(Failure) {
            sendMetadataRequests(try ByteBuffer.encoding(request), lastError: nil)
        } catch {
            finishRefresh(with: MillraceError(error))
        }
    }

    /// Queries the next brokers of this round, or ends the refresh if none remain.
    private func sendMetadataRequests(_ request: ByteBuffer, lastError: Failure?) {
        guard let round = refreshing?.round, round.isComplete else { return }
        let addresses = refreshing?.round.next(of: candidates()) ?? []
        guard !addresses.isEmpty else {
            return finishRefresh(with: round.responded.isEmpty ? unreachable(lastError) : nil)
        }
        // The timeout is short, so that a stalled broker does not delay the refresh.
        let timeout = min(configuration.requestTimeout, .seconds(1))
        for address in addresses {
            _ = connection(to: address).unary(
                MethodPath.metadata, [request], timeout: timeout
            ) { result in
                let isLate = self.refreshing?.round.number != round.number
                var lastError = lastError
                do throws(Failure) {
                    let response = try result.get().decoding(WireMetadataResponse.self)
                    let isConfirmed = response.stalenessMs == 0
                    if !isLate {
                        self.refreshing?.round.recordResponse(address, isConfirmed: isConfirmed)
                    }
                    self.apply(response, from: address, isConfirmed: isConfirmed)
                } catch {
                    if !isLate { self.refreshing?.round.recordFailure() }
                    self.markSuspect(address)
                    lastError = error
                }
                if !isLate { self.sendMetadataRequests(request, lastError: lastError) }
            }
        }
    }

    private func apply(
        _ response: WireMetadataResponse, from address: BrokerAddress, isConfirmed: Bool
    ) {
        if isConfirmed { suspectedAt[address] = nil } else { markSuspect(address) }
        metadata.merge(response)
        refreshedAt = now
        for observer in observers.values { observer.metadataChanged() }
    }

    /// Applies the leader hint in `error`, and returns whether it was newer than the known leader.
    ///
    /// Observers are not notified: thousands of partitions may fail over at once, and each gets its own error.
    func updateLeader(from error: Failure, of partition: Int32, in topic: String) -> Bool {
        guard let leader = error.currentLeader else { return false }
        return metadata.updateLeader(leader, of: partition, in: topic)
    }

    private func finishRefresh(with error: MillraceError?) {
        var done: [RefreshHandler] = []
        if let refreshing {
            lastRefresh = refreshing.round
            done = refreshing.waiters
        }
        refreshing = nil
        if error == .closed {
            done += nextRefreshWaiters
            nextRefreshWaiters = []
        }
        for waiter in done { waiter(error) }
        if !nextRefreshWaiters.isEmpty, refreshing == nil { startRefresh() }
    }

    func unreachable(_ error: Failure?) -> MillraceError {
        // A broker that rejects this client is reachable.
        if let error, error.status == .unauthenticated || error.code == .throttlingQuotaExceeded {
            return MillraceError(error)
        }
        let addresses = configuration.bootstrap.map(\.description).joined(separator: ", ")
        let reason = error.map { " (\($0.message))" } ?? ""
        return MillraceError(
            .networkException,
            "no broker is reachable at \(addresses)\(reason); check that the cluster is running and"
                + " that --bootstrap or MILLRACE_BOOTSTRAP is correct")
    }

    /// Returns the error for a topic that is missing from the metadata.
    static func unknownTopic(_ topic: String, _ error: String) -> MillraceError {
        guard error != ErrorCode.unknownTopicOrPartition.name else {
            return MillraceError(
                code: .unknownTopicOrPartition,
                message: "topic '\(topic)' does not exist; create it with `millrace topic create"
                    + " \(topic)`, or list topics with `millrace topic list`")
        }
        return MillraceError(
            code: .init(rawValue: error), message: "topic '\(topic)' is unavailable: \(error)")
    }
}
