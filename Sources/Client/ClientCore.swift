internal import Essentials
internal import NIOCore
internal import Protocol
internal import RPC
internal import Synchronization

/// What a client's producers and consumers are told, on its loop.
protocol ClientObserver: AnyObject {
    /// A metadata answer has come.
    func metadataChanged()
    /// Nothing can be asked any more; said once, and last.
    func clientClosed()
    /// The leaders that are relied on, and may not lead any more.
    func leaderDoubts(now: NIODeadline) -> [(doubt: LeaderDoubt, leader: BrokerAddress?)]
    /// Called every half second.
    func timePassed(now: NIODeadline)
}

extension ClientObserver {
    func timePassed(now: NIODeadline) {}
    func leaderDoubts(now: NIODeadline) -> [(doubt: LeaderDoubt, leader: BrokerAddress?)] { [] }
}

/// Connections and metadata, shared by everything a client does.
///
/// All of it lives on one event loop. It works until `close`, which those call who own it from outside:
/// `MillraceClient`, held by each `Producer`, `Consumer` and `Admin`. Objects on the loop may therefore refer
/// to each other in circles: `close` breaks these.
final class ClientCore: @unchecked Sendable {
    // Sendable: `isClosed` is atomic; everything else mutable is touched on `eventLoop` only.

    typealias RefreshHandler = (MillraceError?) -> Void

    let configuration: MillraceClient.Configuration
    let eventLoop: any EventLoop
    let backoff = Backoff.jittered(initial: .milliseconds(10), limit: .milliseconds(200))

    private let hasClosed = Atomic(false)
    private(set) var metadata = ClusterMetadata()
    private var connections: [ConnectionKey: RPCClient] = [:]
    /// When there was last a reason to doubt the address: those are asked last.
    private var lastDoubts: [BrokerAddress: NIODeadline] = [:]
    private var wantedTopics: Set<String> = []
    private var refreshedAt: NIODeadline?
    /// The round of asking for metadata that is under way, and those who wait for its end.
    private var refreshing: (round: MetadataRound, waiters: [RefreshHandler])?
    /// Those who wait for a round that starts after they asked.
    private var nextWaiters: [RefreshHandler] = []
    /// Those whose successors are looked for now.
    private var lostLeaders: Set<BrokerAddress> = []
    /// The last round that is over.
    private(set) var lastRound = MetadataRound()
    private var observers: [ObjectIdentifier: any ClientObserver] = [:]
    private var watch: RepeatedTask?
    private var leaderWatch = LeaderWatch()
    private var looksSinceTurn = 0

    init(configuration: MillraceClient.Configuration, eventLoop: any EventLoop) {
        self.configuration = configuration
        self.eventLoop = eventLoop
    }

    // MARK: Any thread

    /// The time on the loop's clock.
    var now: NIODeadline { eventLoop.now }

    /// Closed for good, or about to be.
    var isClosed: Bool { hasClosed.load(ordering: .acquiring) }

    /// Runs `body` on the loop and waits until it has.
    func run(_ body: @escaping @Sendable () -> Void) async {
        await withCheckedContinuation { waiting in
            eventLoop.execute {
                body()
                waiting.resume()
            }
        }
    }

    /// Runs `body` on the loop and waits for what it hands to its callback.
    ///
    /// - Throws: `CLIENT_CLOSED`, without running `body`; `cancelled` when the task is cancelled.
    func wait<Success: Sendable>(
        whenCancelled cancelled: MillraceError = .cancelled,
        for body:
            @escaping @Sendable (
                @escaping @Sendable (Result<Success, MillraceError>) -> Void
            ) -> Void
    ) async throws(MillraceError) -> Success {
        try await OneShot<Result<Success, MillraceError>>.value(whenCancelled: .failure(cancelled))
        {
            shot in
            eventLoop.execute {
                if self.isClosed {
                    shot.give(.failure(.closed))
                } else {
                    body { shot.give($0) }
                }
            }
        }.get()
    }

    /// Ends everything that is under way, and every connection; once, from any thread.
    func close() {
        guard !hasClosed.exchange(true, ordering: .acquiringAndReleasing) else { return }
        eventLoop.execute {
            self.watch?.cancel()
            let observers = self.observers.values
            self.observers = [:]
            for observer in observers { observer.clientClosed() }
            for connection in self.connections.values { connection.close() }
            self.connections = [:]
            self.finishRefresh(with: .closed)
        }
    }

    // MARK: Connections

    /// What a connection is for.
    enum ConnectionUse: Hashable {
        case everything
        /// The streams of groups' members, with nothing beside them that they could wait for. The broker ends such a
        /// connection when it has heard nothing for a session.
        case members(session: Duration)
    }

    private struct ConnectionKey: Hashable {
        var address: BrokerAddress
        var use: ConnectionUse
    }

    /// The connection to an address.
    ///
    /// If there is no connection yet, a call on it tries to connect at once: the callers pause between their
    /// attempts, so that the connection need not.
    func connection(
        to address: BrokerAddress, for use: ConnectionUse = .everything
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
        let connection = RPCClient(
            host: address.host, port: address.port, eventLoop: eventLoop, credentials: credentials,
            logger: configuration.logger)
        // After `close`, calls fail on a connection that is closed too.
        if isClosed { connection.close() } else { connections[key] = connection }
        return connection
    }

    /// Ends a connection on which the broker is silent, with all calls; the next call begins another one.
    func giveUp(_ connection: RPCClient) {
        if let key = connections.first(where: { $0.value === connection })?.key {
            connections[key] = nil
        }
        connection.close()
    }

    /// Lets others be asked before this broker: it failed, is silent, or may know old leaders only.
    func doubt(_ address: BrokerAddress) {
        lastDoubts[address] = now
    }

    /// Every address worth asking: first those that there was never a reason to doubt, then the one whose
    /// last doubt is the oldest.
    func candidates() -> [BrokerAddress] {
        let addresses = Set(metadata.brokers.values).union(configuration.bootstrap)
        return addresses.shuffled().sorted {
            (lastDoubts[$0] ?? .uptimeNanoseconds(0)) < (lastDoubts[$1] ?? .uptimeNanoseconds(0))
        }
    }

    // MARK: Metadata

    /// Tells `observer` what happens, until `stopObserving` or `clientClosed`.
    func observe(_ observer: any ClientObserver) {
        if isClosed { return observer.clientClosed() }
        observers[ObjectIdentifier(observer)] = observer
        keepWatch()
    }

    private func keepWatch() {
        guard watch == nil, !isClosed else { return }
        watch = eventLoop.scheduleRepeatedTask(
            initialDelay: LeaderWatch.interval, delay: LeaderWatch.interval
        ) { [weak self] _ in self?.look() }
    }

    func stopObserving(_ observer: any ClientObserver) {
        observers[ObjectIdentifier(observer)] = nil
    }

    func want(_ topic: String) {
        wantedTopics.insert(topic)
        keepWatch()
    }

    /// Asks for newer metadata if those that are known have grown old, or may be wrong.
    ///
    /// A leader that is paused or cut off sends nothing, not even that it has been replaced: other brokers know that.
    private func look() {
        let now = now
        for observer in observers.values { observer.timePassed(now: now) }
        let isInDoubt = hasTurn(now: now) && isAnyLeaderInDoubt(now: now)
        let maxAge = TimeAmount(configuration.metadataMaxAge)
        if isInDoubt || refreshedAt.map({ now - $0 > maxAge }) ?? false { refresh { _ in } }
    }

    /// Whether to ask the observers for doubts this time: thousands, most of whom wait for records, are asked less often
    /// than some hundred, unless a broker has fallen silent.
    private func hasTurn(now: NIODeadline) -> Bool {
        looksSinceTurn += 1
        let isBrokerSilent = connections.values.contains { connection in
            connection.silentSince.map { $0 < now - LeaderWatch.patience } ?? false
        }
        guard isBrokerSilent || looksSinceTurn * 500 > observers.count else { return false }
        looksSinceTurn = 0
        return true
    }

    private func isAnyLeaderInDoubt(now: NIODeadline) -> Bool {
        let doubts = observers.values.flatMap { $0.leaderDoubts(now: now) }
        guard leaderWatch.shouldAsk(because: doubts.map { $0.doubt }.max(), now: now) else {
            return false
        }
        for leader in Set(doubts.compactMap { $0.leader }) { doubt(leader) }
        return true
    }

    /// Asks for metadata newer than this call, and joins those who wait for the same.
    func refresh(_ done: @escaping RefreshHandler) {
        eventLoop.preconditionInEventLoop()
        nextWaiters.append(done)
        if refreshing == nil { startRefresh() }
    }

    // MARK: Leaders that are gone

    /// Looks for those who take over from a leader that is gone, or refuses: again and again, soon at first.
    ///
    /// One search serves all partitions, however many they are. Each of them tries again by itself as well, with pauses
    /// that grow faster.
    func seekSuccessors(of leader: BrokerAddress?) {
        guard let leader else { return refresh { _ in } }
        let isSeeking = !lostLeaders.isEmpty
        lostLeaders.insert(leader)
        if !isSeeking { seek(attempt: 1) }
    }

    private func seek(attempt: Int) {
        refresh { error in
            self.lostLeaders = self.lostLeaders.filter { self.metadata.leadsAnything($0) }
            guard error != .closed, attempt < Self.maxAttempts, !self.lostLeaders.isEmpty else {
                self.lostLeaders = []
                return
            }
            // Each pause is a little longer: who leads next is mostly known after some ten milliseconds.
            let pause = TimeAmount.microseconds(Int64.random(in: 1_600...2_000) * Int64(attempt))
            self.eventLoop.scheduleTask(in: pause) { self.seek(attempt: attempt + 1) }
        }
    }

    /// About 300 ms in all.
    private static let maxAttempts = 17

    private func startRefresh() {
        if isClosed { return finishRefresh(with: .closed) }
        refreshing = (MetadataRound(number: lastRound.number + 1), nextWaiters)
        nextWaiters = []
        var request = WireMetadataRequest()
        request.topics = wantedTopics.sorted()
        request.brokersOnly = wantedTopics.isEmpty
        do throws(Failure) {
            ask(try ByteBuffer.encoding(request), lastError: nil)
        } catch {
            finishRefresh(with: MillraceError(error))
        }
    }

    /// Asks the brokers whose turn it is in this round; ends the refresh when there are none left.
    private func ask(_ request: ByteBuffer, lastError: Failure?) {
        guard let round = refreshing?.round, round.isOver else { return }
        let addresses = refreshing?.round.next(of: candidates()) ?? []
        guard !addresses.isEmpty else {
            return finishRefresh(with: round.answered.isEmpty ? unreachable(lastError) : nil)
        }
        // Short, because a paused broker must not hold up what another one knows.
        let timeout = min(configuration.requestTimeout, .seconds(1))
        for address in addresses {
            _ = connection(to: address).unary(
                MethodPath.metadata, [request], timeout: timeout
            ) { result in
                let isLate = self.refreshing?.round.number != round.number
                var lastError = lastError
                do throws(Failure) {
                    let answer = try result.get().decoding(WireMetadataResponse.self)
                    let isConfirmed = answer.unconfirmedMs == 0
                    if !isLate {
                        self.refreshing?.round.answered(address, isConfirmed: isConfirmed)
                    }
                    self.take(answer, from: address, isConfirmed: isConfirmed)
                } catch {
                    if !isLate { self.refreshing?.round.failed() }
                    self.doubt(address)
                    lastError = error
                }
                if !isLate { self.ask(request, lastError: lastError) }
            }
        }
    }

    private func take(
        _ answer: WireMetadataResponse, from address: BrokerAddress, isConfirmed: Bool
    ) {
        if isConfirmed { lastDoubts[address] = nil } else { doubt(address) }
        metadata.merge(answer)
        refreshedAt = now
        for observer in observers.values { observer.metadataChanged() }
    }

    /// Whether `error` names a newer leader of the partition than the one known, who is known then.
    ///
    /// Observers are not told: thousands of partitions may get new leaders at once, and each is refused by itself.
    func learnsLeader(from error: Failure, of partition: Int32, in topic: String) -> Bool {
        guard let leader = error.currentLeader else { return false }
        return metadata.learn(leader, of: partition, in: topic)
    }

    private func finishRefresh(with error: MillraceError?) {
        var done: [RefreshHandler] = []
        if let refreshing {
            lastRound = refreshing.round
            done = refreshing.waiters
        }
        refreshing = nil
        if error == .closed {
            done += nextWaiters
            nextWaiters = []
        }
        for waiter in done { waiter(error) }
        if !nextWaiters.isEmpty, refreshing == nil { startRefresh() }
    }

    func unreachable(_ error: Failure?) -> MillraceError {
        // A broker that refuses this client has answered.
        if let error, error.status == .unauthenticated || error.code == .throttlingQuotaExceeded {
            return MillraceError(error)
        }
        let addresses = configuration.bootstrap.map(\.description).joined(separator: ", ")
        let reason = error.map { " (\($0.message))" } ?? ""
        return MillraceError(
            .networkException,
            "no broker answers at \(addresses)\(reason); check that the cluster runs and that"
                + " --bootstrap or MILLRACE_BOOTSTRAP names it")
    }

    /// The error for a topic that no broker knows.
    static func unknownTopic(_ topic: String, _ error: String) -> MillraceError {
        guard error != ErrorCode.unknownTopicOrPartition.name else {
            return MillraceError(
                code: .unknownTopicOrPartition,
                message: "there is no topic '\(topic)'; create it with `millrace topic create"
                    + " \(topic)`, or list topics with `millrace topic list`")
        }
        return MillraceError(
            code: .init(rawValue: error), message: "topic '\(topic)' can't be used: \(error)")
    }
}
