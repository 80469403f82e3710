internal import CNghttp2
internal import Glibc
package import NIOCore

/// Why a connection ended.
package enum HTTP2ConnectionEnd: Sendable, Equatable {
    /// This end closed it.
    case local
    /// The peer closed it; the text says what the system reported.
    case peer(String)
    /// The network failed; the text says how.
    case network(String)
    /// The peer answered neither a PING nor anything else in time.
    case keepAliveTimeout
    /// The peer broke HTTP/2's rules.
    case protocolViolation(String)
}

/// What the owner of a connection hears about it, on its event loop.
package protocol HTTP2ConnectionDelegate: AnyObject {
    /// The connection can be used: a client's streams may be opened from here on.
    func connectionStarted(_ connection: HTTP2Connection)
    /// A request's headers are complete (servers only). Set the stream's delegate here.
    func connection(_ connection: HTTP2Connection, opened stream: HTTP2Stream)
    /// The peer allows another number of streams, or will take no new ones at all.
    func connectionCapacityChanged(_ connection: HTTP2Connection)
    /// A stream is over, and its delegate knows.
    func connection(_ connection: HTTP2Connection, closed stream: HTTP2Stream)
    /// The memory that the peer makes the connection hold beside its streams has changed by `bytes`.
    func connection(_ connection: HTTP2Connection, overheadChangedBy bytes: Int)
    /// Nothing follows; every stream has been closed before.
    func connectionEnded(_ connection: HTTP2Connection, _ end: HTTP2ConnectionEnd)
}

extension HTTP2ConnectionDelegate {
    package func connection(_ connection: HTTP2Connection, overheadChangedBy bytes: Int) {}
}

/// One HTTP/2 connection, either end: an nghttp2 session as a channel handler.
///
/// This file has the connection's life. What it receives, what it sends, its streams, its end and what nghttp2
/// reports are in extensions, one file each.
///
/// `@unchecked Sendable`: all state is touched on the channel's event loop only.
package final class HTTP2Connection: ChannelDuplexHandler, @unchecked Sendable {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundIn = Never
    package typealias OutboundOut = ByteBuffer

    package enum Role: Sendable {
        case client
        case server
    }

    private enum Life {
        /// The channel is not active yet.
        case waiting
        case running(OpaquePointer)
        /// Every stream is closed and the owner knows, but a call into nghttp2 is still on the stack: the
        /// session is freed when that has returned.
        case ending(OpaquePointer)
        /// The channel may still wait for the peer to close.
        case ended
    }

    /// Whether new streams are taken.
    enum Intake {
        case open
        /// One end has said that it takes no new streams, but not yet which one is the last.
        case closing
        /// This end has named the last stream that it takes.
        case closed
    }

    package let role: Role
    package let settings: HTTP2Settings
    package let eventLoop: any EventLoop
    package var delegate: (any HTTP2ConnectionDelegate)?

    private var life = Life.waiting
    var intake = Intake.open
    private(set) var context: ChannelHandlerContext?
    /// How many calls into nghttp2 that may call back are on the stack.
    private(set) var depth = 0
    /// What nghttp2 complained about last.
    var lastComplaint: String?
    /// The peer's SETTINGS have come, so it does speak HTTP/2.
    package internal(set) var hasPeerSettings = false

    package internal(set) var streams: [HTTP2Stream] = []
    /// The streams whose delegates are to be told that they are writable again.
    var writableStreams: [HTTP2Stream] = []

    // What is received.
    var input = Input.flowing
    /// The channel wanted to read while `input` was postponed.
    var isReadWanted = false
    /// More may come before the channel reports that it has read all there is.
    var isInReadCycle = false
    /// The header block that is arriving; blocks are never interleaved.
    let headerBlock: HeaderBlock
    var isInHeaderBlock = false
    /// Judge a client's frames before nghttp2 handles them.
    var judge: FrameJudge
    var scanner: FrameScanner

    // What is sent.
    var output = OutputBuffer()
    /// Bytes that were handed to the channel since it was last flushed, or are in `output`.
    var unflushedBytes = 0
    var isDrainScheduled = false
    /// The overhead as the delegate knows it.
    var reportedOverhead = 0

    // Whether the peer lives.
    var lastHeard: NIODeadline
    var inquiry = Inquiry.none
    var contactCheck: Scheduled<Void>?
    /// When `contactCheck` is due: one that was cancelled in the turn in which it was due runs all the same.
    var contactCheckTime = NIODeadline.distantFuture
    /// Silence that ends the connection, in place of what the settings say.
    package var silenceLimit: Duration? {
        didSet { if silenceLimit != oldValue { checkContactAnew() } }
    }
    var newestStreamAtCheck: Int32 = 0
    var contactPings: RepeatedTask?
    var firstContactPing: UInt64?
    var newestContactPing: NIODeadline?
    /// The oldest PING of `confirmContact` that has no answer.
    var awaitedContactPing: NIODeadline?
    /// When the newest PING of `confirmContact` that was answered had been sent.
    package internal(set) var lastContact: NIODeadline?
    /// How long the peer took to answer the last two of them, the quicker one: a single slow answer may be chance.
    package internal(set) var contactDelay: Duration?
    var lastContactDelay: Duration?

    package init(
        role: Role, settings: HTTP2Settings, eventLoop: any EventLoop,
        delegate: (any HTTP2ConnectionDelegate)?
    ) {
        self.role = role
        self.settings = settings
        headerBlock = HeaderBlock(limit: settings.maxHeaderListBytes)
        judge = FrameJudge(
            maxHeaderListBytes: settings.maxHeaderListBytes, now: eventLoop.now.sinceStart)
        scanner = FrameScanner(preface: Self.clientPreface.count)
        self.eventLoop = eventLoop
        self.delegate = delegate
        lastHeard = eventLoop.now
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
            isReadWanted = true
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

    // MARK: Life

    /// The session, while the connection runs.
    var session: OpaquePointer? {
        if case .running(let session) = life { session } else { nil }
    }

    package var isEnded: Bool {
        switch life {
        case .waiting, .running: false
        case .ending, .ended: true
        }
    }

    /// No new streams: one of the ends has said GOAWAY, or the connection has ended.
    package var isDraining: Bool { intake != .open || isEnded }

    private func start() {
        guard case .waiting = life else { return }
        guard let session = makeSession() else {
            close(.protocolViolation("no memory for an HTTP/2 session"))
            return
        }
        life = .running(session)
        lastHeard = eventLoop.now
        checkContactAnew()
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

    /// Tells everyone that the connection is over, once.
    func finish(_ end: HTTP2ConnectionEnd) {
        switch life {
        case .waiting: life = .ended
        case .running(let session): life = .ending(session)
        case .ending, .ended: return
        }
        contactCheck?.cancel()
        contactCheck = nil
        contactPings?.cancel()
        contactPings = nil
        let isLeftByPeer = if case .peer = end { true } else { false }
        while let stream = streams.last {
            stream.isLeftByPeer = isLeftByPeer
            remove(stream, .connectionLost)
        }
        writableStreams = []
        output.free()
        let delegate = delegate
        self.delegate = nil
        delegate?.connectionEnded(self, end)
        if depth == 0 { freeSession() }
    }

    private func freeSession() {
        switch life {
        case .waiting, .ended: break
        case .running(let session), .ending(let session):
            life = .ended
            nghttp2_session_del(session)
        }
    }

    /// Makes nghttp2 forget a stream of ours: it may hold its own side of the stream a little longer, even
    /// after the connection's end.
    func forget(_ stream: HTTP2Stream) {
        switch life {
        case .waiting, .ended: break
        case .running(let session), .ending(let session):
            nghttp2_session_set_stream_user_data(session, stream.id, nil)
        }
    }

    /// Runs `body`, from which nghttp2 may call back; afterwards does what could not be done inside.
    func inside<Result>(_ body: () -> Result) -> Result {
        depth += 1
        // Whatever is called back may drop the last reference to this connection.
        let result = withExtendedLifetime(self) { body() }
        depth -= 1
        guard depth == 0 else { return result }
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
