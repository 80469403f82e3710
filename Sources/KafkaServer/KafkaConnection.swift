import Access
import DequeModule
import Essentials
import KafkaWire
import Logging
import NIOCore
import NodeCore
import Port
import RPC
import Telemetry

/// One connection of a client that speaks Kafka's protocol.
///
/// Requests take effect in their order, and are answered in it. One begins when those before it are answered; only
/// produce requests, of which clients send several without waiting, begin while earlier ones wait for replicas. A
/// client may send ahead a bounded number of bytes and requests; beyond it, and while a request waits for
/// memory, nothing is read.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
final class KafkaConnection: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    private enum Life {
        case open
        /// Takes no new requests, and ends with the last answer.
        case ending
        case ended
    }

    /// Requests that may wait on one connection.
    private static let maxRequests = 100
    /// The bytes of complete requests above which nothing more is read.
    private static let maxBytesAhead = 16 << 20
    /// What a request counts beside its bytes.
    private static let overheadBytes = 1 << 10

    let signIn: KafkaSignIn
    var caller: Caller { signIn.caller }
    var usage: ClientUsage { door.security.usage }
    let eventLoop: any EventLoop
    let meter: CallMeter
    var log: CallLog { door.log }
    let memory: MemoryAccount
    let unsent: UnsentBytesHandler
    private let readSize: ReadSize
    private let door: KafkaDoor
    private var context: ChannelHandlerContext?
    private var life = Life.open
    private var frames: KafkaFrames
    /// Those without an answer, in their order.
    private var exchanges = Deque<KafkaExchange>()
    /// How many of them, from the first on, have begun.
    private var begunCount = 0
    /// The bytes of `exchanges`.
    private var requestBytes = 0
    /// What was received behind the length of a request that waits for memory.
    private var unread = ByteBuffer()
    private var isAuthenticated = false
    private(set) var requestMark = 0
    /// `advance` is on the stack: handlers may answer at once.
    private var isAdvancing = false
    /// The channel wanted to read, and may not yet.
    private var isReadHeldBack = false
    private var isRetryScheduled = false
    /// The next request waits for a quota, and nothing is read meanwhile (KIP-219).
    private var isThrottled = false
    private var openedFetchSession: KafkaFetchSession?
    private var isRevocationCheckScheduled = false

    init(
        _ door: KafkaDoor, caller: Caller, memory: MemoryAccount, readSize: ReadSize = ReadSize(),
        on eventLoop: any EventLoop
    ) {
        self.door = door
        self.memory = memory
        self.readSize = readSize
        unsent = UnsentBytesHandler(memory)
        signIn = KafkaSignIn(caller, security: door.security)
        self.eventLoop = eventLoop
        meter = door.meters.meter(of: eventLoop)
        let limit = min(
            door.maxRequestBytes, memory.budget.limits.largestRequest - Self.overheadBytes)
        frames = KafkaFrames { [routes = door.routes, signIn] key in
            if signIn.isOwed { return KafkaSignIn.maxRequestBytes }
            return min(limit, routes[key]?.options.maxRequestBytes ?? Router.smallRequest)
        }
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        checkAuthentication()
        guard signIn.isOwed else { return }
        eventLoop.scheduleTask(in: KafkaSignIn.patience) { [weak self] in
            if let self, self.signIn.isOwed { self.context?.close(promise: nil) }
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
        guard life == .open else { return }
        requestMark += 1
        let received = unwrapInboundIn(data)
        if frames.missingBytes > received.readableBytes { memory.received(received.readableBytes) }
        guard frames.isWaiting else {
            receive(received)
            return advance()
        }
        // The channel reads by itself when the client has closed its end.
        keep(received)
    }

    /// Cuts `bytes` into requests, up to the first one that has to wait for memory.
    private func receive(_ bytes: ByteBuffer) {
        var rest = bytes
        do throws(Failure) {
            while life == .open, let frame = try frames.next(from: &rest, admit: admit) {
                take(frame)
            }
        } catch {
            return hangUp(because: error.message)
        }
        readSize.expectedBytes = frames.missingBytes
        guard frames.isWaiting else { return }
        keep(rest)
        guard !isRetryScheduled else { return }
        isRetryScheduled = true
        // Each attempt evicts the stalled connections that keep this one waiting.
        eventLoop.scheduleTask(in: .seconds(1)) { [weak self] in
            self?.isRetryScheduled = false
            self?.retryAdmission()
        }
    }

    private func admit(_ length: Int) -> Bool {
        memory.admit(length + Self.overheadBytes) {
            self.eventLoop.execute { self.retryAdmission() }
        }
    }

    /// Copies `bytes`, which would else keep a whole receive buffer.
    private func keep(_ bytes: ByteBuffer) {
        unread.writeImmutableBuffer(bytes)
        memory.take(bytes.readableBytes)
    }

    private func retryAdmission() {
        guard life == .open, frames.isWaiting else { return }
        let bytes = unread
        unread = ByteBuffer()
        receive(bytes)
        memory.release(bytes.readableBytes)
        advance()
    }

    private func checkAuthentication() {
        guard !isAuthenticated, !door.security.authenticator.isUnauthenticated(caller) else {
            return
        }
        isAuthenticated = true
        memory.authenticate()
    }

    private func take(_ frame: ByteBuffer) {
        let count = frame.readableBytes
        requestBytes += count
        var body = frame
        // A request whose header can't be read is served by nobody.
        let header =
            (try? KafkaRequestHeader(from: &body))
            ?? KafkaRequestHeader(apiKey: -1, version: -1, correlationID: 0, clientID: nil)
        exchanges.append(
            KafkaExchange(
                header, body: body, byteCount: count, route: door.routes[header.apiKey], on: self))
    }

    /// The partitions that the client reads.
    var fetchSession: KafkaFetchSession {
        if let openedFetchSession { return openedFetchSession }
        let session = KafkaFetchSession(on: eventLoop, memory: memory)
        openedFetchSession = session
        return session
    }

    /// An exchange knows what its client gets.
    func exchangeEnded() { advance() }

    /// Begins requests and sends answers whose turn it is.
    private func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        var hasWritten = false
        while life != .ended {
            if let first = exchanges.first, let ending = first.ending {
                exchanges.removeFirst()
                begunCount -= 1
                hasWritten = true
                finish(first, ending)
            } else if mayBegin, !waitsForQuota(exchanges[begunCount]) {
                begunCount += 1
                let next = exchanges[begunCount - 1]
                // Any other may wait for as long as its client likes.
                if next.isPipelined { memory.beginWrite() }
                next.begin()
            } else {
                break
            }
        }
        isAdvancing = false
        if hasWritten {
            context?.flush()
            // With less in its account, the connection may be within its fair share again.
            if frames.isWaiting { eventLoop.execute { self.retryAdmission() } }
        }
        if life == .ending, exchanges.isEmpty {
            closeWhenSent()
            end()
        }
        readAgain()
    }

    private func waitsForQuota(_ exchange: KafkaExchange) -> Bool {
        guard !isThrottled, let wait = exchange.takeTurn() else { return isThrottled }
        isThrottled = true
        // The quota may be raised meanwhile.
        eventLoop.scheduleTask(in: TimeAmount(min(wait, .seconds(1)))) {
            self.isThrottled = false
            self.advance()
        }
        return true
    }

    private var mayBegin: Bool {
        guard begunCount < exchanges.count, context?.channel.isWritable == true else {
            return false
        }
        if begunCount == 0 { return true }
        let last = exchanges[begunCount - 1]
        // What follows a request that ends the connection has no effect.
        if case .hangUp? = last.ending { return false }
        return exchanges[begunCount].isPipelined && last.isPipelined && !last.blocksPipeline
    }

    private func finish(_ exchange: KafkaExchange, _ ending: KafkaExchange.Ending) {
        release(exchange)
        checkAuthentication()
        switch ending {
        case .answer(let pieces, let owners):
            write(pieces, holding: owners)
        case .silence:
            break
        case .hangUp(let reason):
            hangUp(because: reason)
        }
    }

    private func write(_ pieces: [ByteBuffer], holding owners: [MemoryBudget.Share]) {
        for owner in owners { unsent.hold(owner) }
        for piece in pieces { context?.write(wrapOutboundOut(piece), promise: nil) }
    }

    private func release(_ exchange: KafkaExchange) {
        requestBytes -= exchange.byteCount
        if exchange.isPipelined, exchange.hasBegun { memory.endWrite() }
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
            for exchange in Array(self.exchanges.prefix(self.begunCount)) {
                exchange.checkRevocation()
            }
            if self.begunCount == 0, !self.signIn.isCurrent {
                self.hangUp(because: "the password or token is no longer valid")
                // Without waiting for a client that does not read its responses.
                self.context?.close(promise: nil)
            } else if self.begunCount > 0 || self.caller.hasRevocableCredential {
                self.scheduleRevocationCheck()
            }
        }
    }

    // MARK: Reading

    func read(context: ChannelHandlerContext) {
        isReadHeldBack = true
        readAgain()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        advance()
        context.fireChannelWritabilityChanged()
    }

    /// Lets the channel read, if it wants to and there is room.
    private func readAgain() {
        guard isReadHeldBack, !isThrottled, !frames.isWaiting, exchanges.count < Self.maxRequests,
            requestBytes <= Self.maxBytesAhead
        else { return }
        isReadHeldBack = false
        context?.read()
    }

    // MARK: The end

    /// Closes the connection when the answers that are written are sent.
    private func hangUp(because reason: String) {
        guard life != .ended else { return }
        door.logger.debug(
            "closed a connection of Kafka's protocol",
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

    /// Nobody waits for an answer any more.
    private func end() {
        guard life != .ended else { return }
        life = .ended
        // What the account counts for a request that is not complete is released when the channel closes.
        let exchanges = exchanges
        self.exchanges = []
        begunCount = 0
        for exchange in exchanges {
            release(exchange)
            exchange.cancel()
        }
        openedFetchSession?.close()
        openedFetchSession = nil
    }
}

extension KafkaConnection: ServedConnection {
    /// Requests that have not begun wait for a quota or for memory, or only for a client that does not take its answers.
    var isBusy: Bool { begunCount > 0 || isThrottled || life == .open && frames.isWaiting }

    func shutDownGracefully() {
        // Its client does not take the last answers, for which the connection would else be kept for ever.
        if life == .ended { context?.close(promise: nil) }
        guard life == .open else { return }
        life = .ending
        // Nothing has been done for them, and their client sends them elsewhere.
        while exchanges.count > begunCount, let exchange = exchanges.popLast() { release(exchange) }
        advance()
    }
}
