internal import Essentials
internal import Glibc
internal import HTTP2
internal import NIOCore
internal import NIOHTTP1
internal import Port

/// One connection of HTTP/1.1 (RFC 9112): its requests are served one after another.
///
/// What a client sends ahead waits, and nothing more is read meanwhile. A request also waits while the client is behind
/// with reading the earlier answers.
///
/// `@unchecked Sendable`: all state is touched on the channel's event loop only.
final class HTTP1Connection: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never
    typealias OutboundOut = HTTPServerResponsePart

    private enum Life {
        case open
        /// The request that is under way is the last.
        case ending
        /// The last answer is written; what still comes is dropped.
        case closing
        case ended
    }

    let server: ServerConnection
    private(set) var context: ChannelHandlerContext?
    private var life = Life.open
    /// What has been received and has yet to have its turn.
    private var parts = CircularBuffer<HTTPServerRequestPart>()
    private var exchange: HTTP1Exchange?
    private(set) var callMark = 0
    private var isAdvancing = false
    /// The channel wanted to read, and may not yet.
    private var isReadHeldBack = false
    /// Bytes of the present request that the server has not made room for.
    private var unconsumedBytes = 0
    /// The current read has completed some part of a request.
    private var hasReadPart = false
    /// What the account counts for `parts` and for a head that is arriving.
    private var waitingBytes = 0

    /// The most that the decoder holds of a head that is not complete.
    private static let partialHeadBytes = 128 << 10

    /// How long a client may take to read an answer before a connection is closed on which it still sends.
    private static let patience = TimeAmount.seconds(1)

    init(_ server: ServerConnection) {
        self.server = server
    }

    var limits: RPCLimits { server.limits }

    /// Whether there may be another request after the present one.
    var staysOpen: Bool { life == .open }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        limitSilence(to: nil)
        server.started(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        end("the connection was closed")
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        end("the connection was closed")
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard life != .closing, life != .ended else { return }
        hasReadPart = true
        parts.append(unwrapInboundIn(data))
        advance()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        countWaiting(isHeadPartial: !hasReadPart)
        hasReadPart = false
        context.fireChannelReadComplete()
    }

    /// Counts what was received and is not part of a call yet.
    private func countWaiting(isHeadPartial: Bool) {
        var bytes = isHeadPartial ? Self.partialHeadBytes : 0
        for part in parts {
            bytes += 128
            guard case .head(let head) = part else { continue }
            bytes += head.headers.reduce(head.uri.utf8.count) {
                $0 + 64 + $1.name.utf8.count + $1.value.utf8.count
            }
        }
        server.memory.take(bytes - waitingBytes)
        waitingBytes = bytes
    }

    func read(context: ChannelHandlerContext) {
        isReadHeldBack = true
        readAgain()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable {
            exchange?.call?.becameWritable()
            if exchange == nil, !parts.isEmpty { advance() }
        }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let error = error as? HTTPParserError, life == .open else {
            return context.close(promise: nil)
        }
        if let exchange {
            // What follows a complete request does not keep its client from the answer.
            guard exchange.isRequestComplete else { return context.close(promise: nil) }
            life = .ending
            return
        }
        guard parts.isEmpty else {
            // An earlier request waits for its turn, and the refusal would be taken for its answer.
            life = .ending
            return
        }
        let isTooLong = error == .headerOverflow
        let failure = Failure(
            status: isTooLong ? .resourceExhausted : .invalidArgument, code: .invalidRequest,
            isTooLong
                ? "the request's header fields are too long" : "this is not HTTP/1.1: \(error)")
        let body = failure.json
        write(
            .head(
                HTTPResponseHead(
                    version: .http1_1,
                    status: isTooLong ? .requestHeaderFieldsTooLarge : .badRequest,
                    headers: [
                        "content-type": "application/json", "connection": "close",
                        "content-length": "\(body.readableBytes)",
                    ])))
        write(.body(.byteBuffer(body)))
        closeAfterAnswer()
    }

    private func end(_ reason: String) {
        guard life != .ended else { return }
        life = .ended
        parts.removeAll()
        let exchange = exchange
        self.exchange = nil
        exchange?.isLeftByPeer = true
        exchange?.release()?.cancel()
        server.ended(reason)
    }

    // MARK: Requests

    /// Hands on what has been received, as far as it has its turn.
    private func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        while let part = parts.first {
            if case .head = part, exchange != nil || context?.channel.isWritable == false { break }
            parts.removeFirst()
            take(part)
        }
        isAdvancing = false
        if parts.isEmpty, waitingBytes > 0 { countWaiting(isHeadPartial: false) }
        // All answers that were ready at once go out together.
        context?.flush()
        readAgain()
    }

    private func take(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head):
            callMark += 1
            let exchange = HTTP1Exchange(id: Int32(truncatingIfNeeded: callMark), head, on: self)
            self.exchange = exchange
            server.begin(on: exchange)
            if !exchange.hasSentHeaders, exchange.headers["expect"]?.lowercased() == "100-continue"
            {
                write(.head(HTTPResponseHead(version: .http1_1, status: .continue)))
                context?.flush()
            }
        case .body(let bytes):
            unconsumedBytes += bytes.readableBytes
            bytes.withUnsafeReadableBytes { exchange?.call?.received($0) }
        case .end:
            exchange?.isRequestComplete = true
            exchange?.call?.receivedEnd()
        }
    }

    /// Ends the answer of the present request, and goes on to the next one.
    func answered(_ exchange: HTTP1Exchange) {
        guard self.exchange === exchange else { return }
        self.exchange = nil
        _ = exchange.release()
        guard exchange.keepsConnection, life == .open else { return closeAfterAnswer() }
        write(.end(nil))
        advance()
    }

    /// Lets the channel read, if it wants to and there is room.
    private func readAgain() {
        guard isReadHeldBack else { return }
        let isWaiting =
            exchange?.isRequestComplete == true || !parts.isEmpty
            || unconsumedBytes > limits.streamWindow
        guard !isWaiting || life == .closing else { return }
        isReadHeldBack = false
        context?.read()
    }

    // MARK: Answers

    func write(_ part: HTTPServerResponsePart, promise: EventLoopPromise<Void>? = nil) {
        guard let context else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        }
        context.write(wrapOutboundOut(part), promise: promise)
    }

    /// Closes when the client has its answer, or soon after: if this end closed first, with bytes unread, the system
    /// would send a reset, which can overtake the answer.
    private func closeAfterAnswer() {
        guard let context, life != .ended else { return }
        life = .closing
        parts.removeAll()
        let channel = context.channel
        let isSent = context.eventLoop.makePromise(of: Void.self)
        isSent.futureResult.whenComplete { _ in
            channel.close(mode: .output, promise: nil)
            channel.eventLoop.scheduleTask(in: Self.patience) { channel.close(promise: nil) }
        }
        write(.end(nil), promise: isSent)
        context.flush()
        readAgain()
    }
}

extension HTTP1Connection: CallCarrier {
    var calls: [ServerCall] { (exchange?.call).map { [$0] } ?? [] }
    var isBusy: Bool { exchange != nil }

    /// HTTP/1.1 has no PING, so the system asks a peer that is silent whether it is still there.
    func limitSilence(to limit: Duration?) {
        guard let options = context?.channel.syncOptions else { return }
        let limit = limit ?? limits.keepAliveInterval + limits.keepAliveTimeout
        let third = max(1, Int(limit.milliseconds / 3_000))
        // Where the system can't do that, there is still the idle time of connections.
        try? options.setOption(.socketOption(.so_keepalive), value: 1)
        for (name, value) in [(TCP_KEEPIDLE, third), (TCP_KEEPINTVL, third), (TCP_KEEPCNT, 2)] {
            try? options.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: name)), value: value)
        }
    }

    func consume(_ count: Int) {
        unconsumedBytes -= count
        readAgain()
    }

    func shutDownGracefully() {
        switch life {
        case .open, .ending:
            if exchange == nil {
                context?.close(promise: nil)
            } else {
                life = .ending
            }
        case .closing:
            // A client that never reads its last answer would keep the connection for ever.
            guard let channel = context?.channel else { return }
            channel.eventLoop.scheduleTask(in: Self.patience) { channel.close(promise: nil) }
        case .ended: break
        }
    }
}
