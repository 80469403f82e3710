import Essentials
import Glibc
import HTTP2
import NIOCore
import NIOHTTP1
import Network

/// An HTTP/1.1 connection (RFC 9112), which serves its requests in order.
///
/// Reading pauses while pipelined requests wait. A request also waits until the client has read the earlier responses.
///
/// `@unchecked Sendable`: all state is confined to the channel's event loop.
final class HTTP1Connection: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never
    typealias OutboundOut = HTTPServerResponsePart

    private enum Lifecycle {
        case open
        /// The current request is the last.
        case ending
        /// The last response is written; further input is discarded.
        case closing
        case ended
    }

    let server: ServerConnection
    private(set) var context: ChannelHandlerContext?
    private var lifecycle = Lifecycle.open
    /// Received request parts that have yet to be processed.
    private var parts = CircularBuffer<HTTPServerRequestPart>()
    private var exchange: HTTP1Exchange?
    private(set) var callSequence = 0
    private var isAdvancing = false
    /// Whether a read of the channel is deferred.
    private var isReadDeferred = false
    /// The bytes of the current request that the server has not consumed.
    private var unconsumedBytes = 0
    /// The current read has completed some part of a request.
    private var hasReadPart = false
    /// The bytes charged for `parts` and for an incomplete request head.
    private var waitingBytes = 0

    /// The most that the decoder buffers of an incomplete request head.
    private static let partialHeadBytes = 128 << 10

    /// How long a client may take to read its last response before the socket is closed.
    private static let lingerTimeout = TimeAmount.seconds(1)

    init(_ server: ServerConnection) {
        self.server = server
    }

    var limits: RPCLimits { server.limits }

    /// Whether there may be another request after the present one.
    var staysOpen: Bool { lifecycle == .open }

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
        guard lifecycle != .closing, lifecycle != .ended else { return }
        hasReadPart = true
        parts.append(unwrapInboundIn(data))
        advance()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        chargePendingInput(isHeadPartial: !hasReadPart)
        hasReadPart = false
        context.fireChannelReadComplete()
    }

    /// Charges the input that does not belong to a call yet (X1).
    private func chargePendingInput(isHeadPartial: Bool) {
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
        isReadDeferred = true
        resumeReading()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable {
            exchange?.call?.becameWritable()
            if exchange == nil, !parts.isEmpty { advance() }
        }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let error = error as? HTTPParserError, lifecycle == .open else {
            return context.close(promise: nil)
        }
        if let exchange {
            // Garbage after a complete request does not prevent its response.
            guard exchange.isRequestComplete else { return context.close(promise: nil) }
            lifecycle = .ending
            return
        }
        guard parts.isEmpty else {
            // An earlier request is still queued, and the client would take the error for its response.
            lifecycle = .ending
            return
        }
        let isTooLong = error == .headerOverflow
        let failure = Failure(
            status: isTooLong ? .resourceExhausted : .invalidArgument, code: .invalidRequest,
            isTooLong
                ? "the request's header fields are too long"
                : "malformed HTTP/1.1 request: \(error)")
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
        closeAfterResponse()
    }

    private func end(_ reason: String) {
        guard lifecycle != .ended else { return }
        lifecycle = .ended
        parts.removeAll()
        let exchange = exchange
        self.exchange = nil
        exchange?.isClosedByPeer = true
        exchange?.release()?.cancel()
        server.ended(reason)
    }

    // MARK: Requests

    /// Processes received parts until a request has to wait.
    private func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        while let part = parts.first {
            if case .head = part, exchange != nil || context?.channel.isWritable == false { break }
            parts.removeFirst()
            take(part)
        }
        isAdvancing = false
        if parts.isEmpty, waitingBytes > 0 { chargePendingInput(isHeadPartial: false) }
        // One flush for all responses that were ready.
        context?.flush()
        resumeReading()
    }

    private func take(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head):
            callSequence += 1
            let exchange = HTTP1Exchange(
                id: Int32(truncatingIfNeeded: callSequence), head, on: self)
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

    /// Completes the current response, and continues with the next request.
    func completeResponse(_ exchange: HTTP1Exchange) {
        guard self.exchange === exchange else { return }
        self.exchange = nil
        _ = exchange.release()
        guard exchange.keepsConnection, lifecycle == .open else { return closeAfterResponse() }
        write(.end(nil))
        advance()
    }

    /// Resumes a deferred read, unless input is backed up.
    private func resumeReading() {
        guard isReadDeferred else { return }
        let isWaiting =
            exchange?.isRequestComplete == true || !parts.isEmpty
            || unconsumedBytes > limits.streamWindow
        guard !isWaiting || lifecycle == .closing else { return }
        isReadDeferred = false
        context?.read()
    }

    // MARK: Responses

    func write(_ part: HTTPServerResponsePart, promise: EventLoopPromise<Void>? = nil) {
        guard let context else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        }
        context.write(wrapOutboundOut(part), promise: promise)
    }

    /// Closes the connection shortly after the response is sent.
    ///
    /// Closing at once with unread input would send a TCP reset, which can overtake the response.
    private func closeAfterResponse() {
        guard let context, lifecycle != .ended else { return }
        lifecycle = .closing
        parts.removeAll()
        let channel = context.channel
        let isSent = context.eventLoop.makePromise(of: Void.self)
        isSent.futureResult.whenComplete { _ in
            channel.close(mode: .output, promise: nil)
            channel.eventLoop.scheduleTask(in: Self.lingerTimeout) { channel.close(promise: nil) }
        }
        write(.end(nil), promise: isSent)
        context.flush()
        resumeReading()
    }
}

extension HTTP1Connection: CallTransport {
    var calls: [ServerCall] { (exchange?.call).map { [$0] } ?? [] }
    var isBusy: Bool { exchange != nil }

    /// Configures TCP keepalive, because HTTP/1.1 has no PING.
    func limitSilence(to limit: Duration?) {
        guard let options = context?.channel.syncOptions else { return }
        let limit = limit ?? limits.keepAliveInterval + limits.keepAliveTimeout
        let third = max(1, Int(limit.milliseconds / 3_000))
        // If keepalive is unsupported, the listener's idle timeout still applies.
        try? options.setOption(.socketOption(.so_keepalive), value: 1)
        for (name, value) in [(TCP_KEEPIDLE, third), (TCP_KEEPINTVL, third), (TCP_KEEPCNT, 2)] {
            try? options.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: name)), value: value)
        }
    }

    func consume(_ count: Int) {
        unconsumedBytes -= count
        resumeReading()
    }

    func shutDownGracefully() {
        switch lifecycle {
        case .open, .ending:
            if exchange == nil {
                context?.close(promise: nil)
            } else {
                lifecycle = .ending
            }
        case .closing:
            // A client that never reads its last response would otherwise keep the connection forever.
            guard let channel = context?.channel else { return }
            channel.eventLoop.scheduleTask(in: Self.lingerTimeout) { channel.close(promise: nil) }
        case .ended: break
        }
    }
}
