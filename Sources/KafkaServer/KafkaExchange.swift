import Access
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Network
import RPC
import Synchronization
import Telemetry

/// One request on a connection, until its response is sent.
///
/// States: *waiting* for earlier requests; *open* while it is handled; *ended* once the outcome is known. Calls on an
/// ended exchange are ignored: an expected race, since the connection may have closed.
///
/// `@unchecked Sendable`: confined to its connection's event loop.
final class KafkaExchange: @unchecked Sendable {
    enum Outcome {
        /// - Parameter reservations: memory reservations, held until the bytes are written to the socket.
        case response([ByteBuffer], reservations: [MemoryBudget.Reservation])
        /// The client expects no response.
        case noResponse
        /// The connection is closed after the earlier responses.
        case disconnect(reason: String)
    }

    private enum Phase {
        case waiting
        case open
        case ended(Outcome)
    }

    let header: KafkaRequestHeader
    /// `nil` if the API is not supported.
    let route: KafkaRoute?
    let byteCount: Int
    /// The bytes taken by `charge`, which the connection releases with the request.
    private(set) var chargedBytes = 0
    /// The bytes after the header; empty once the request has started.
    private(set) var body: ByteBuffer
    /// Called once if the client disconnects before there is a response.
    var onCancel: (() -> Void)?
    /// Called before each periodic check for revocations, so that a handler can respond with an error first.
    var onRevocationCheck: (() -> Void)?
    /// The handler is about to respond with a denial, so the connection need not be closed.
    var isDenialPending = false
    /// The permissions that the request depends on, once it has started.
    private(set) var grants: Grants?
    /// Called once with the `Response`, or with `nil` if there is none; locked, because handlers run on any thread.
    let onOutcome = Mutex<(@Sendable ((any Sendable)?) -> Void)?>(nil)

    /// Why the request reached no handler, if it is unsupported or malformed.
    private(set) var rejection: Failure?

    /// The time spent waiting for new records, which does not count as latency.
    var idleTime = Duration.zero
    /// The request spans several event loop iterations, so the next pipelined request waits for its response.
    var blocksPipeline = false

    private let connection: KafkaConnection
    private var phase = Phase.waiting
    /// When the quota lets the request start; `nil` until it is charged.
    private var throttledUntil: NIODeadline?
    /// Whether the client has a quota on request time.
    private var hasRequestTimeQuota = false
    private var startTime = NIODeadline.distantFuture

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

    var authentication: KafkaAuthentication { connection.authentication }

    /// Usable on any thread.
    var memory: MemoryAccount { connection.memory }

    var caller: Caller {
        var caller = connection.caller
        caller.clientID = header.clientID
        caller.grants = grants
        return caller
    }

    /// The quota that the request is charged to; `nil` for version negotiation and authentication.
    private var quota: QuotaKind? {
        switch header.apiKey {
        case Kafka.ApiVersions.key, Kafka.SaslHandshake.key, Kafka.SaslAuthenticate.key: nil
        case Kafka.Produce.key: .produce
        case Kafka.Fetch.key: .fetch
        default: .requests
        }
    }

    private var throttle: Throttle? {
        let general = quota.flatMap { connection.quotas.throttle($0, of: caller) }
        guard general == nil, KafkaMutationQuota.delays(header) else { return general }
        return connection.quotas.throttle(.mutations, of: caller)
    }

    /// Charges the request to its quota, once, and returns how long it must still wait for earlier usage.
    func chargeQuota() -> Duration? {
        guard let quota, !authentication.isRequired else { return nil }
        let (wait, now) = (throttle?.wait, eventLoop.now)
        if throttledUntil == nil {
            throttledUntil = now + TimeAmount(wait ?? .zero)
            hasRequestTimeQuota = connection.quotas.charge(
                quota, requestBytes: byteCount, of: caller)
        }
        guard wait != nil, let throttledUntil, throttledUntil > now else { return nil }
        return Duration(throttledUntil - now)
    }

    /// Charges the fetched bytes to the quota, and returns the throttle time for the response.
    func throttleMilliseconds(afterFetching bytes: Int = 0) -> Int32 {
        let throttle =
            bytes > 0 ? connection.quotas.charge(fetchedBytes: bytes, of: caller) : throttle
        return Int32(clamping: throttle?.wait.milliseconds ?? 0)
    }

    var eventLoop: any EventLoop { connection.eventLoop }

    /// Counts `bytes` more against the memory budget until the exchange ends.
    ///
    /// - Returns: `false` if there is no memory, and the connection has to be closed.
    func charge(_ bytes: Int) -> Bool {
        guard outcome == nil, connection.memory.charge(bytes) else { return false }
        chargedBytes += bytes
        return true
    }

    var fetchSession: KafkaFetchSession { connection.fetchSession }

    /// See `KafkaRoute.Options.isPipelined`.
    var isPipelined: Bool {
        route.map { $0.options.isPipelined && $0.versions.contains(header.version) } ?? false
    }

    var hasStarted: Bool {
        if case .waiting = phase { false } else { true }
    }

    var outcome: Outcome? {
        if case .ended(let outcome) = phase { outcome } else { nil }
    }

    func begin() {
        phase = .open
        startTime = eventLoop.now
        if let reason = authentication.disconnectReason(ofAPI: header.apiKey) {
            return end(.disconnect(reason: reason))
        }
        guard let route, route.versions.contains(header.version) else {
            let supported = route.map {
                "versions \($0.versions.lowerBound) to \($0.versions.upperBound)"
            }
            rejection = Failure(
                .unsupportedVersion,
                "this node serves \(supported ?? "no version") of the API; check the client's version and configuration"
            )
            return end(KafkaApiVersions.rejection(of: header, route: route))
        }
        // Requests without a quota need no grants, so that a client can replace an expired credential.
        if quota != nil { grants = authentication.makeGrants(for: caller) }
        if grants != nil || header.apiKey == Kafka.SaslAuthenticate.key {
            connection.scheduleRevocationCheck()
        }
        do throws(KafkaWireError) {
            try route.begin(self)
        } catch {
            let reason = "the request cannot be decoded: \(error)"
            rejection = Failure(.invalidRequest, reason)
            end(.disconnect(reason: reason))
        }
        body = ByteBuffer()
        if hasRequestTimeQuota {
            connection.quotas.charge(time: Duration(eventLoop.now - startTime), of: caller)
        }
    }

    func end(_ outcome: Outcome) {
        eventLoop.preconditionInEventLoop()
        guard case .open = phase else { return }
        phase = .ended(outcome)
        // X7: no response after a revocation. The grants are checked again just before it is queued.
        if case .response = outcome, let failure = grants?.revocation(isResponding: true) {
            phase = .ended(.disconnect(reason: failure.message))
        }
        onCancel = nil
        onRevocationCheck = nil
        onOutcome.withLock { $0.take() }?(nil)
        recordMetrics()
        connection.exchangeEnded()
    }

    private func recordMetrics() {
        let time = (eventLoop.now - startTime).nanoseconds - idleTime.nanoseconds
        connection.meter.recordCompletion(route?.metricIndex ?? 0, nanoseconds: time)
        if let rejection {
            connection.meter.recordError(route?.metricIndex ?? 0, rejection.kafkaCode.name)
        } else if case .disconnect? = outcome {
            connection.meter.recordError(route?.metricIndex ?? 0, "hang_up")
        }
        // These requests wait for other group members, so they are not logged as slow.
        let waitsForOthers = [Kafka.JoinGroup.key, Kafka.SyncGroup.key].contains(header.apiKey)
        if let route, !waitsForOthers, connection.log.isSlow(nanoseconds: time) {
            connection.log.logSlowCall(
                "kafka/\(route.name)", nanoseconds: time, caller: caller, trace: nil)
        }
    }

    /// Ends the exchange because the connection has closed.
    func cancel() {
        let onCancel = onCancel
        phase = .ended(.noResponse)
        self.onCancel = nil
        onRevocationCheck = nil
        onOutcome.withLock { $0.take() }?(nil)
        onCancel?()
    }
}

/// A handler's view of one request to `API`.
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
    /// - Parameter reservations: memory reservations, held until the bytes are written to the socket or discarded.
    func respond(_ response: API.Response, holding reservations: [MemoryBudget.Reservation] = []) {
        exchange.onOutcome.withLock { $0.take() }?(response)
        let frame = API.frame(
            response, version: version, correlationID: exchange.header.correlationID,
            restoring: placeholders)
        let size = frame.reduce(0) { $0 + $1.readableBytes }
        guard size <= Int(Int32.max) else {
            return disconnect(reason: "the response is too large")
        }
        guard reservations.isEmpty, size > MemoryBudget.maxUnreservedBytes else {
            return end(.response(frame, reservations: reservations))
        }
        guard let reservation = exchange.memory.reserve(response: size) else {
            return disconnect(reason: "there is no memory for a response of \(size) bytes")
        }
        end(.response(frame, reservations: [reservation]))
    }

    func endWithoutResponse() { end(.noResponse) }

    /// Closes the connection after the responses to earlier requests.
    func disconnect(reason: String) { end(.disconnect(reason: reason)) }

    private func end(_ outcome: KafkaExchange.Outcome) {
        guard !exchange.eventLoop.inEventLoop else { return exchange.end(outcome) }
        exchange.eventLoop.execute { exchange.end(outcome) }
    }

    /// Calls `body` on `eventLoop` if the client disconnects before there is a response.
    func whenCancelled(_ body: @escaping @Sendable () -> Void) {
        guard !isOnConnectionLoop else {
            exchange.onCancel = body
            return
        }
        exchange.eventLoop.execute { [exchange, eventLoop] in
            // An expected race: the client has disconnected while the handler started.
            guard exchange.outcome == nil else { return eventLoop.execute(body) }
            exchange.onCancel = { eventLoop.execute(body) }
        }
    }

    /// Returns a service call that is cancelled if the client disconnects.
    func forService<Response>(
        completion: @escaping (Result<Response, Failure>) -> Void
    ) -> ServiceCall<Response> {
        let call = ServiceCall(from: caller, on: eventLoop, completion: completion)
        whenCancelled { call.cancel() }
        return call
    }
}
