import CNghttp2
import Glibc
package import NIOCore

/// Why a connection ended.
package enum HTTP2ConnectionEnd: Sendable, Equatable {
    /// This end closed it.
    case local
    /// The peer closed it; the text says what the system reported.
    case peer(String)
    /// The network failed; the text says how.
    case network(String)
    /// The peer sent neither a PING acknowledgement nor anything else in time.
    case keepAliveTimeout
    /// The peer violated the HTTP/2 protocol.
    case protocolViolation(String)
}

/// Receives a connection's events, on its event loop.
package protocol HTTP2ConnectionDelegate: AnyObject {
    /// The connection can be used: a client's streams may be opened from here on.
    func connectionStarted(_ connection: HTTP2Connection)
    /// A request's headers are complete (servers only). Set the stream's delegate here.
    func connection(_ connection: HTTP2Connection, opened stream: HTTP2Stream)
    /// The peer changed its stream limit, or accepts no new streams.
    func connectionCapacityChanged(_ connection: HTTP2Connection)
    /// A stream has closed, and its delegate has been notified.
    func connection(_ connection: HTTP2Connection, closed stream: HTTP2Stream)
    /// The connection's memory outside its streams has changed by `bytes`.
    func connection(_ connection: HTTP2Connection, overheadChangedBy bytes: Int)
    /// The last event; all streams have been closed before it.
    func connectionEnded(_ connection: HTTP2Connection, _ end: HTTP2ConnectionEnd)
}

extension HTTP2ConnectionDelegate {
    package func connection(_ connection: HTTP2Connection, overheadChangedBy bytes: Int) {}
}

/// A client or server HTTP/2 connection: an nghttp2 session as a channel handler.
///
/// This file has the lifecycle. Input, output, streams, shutdown and callbacks are in extensions.
///
/// `@unchecked Sendable`: all state is confined to the channel's event loop.
package final class HTTP2Connection: ChannelDuplexHandler, @unchecked Sendable {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundIn = Never
    package typealias OutboundOut = ByteBuffer

    package enum Role: Sendable {
        case client
        case server
    }

    private enum Lifecycle {
        /// The channel is not active yet.
        case waiting
        case running(OpaquePointer)
        /// All streams are closed and the delegate was notified; the session is freed when the current nghttp2 call
        /// returns.
        case ending(OpaquePointer)
        /// The channel may still wait for the peer to close.
        case ended
    }

    /// Whether new streams are accepted.
    enum StreamAdmission {
        case open
        /// A GOAWAY was sent or received, but this end has not sent its final one.
        case closing
        /// The final GOAWAY, with the last accepted stream, was sent.
        case closed
    }

    package let role: Role
    package let settings: HTTP2Settings
    package let eventLoop: any EventLoop
    package var delegate: (any HTTP2ConnectionDelegate)?

    private var lifecycle = Lifecycle.waiting
    var streamAdmission = StreamAdmission.open
    private(set) var context: ChannelHandlerContext?
    /// How many calls into nghttp2 that may call back are on the stack.
    private(set) var callbackDepth = 0
    /// The most recent protocol error.
    var lastProtocolError: String?
    /// Whether the peer's SETTINGS have arrived, which proves that it uses HTTP/2.
    package internal(set) var hasPeerSettings = false

    package internal(set) var streams: [HTTP2Stream] = []
    /// The streams whose delegates must be notified that they are writable again.
    var writableStreams: [HTTP2Stream] = []

    // Input.
    var input = Input.flowing
    /// The channel wanted to read while `input` was postponed.
    var isReadDeferred = false
    /// Whether more input may arrive before `channelReadComplete`.
    var isInReadCycle = false
    /// The header block that is arriving; blocks are never interleaved.
    let headerBlock: HeaderBlock
    var isInHeaderBlock = false
    /// Validates a client's frames before nghttp2 handles them.
    var validator: FrameValidator
    var scanner: FrameScanner

    // Output.
    var output = OutputBuffer()
    /// Bytes that were handed to the channel since it was last flushed, or are in `output`.
    var unflushedBytes = 0
    var isDrainScheduled = false
    /// The overhead last reported to the delegate.
    var reportedOverhead = 0

    // Keepalive.
    var lastReceiveTime: NIODeadline
    var keepAliveState = KeepAliveState.none
    var keepAliveCheck: Scheduled<Void>?
    /// When `keepAliveCheck` is due; a task that is cancelled in the iteration in which it is due still runs.
    var keepAliveCheckTime = NIODeadline.distantFuture
    /// The silence after which the connection is closed, overriding the keepalive settings.
    package var silenceLimit: Duration? {
        didSet { if silenceLimit != oldValue { restartKeepAlive() } }
    }
    var newestStreamAtCheck: Int32 = 0
    var pingTimer: RepeatedTask?
    var firstPingNanoseconds: UInt64?
    var lastPingSentAt: NIODeadline?
    /// The oldest unacknowledged liveness PING.
    var outstandingPingSentAt: NIODeadline?
    /// The send time of the newest acknowledged liveness PING.
    package internal(set) var lastContact: NIODeadline?
    /// The smaller of the last two PING round-trip times, which ignores a single outlier.
    package internal(set) var roundTripTime: Duration?
    var lastRoundTripSample: Duration?

    package init(
        role: Role, settings: HTTP2Settings, eventLoop: any EventLoop,
        delegate: (any HTTP2ConnectionDelegate)?
    ) {
        self.role = role
        self.settings = settings
        headerBlock = HeaderBlock(limit: settings.maxHeaderListBytes)
        validator = FrameValidator(
            maxHeaderListBytes: settings.maxHeaderListBytes, now: eventLoop.now.sinceStart)
        scanner = FrameScanner(preface: Self.clientPreface.count)
        self.eventLoop = eventLoop
        self.delegate = delegate
        lastReceiveTime = eventLoop.now
    }

    deinit {
        freeSession()
    }

    // MARK: Channel events

    package func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { start() }
    }

    package func handlerRemoved(context: ChannelHandlerContext) {
        finish(.local)
        self.context = nil
    }

    package func channelActive(context: ChannelHandlerContext) {
        start()
        context.fireChannelActive()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        finish(.peer("the connection was closed"))
        context.fireChannelInactive()
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch (error as? IOError)?.errnoCode {
        case ECONNRESET, EPIPE: close(.peer("\(error)"))
        default: close(.network("\(error)"))
        }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        isInReadCycle = true
        take(unwrapInboundIn(data))
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        isInReadCycle = false
        drain()
    }

    package func read(context: ChannelHandlerContext) {
        if case .postponed = input {
            isReadDeferred = true
        } else {
            context.read()
        }
    }

    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { drain() }
        context.fireChannelWritabilityChanged()
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent {
            close(.peer("the connection was closed"))
        }
        context.fireUserInboundEventTriggered(event)
    }

    // MARK: Lifecycle

    /// The session, while the connection runs.
    var session: OpaquePointer? {
        if case .running(let session) = lifecycle { session } else { nil }
    }

    package var isEnded: Bool {
        switch lifecycle {
        case .waiting, .running: false
        case .ending, .ended: true
        }
    }

    /// Whether no new streams are accepted, after a GOAWAY in either direction or the end of the connection.
    package var isDraining: Bool { streamAdmission != .open || isEnded }

    private func start() {
        guard case .waiting = lifecycle else { return }
        guard let session = makeSession() else {
            close(.protocolViolation("no memory for an HTTP/2 session"))
            return
        }
        lifecycle = .running(session)
        lastReceiveTime = eventLoop.now
        restartKeepAlive()
        setNeedsDrain()
        delegate?.connectionStarted(self)
    }

    /// Ends the connection at once; open streams are lost.
    package func close(_ end: HTTP2ConnectionEnd = .local) {
        eventLoop.preconditionInEventLoop()
        guard !isEnded else { return }
        let context = context
        finish(end)
        context?.close(promise: nil)
    }

    /// Closes all streams and notifies the delegate, once.
    func finish(_ end: HTTP2ConnectionEnd) {
        switch lifecycle {
        case .waiting: lifecycle = .ended
        case .running(let session): lifecycle = .ending(session)
        case .ending, .ended: return
        }
        keepAliveCheck?.cancel()
        keepAliveCheck = nil
        pingTimer?.cancel()
        pingTimer = nil
        let isClosedByPeer = if case .peer = end { true } else { false }
        while let stream = streams.last {
            stream.isClosedByPeer = isClosedByPeer
            remove(stream, .connectionLost)
        }
        writableStreams = []
        output.free()
        let delegate = delegate
        self.delegate = nil
        delegate?.connectionEnded(self, end)
        if callbackDepth == 0 { freeSession() }
    }

    private func freeSession() {
        switch lifecycle {
        case .waiting, .ended: break
        case .running(let session), .ending(let session):
            lifecycle = .ended
            nghttp2_session_del(session)
        }
    }

    /// Clears nghttp2's pointer to a stream, since nghttp2 may keep its own stream state longer, even after the
    /// connection ends.
    func detach(_ stream: HTTP2Stream) {
        switch lifecycle {
        case .waiting, .ended: break
        case .running(let session), .ending(let session):
            nghttp2_session_set_stream_user_data(session, stream.id, nil)
        }
    }

    /// Runs `body`, from which nghttp2 may call back, then performs the work that the callbacks deferred.
    func withCallbacks<Result>(_ body: () -> Result) -> Result {
        callbackDepth += 1
        // A callback may drop the last reference to this connection.
        let result = withExtendedLifetime(self) { body() }
        callbackDepth -= 1
        guard callbackDepth == 0 else { return result }
        if isEnded {
            freeSession()
        } else if !writableStreams.isEmpty {
            notifyWritableStreams()
        }
        return result
    }

    private func notifyWritableStreams() {
        let streams = writableStreams
        writableStreams = []
        for stream in streams where !stream.isClosed {
            stream.delegate?.streamBecameWritable(stream)
        }
    }
}
