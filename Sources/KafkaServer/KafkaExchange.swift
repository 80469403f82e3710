import Access
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Port
import RPC
import Synchronization
import Telemetry

/// One request on a connection, until its answer has its turn.
///
/// States: *waiting* for the requests before it; *open*, while it is served; *ended*, when it is known what the client
/// gets. What a handler does to an exchange that has ended is ignored: an expected race, since the connection may be
/// gone.
///
/// `@unchecked Sendable`: lives on its connection's event loop and is used only there.
final class KafkaExchange: @unchecked Sendable {
    enum Ending {
        /// - Parameter owners: are kept until the bytes are with the socket.
        case answer([ByteBuffer], owners: [MemoryBudget.Share])
        /// The client waits for no answer.
        case silence
        /// The connection is closed after the answers before this one.
        case hangUp(reason: String)
    }

    private enum Phase {
        case waiting
        case open
        case ended(Ending)
    }

    let header: KafkaRequestHeader
    /// `nil` if there is nobody to serve it.
    let route: KafkaRoute?
    /// The size of the request.
    let byteCount: Int
    /// What `charge` has taken, which the connection releases with the request.
    private(set) var chargedBytes = 0
    /// What follows the header; empty once the request is served.
    private(set) var body: ByteBuffer
    /// Called once, if the client is gone before there is an answer.
    var onCancel: (() -> Void)?
    /// Called before each periodic check for revocations, so that a handler can respond with an error first.
    var onRevocationCheck: (() -> Void)?
    /// Its handler is about to respond with a denial, so the connection need not be closed.
    var isDenialPending = false
    /// What the request depends on, once it has begun.
    private(set) var grants: Grants?
    /// Called once with the `Response`, or with `nil` if the exchange ends without one.
    ///
    /// A lock, so that it does not matter on which thread a handler starts and responds.
    let onOutcome = Mutex<(@Sendable ((any Sendable)?) -> Void)?>(nil)

    /// How long the call has only waited for new records; that is no time that it took.
    var idleTime = Duration.zero
    /// Its parts start in several turns of the event loop, so the next pipelined request waits for its response.
    var blocksPipeline = false

    private let connection: KafkaConnection
    private var phase = Phase.waiting
    /// When its quotas let it begin; `nil` until it is counted.
    private var turn: NIODeadline?
    private var beginning = NIODeadline.distantFuture

    init(
        _ header: KafkaRequestHeader, body: ByteBuffer, byteCount: Int, route: KafkaRoute?,
        on connection: KafkaConnection
    ) {
        self.header = header
        self.body = body
        self.byteCount = byteCount
        self.route = route
        self.connection = connection
    }

    var signIn: KafkaSignIn { connection.signIn }

    /// Usable on any thread.
    var memory: MemoryAccount { connection.memory }

    var caller: Caller {
        var caller = connection.caller
        caller.clientID = header.clientID
        caller.grants = grants
        return caller
    }

    /// What the request counts against; `nil` for those with which a connection begins.
    private var quota: QuotaKind? {
        switch header.apiKey {
        case Kafka.ApiVersions.key, Kafka.SaslHandshake.key, Kafka.SaslAuthenticate.key: nil
        case Kafka.Produce.key: .produce
        case Kafka.Fetch.key: .fetch
        default: .requests
        }
    }

    /// How long such a request of this client has to wait now.
    private var throttle: Throttle? { quota.flatMap { connection.usage.throttle($0, of: caller) } }

    /// Counts the request, once, and tells how long it has yet to wait for what was counted before it.
    func takeTurn() -> Duration? {
        guard let quota, !signIn.isOwed else { return nil }
        let (wait, now) = (throttle?.wait, eventLoop.now)
        if turn == nil {
            turn = now + TimeAmount(wait ?? .zero)
            connection.usage.count(quota, requestBytes: byteCount, of: caller)
        }
        guard wait != nil, let turn, turn > now else { return nil }
        return Duration(turn - now)
    }

    /// Counts the records of an answer, and returns the milliseconds that the client is told to wait.
    func throttleMilliseconds(afterFetching bytes: Int = 0) -> Int32 {
        let throttle =
            bytes > 0 ? connection.usage.count(fetchedBytes: bytes, of: caller) : throttle
        return Int32(clamping: throttle?.wait.milliseconds ?? 0)
    }

    var eventLoop: any EventLoop { connection.eventLoop }

    /// Counts `bytes` more against the memory budget until the exchange ends.
    ///
    /// - Returns: `false` if there is no memory, and the connection has to be closed.
    func charge(_ bytes: Int) -> Bool {
        guard ending == nil, connection.memory.charge(bytes) else { return false }
        chargedBytes += bytes
        return true
    }

    /// The partitions that its connection reads.
    var fetchSession: KafkaFetchSession { connection.fetchSession }

    /// Whether it may begin before others of its kind are answered: see `KafkaRoute.Options`.
    var isPipelined: Bool {
        route.map { $0.options.isPipelined && $0.versions.contains(header.version) } ?? false
    }

    var hasBegun: Bool {
        if case .waiting = phase { false } else { true }
    }

    /// What the client gets, once that is known.
    var ending: Ending? {
        if case .ended(let ending) = phase { ending } else { nil }
    }

    func begin() {
        phase = .open
        beginning = eventLoop.now
        if let reason = signIn.refusal(ofAPI: header.apiKey) { return end(.hangUp(reason: reason)) }
        guard let route, route.versions.contains(header.version) else {
            return end(KafkaVersions.refusal(of: header, route: route))
        }
        // The requests without a quota are those by which a client replaces an expired credential.
        if quota != nil { grants = signIn.makeGrants(for: caller) }
        if grants != nil || header.apiKey == Kafka.SaslAuthenticate.key {
            connection.scheduleRevocationCheck()
        }
        do throws(KafkaWireError) {
            try route.begin(self)
        } catch {
            end(.hangUp(reason: "\(route.name) \(header.version) cannot be decoded: \(error)"))
        }
        body = ByteBuffer()
    }

    func end(_ ending: Ending) {
        eventLoop.preconditionInEventLoop()
        guard case .open = phase else { return }
        phase = .ended(ending)
        if case .answer = ending, let failure = grants?.revocation(isResponding: true) {
            phase = .ended(.hangUp(reason: failure.message))
        }
        onCancel = nil
        onRevocationCheck = nil
        onOutcome.withLock { $0.take() }?(nil)
        measure()
        connection.exchangeEnded()
    }

    private func measure() {
        let time = (eventLoop.now - beginning).nanoseconds - idleTime.nanoseconds
        connection.meter.ended(route?.number ?? 0, nanoseconds: time)
        if case .hangUp? = ending { connection.meter.failed(route?.number ?? 0, "hang_up") }
        // Members of a group wait for each other.
        let waitsForOthers = [Kafka.JoinGroup.key, Kafka.SyncGroup.key].contains(header.apiKey)
        if let route, !waitsForOthers, connection.log.isSlow(nanoseconds: time) {
            connection.log.wasSlow(
                "kafka/\(route.name)", nanoseconds: time, caller: caller, trace: nil)
        }
    }

    /// The connection is gone.
    func cancel() {
        let onCancel = onCancel
        phase = .ended(.silence)
        self.onCancel = nil
        onRevocationCheck = nil
        onOutcome.withLock { $0.take() }?(nil)
        onCancel?()
    }
}

/// A request to `API`, for the handler that answers it.
struct KafkaCall<API: KafkaAPI>: Sendable {
    /// Only for handlers that run on the connection's event loop: see `KafkaRoute.Options`.
    let exchange: KafkaExchange
    let caller: Caller
    /// Where the handler runs: on the connection's event loop, or on the `LargeRequestLoop`.
    let eventLoop: any EventLoop
    private let placeholders: TopicPlaceholders

    init(_ exchange: KafkaExchange, on eventLoop: any EventLoop, placeholders: TopicPlaceholders) {
        self.exchange = exchange
        caller = exchange.caller
        self.eventLoop = eventLoop
        self.placeholders = placeholders
    }

    var version: Int16 { exchange.header.version }
    var isOnConnectionLoop: Bool { eventLoop === exchange.eventLoop }

    /// Encodes the response on the calling thread, which may be any, and sends it.
    ///
    /// - Parameter owners: are kept until the bytes are with the socket, or will never be.
    func respond(_ response: API.Response, holding owners: [MemoryBudget.Share] = []) {
        exchange.onOutcome.withLock { $0.take() }?(response)
        let frame = API.frame(
            response, version: version, correlationID: exchange.header.correlationID,
            restoring: placeholders)
        let size = frame.reduce(0) { $0 + $1.readableBytes }
        guard size <= Int(Int32.max) else {
            return hangUp(because: "the answer is too long")
        }
        guard owners.isEmpty, size > MemoryBudget.maxUnreservedBytes else {
            return end(.answer(frame, owners: owners))
        }
        guard let share = exchange.memory.reserve(response: size) else {
            return hangUp(because: "there is no memory for a response of \(size) bytes")
        }
        end(.answer(frame, owners: [share]))
    }

    /// Ends the call of a client that waits for no answer.
    func endWithoutResponse() { end(.silence) }

    /// Closes the connection, after the answers to what was asked before.
    func hangUp(because reason: String) { end(.hangUp(reason: reason)) }

    private func end(_ ending: KafkaExchange.Ending) {
        guard !exchange.eventLoop.inEventLoop else { return exchange.end(ending) }
        exchange.eventLoop.execute { exchange.end(ending) }
    }

    /// Has `body` called on `eventLoop` if the client is gone before there is a response.
    func whenCancelled(_ body: @escaping @Sendable () -> Void) {
        guard !isOnConnectionLoop else {
            exchange.onCancel = body
            return
        }
        exchange.eventLoop.execute { [exchange, eventLoop] in
            // An expected race: the client has disconnected while the handler started.
            guard exchange.ending == nil else { return eventLoop.execute(body) }
            exchange.onCancel = { eventLoop.execute(body) }
        }
    }

    /// This call for a service: if the client is gone, that is cancelled.
    func forService<Answer>(
        completion: @escaping (Result<Answer, Failure>) -> Void
    ) -> ServiceCall<Answer> {
        let call = ServiceCall(from: caller, on: eventLoop, completion: completion)
        whenCancelled { call.cancel() }
        return call
    }
}
