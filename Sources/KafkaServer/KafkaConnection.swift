import DequeModule
import Essentials
import KafkaWire
import Logging
import NIOCore
import NodeCore
import Network
import RPC
import Telemetry

/// A Kafka protocol client connection.
///
/// Requests take effect and get their responses in order. Only produce requests are pipelined; any other starts once
/// all earlier ones have completed. Reading pauses at a limit of queued bytes and requests, and while a request waits
/// for memory.
///
/// `@unchecked Sendable`: confined to `eventLoop`.
final class KafkaConnection: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    private enum Lifecycle {
        case open
        /// Accepts no new requests, and closes after the last response.
        case draining
        case closed
    }

    /// The maximum number of queued requests.
    private static let maxRequests = 100
    /// Reading pauses above this total size of queued requests.
    private static let maxQueuedBytes = 16 << 20
    /// The memory charged per request in addition to its size.
    private static let overheadBytes = 1 << 10

    let authentication: KafkaAuthentication
    var caller: Caller { authentication.caller }
    var quotas: ClientQuotaManager { handler.security.quotaManager }
    let eventLoop: any EventLoop
    let meter: CallMeter
    var log: CallLog { handler.log }
    let memory: MemoryAccount
    let unsent: UnsentBytesHandler
    private let readSize: ReadSize
    private let handler: KafkaHandler
    private var context: ChannelHandlerContext?
    private var lifecycle = Lifecycle.open
    private var frameDecoder: KafkaFrames
    /// The requests without a response, in order.
    private var exchanges = Deque<KafkaExchange>()
    /// How many `exchanges`, from the first, have started.
    private var startedCount = 0
    /// The total size of `exchanges`.
    private var requestBytes = 0
    /// The bytes received after the size prefix of a request that waits for memory.
    private var unreadBytes = ByteBuffer()
    private var isAuthenticated = false
    /// Changes with every read, so that an idle connection can be detected.
    private(set) var requestSequence = 0
    /// Guards `advance` against reentry, since handlers may respond synchronously.
    private var isAdvancing = false
    /// The channel has requested a read, which is deferred.
    private var isReadDeferred = false
    private var isAdmissionRetryScheduled = false
    private var isFlushScheduled = false
    /// The next request waits for a quota, and reading is paused (KIP-219).
    private var isThrottled = false
    private var openedFetchSession: KafkaFetchSession?
    private var isRevocationCheckScheduled = false

    init(
        _ handler: KafkaHandler, caller: Caller, memory: MemoryAccount,
        readSize: ReadSize = ReadSize(),
        on eventLoop: any EventLoop
    ) {
        self.handler = handler
        self.memory = memory
        self.readSize = readSize
        unsent = UnsentBytesHandler(memory)
        authentication = KafkaAuthentication(caller, security: handler.security)
        self.eventLoop = eventLoop
        meter = handler.meters.meter(of: eventLoop)
        let limit = min(
            handler.maxRequestBytes, memory.budget.limits.largestRequest - Self.overheadBytes)
        frameDecoder = KafkaFrames { [routes = handler.routes, authentication] key in
            if authentication.isRequired || authentication.expectsRawSASLMessage {
                return KafkaAuthentication.maxRequestBytes
            }
            return min(limit, routes[key]?.options.maxRequestBytes ?? Router.smallRequestBytes)
        }
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        checkAuthentication()
        guard authentication.isRequired else { return }
        eventLoop.scheduleTask(in: KafkaAuthentication.timeout) { [weak self] in
            if let self, self.authentication.isRequired { self.context?.close(promise: nil) }
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        end()
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        end()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    // MARK: Requests

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard lifecycle == .open else { return }
        requestSequence += 1
        let received = unwrapInboundIn(data)
        if frameDecoder.missingBytes > received.readableBytes {
            memory.received(received.readableBytes)
        }
        guard frameDecoder.isAwaitingAdmission else {
            receive(received)
            return advance()
        }
        // NIO reads without being asked when the client has closed its end.
        bufferUnread(received)
    }

    /// Splits `bytes` into requests, up to the first one that has to wait for memory.
    private func receive(_ bytes: ByteBuffer) {
        var rest = bytes
        frameDecoder.hasHeaders = !authentication.expectsRawSASLMessage
        do throws(Failure) {
            while lifecycle == .open, let frame = try frameDecoder.next(from: &rest, admit: admit) {
                enqueue(frame)
            }
        } catch {
            meter.recordError(0, error.kafkaCode.name)
            return reject(error, header: nil)
        }
        readSize.expectedBytes = frameDecoder.missingBytes
        guard frameDecoder.isAwaitingAdmission else { return }
        bufferUnread(rest)
        guard !isAdmissionRetryScheduled else { return }
        isAdmissionRetryScheduled = true
        // Each attempt evicts the stalled connections that keep this one waiting.
        eventLoop.scheduleTask(in: .seconds(1)) { [weak self] in
            self?.isAdmissionRetryScheduled = false
            self?.retryAdmission()
        }
    }

    private func admit(_ length: Int) -> Bool {
        // X1: a request is admitted before its buffer is allocated.
        memory.admit(length + Self.overheadBytes) {
            self.eventLoop.execute { self.retryAdmission() }
        }
    }

    /// Copies `bytes`, which would otherwise retain a whole receive buffer.
    private func bufferUnread(_ bytes: ByteBuffer) {
        unreadBytes.writeImmutableBuffer(bytes)
        memory.take(bytes.readableBytes)
    }

    private func retryAdmission() {
        guard lifecycle == .open, frameDecoder.isAwaitingAdmission else { return }
        let bytes = unreadBytes
        unreadBytes = ByteBuffer()
        receive(bytes)
        memory.release(bytes.readableBytes)
        advance()
    }

    private func checkAuthentication() {
        guard !isAuthenticated, !handler.security.authenticator.isUnauthenticated(caller) else {
            return
        }
        isAuthenticated = true
        memory.authenticate()
    }

    private func enqueue(_ frame: ByteBuffer) {
        let count = frame.readableBytes
        requestBytes += count
        var body = frame
        // A request with an unreadable header gets no route, and closes the connection when it starts.
        var header = KafkaRequestHeader(apiKey: -1, version: -1, correlationID: 0, clientID: nil)
        if frameDecoder.hasHeaders {
            header = (try? KafkaRequestHeader(from: &body)) ?? header
        } else {
            // With its size prefix, a raw SASL message is the body of a SaslAuthenticate request.
            (header.apiKey, header.version) = (Kafka.SaslAuthenticate.key, 0)
            body = ByteBuffer(integer: Int32(clamping: count))
            body.writeImmutableBuffer(frame)
        }
        exchanges.append(
            KafkaExchange(
                header, body: body, byteCount: count, route: handler.routes[header.apiKey], on: self
            ))
    }

    var fetchSession: KafkaFetchSession {
        if let openedFetchSession { return openedFetchSession }
        let session = KafkaFetchSession(on: eventLoop, memory: memory)
        openedFetchSession = session
        return session
    }

    func exchangeEnded() { advance() }

    /// Sends completed responses and starts queued requests, in order.
    private func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        var hasWritten = false
        while lifecycle != .closed {
            if let first = exchanges.first, let outcome = first.outcome {
                exchanges.removeFirst()
                startedCount -= 1
                hasWritten = true
                finish(first, outcome)
            } else if canStartNext, !waitsForQuota(exchanges[startedCount]) {
                startedCount += 1
                let next = exchanges[startedCount - 1]
                // Only produce requests count: others may wait for as long as the client wants.
                if next.isPipelined { memory.beginWrite() }
                next.begin()
            } else {
                break
            }
        }
        isAdvancing = false
        if hasWritten {
            flushResponses()
            // With less in its account, the connection may be within its fair share again.
            if frameDecoder.isAwaitingAdmission { eventLoop.execute { self.retryAdmission() } }
        }
        if lifecycle == .draining, exchanges.isEmpty {
            closeWhenSent()
            end()
        }
        resumeReading()
    }

    /// Flushes at once, or at the end of this event loop tick if pipelined requests are still open.
    ///
    /// One sync or follower fetch often completes several of them, whose responses then share one system call.
    private func flushResponses() {
        guard startedCount > 0, exchanges.first?.isPipelined == true else {
            context?.flush()
            return
        }
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        eventLoop.execute {
            self.isFlushScheduled = false
            self.context?.flush()
        }
    }

    private func waitsForQuota(_ exchange: KafkaExchange) -> Bool {
        guard !isThrottled, let wait = exchange.chargeQuota() else { return isThrottled }
        isThrottled = true
        // The quota may be raised meanwhile.
        eventLoop.scheduleTask(in: TimeAmount(min(wait, .seconds(1)))) {
            self.isThrottled = false
            self.advance()
        }
        return true
    }

    private var canStartNext: Bool {
        guard startedCount < exchanges.count, context?.channel.isWritable == true else {
            return false
        }
        if startedCount == 0 { return true }
        let last = exchanges[startedCount - 1]
        // Requests behind one that closes the connection must have no effect.
        if case .disconnect? = last.outcome { return false }
        return exchanges[startedCount].isPipelined && last.isPipelined && !last.blocksPipeline
    }

    private func finish(_ exchange: KafkaExchange, _ outcome: KafkaExchange.Outcome) {
        release(exchange)
        checkAuthentication()
        switch outcome {
        case .response(let buffers, let reservations):
            write(buffers, holding: reservations)
        case .noResponse:
            break
        case .disconnect(let reason):
            guard let rejection = exchange.rejection else { return disconnect(reason: reason) }
            reject(rejection, header: exchange.header)
        }
    }

    private func write(_ buffers: [ByteBuffer], holding reservations: [MemoryBudget.Reservation]) {
        for reservation in reservations { unsent.hold(reservation) }
        for buffer in buffers { context?.write(wrapOutboundOut(buffer), promise: nil) }
    }

    private func release(_ exchange: KafkaExchange) {
        requestBytes -= exchange.byteCount
        if exchange.isPipelined, exchange.hasStarted { memory.endWrite() }
        memory.release(exchange.byteCount + Self.overheadBytes + exchange.chargedBytes)
    }

    // MARK: Revocation

    /// Checks the open requests and the credential periodically, for as long as either can be revoked (X7).
    func scheduleRevocationCheck() {
        guard !isRevocationCheckScheduled else { return }
        isRevocationCheckScheduled = true
        eventLoop.scheduleTask(deadline: eventLoop.nextRevocationCheck) { [weak self] in
            guard let self, self.context != nil else { return }
            self.isRevocationCheckScheduled = false
            for exchange in Array(self.exchanges.prefix(self.startedCount)) {
                exchange.checkRevocation()
            }
            if self.startedCount == 0, !self.authentication.hasValidCredential {
                self.disconnect(reason: "the password or token is no longer valid")
                // Do not wait for a client that does not read its responses.
                self.context?.close(promise: nil)
            } else if self.startedCount > 0 || self.caller.hasRevocableCredential {
                self.scheduleRevocationCheck()
            }
        }
    }

    // MARK: Reading

    func read(context: ChannelHandlerContext) {
        isReadDeferred = true
        resumeReading()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        advance()
        context.fireChannelWritabilityChanged()
    }

    /// Performs a deferred read, if the limits allow it.
    private func resumeReading() {
        guard isReadDeferred, !isThrottled, !frameDecoder.isAwaitingAdmission,
            exchanges.count < Self.maxRequests,
            requestBytes <= Self.maxQueuedBytes
        else { return }
        isReadDeferred = false
        context?.read()
    }

    // MARK: Closing

    private func reject(_ failure: Failure, header: KafkaRequestHeader?) {
        handler.rejections.warn(failure, header: header, peer: caller.address)
        disconnect(reason: failure.message)
    }

    /// Closes the connection once the written responses are sent.
    private func disconnect(reason: String) {
        guard lifecycle != .closed else { return }
        handler.logger.debug(
            "Closing a Kafka protocol connection",
            metadata: ["peer": "\(caller.address)", "reason": "\(reason)"])
        closeWhenSent()
        end()
    }

    private func closeWhenSent() {
        guard let context else { return }
        let isSent = context.eventLoop.makePromise(of: Void.self)
        isSent.futureResult.whenComplete { [channel = context.channel] _ in
            channel.close(promise: nil)
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: isSent)
    }

    /// Cancels all pending requests and closes the fetch session.
    private func end() {
        guard lifecycle != .closed else { return }
        lifecycle = .closed
        // The memory of a partially received request is released when the channel closes.
        let exchanges = exchanges
        self.exchanges = []
        startedCount = 0
        for exchange in exchanges {
            release(exchange)
            exchange.cancel()
        }
        openedFetchSession?.close()
        openedFetchSession = nil
    }
}

extension KafkaConnection: ServedConnection {
    /// Queued requests count only if they wait for a quota or memory, not for a client that does not read.
    var isBusy: Bool {
        startedCount > 0 || isThrottled || lifecycle == .open && frameDecoder.isAwaitingAdmission
    }

    func shutDownGracefully() {
        // The client is not reading its last responses, which would keep the connection open forever.
        if lifecycle == .closed { context?.close(promise: nil) }
        guard lifecycle == .open else { return }
        lifecycle = .draining
        // Requests that have not started had no effect, and the client retries them elsewhere.
        while exchanges.count > startedCount, let exchange = exchanges.popLast() {
            release(exchange)
        }
        advance()
    }
}
