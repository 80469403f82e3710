package import Essentials
import HTTP2
package import NIOCore
package import Network
package import SwiftProtobuf
import Telemetry

/// The server side of one call.
///
/// States: *receiving* the request; *open*, while the handler has it; *closed*. A call closes when its response is
/// complete, when the peer cancels it or disconnects, or at its deadline. Operations on a closed call are ignored: that
/// race is expected, since the handler may not have been notified yet.
///
/// `@unchecked Sendable`: confined to its connection's event loop.
package final class ServerCall: @unchecked Sendable {
    enum Phase {
        case receiving
        /// The handler has the whole request, or the first message of a bidirectional stream.
        case open
        case closed
    }

    /// `/package.Service/Method`, as in the request.
    package var path: String { route?.path ?? stream.headers[":path"] ?? "" }
    package let encoding: PayloadEncoding
    package let isGRPC: Bool
    package internal(set) var caller: Caller
    package var eventLoop: any EventLoop { connection.eventLoop }
    /// When the caller stops waiting.
    package let deadline: NIODeadline?
    /// The caller's trace context.
    package let trace: TraceContext?
    /// The whole message, without gRPC's framing.
    package internal(set) var request = ByteBuffer()
    /// Nothing more can be sent: the call was ended by either side.
    package var isClosed: Bool { phase == .closed }
    /// Called once, if something other than the handler ends the call.
    package var onCancel: (() -> Void)?
    /// Called each time `isWritable` has become true again.
    package var onWritable: (() -> Void)?
    /// Called for each message of a bidirectional stream after the first.
    package var onMessage: ((ByteBuffer) -> Void)?
    /// Called with the size of each response message.
    package var onSend: ((Int) -> Void)?
    /// Rewrites the leader hint of a failure to the address at which this caller reaches the leader.
    package var locateLeader: ((CurrentLeader) -> CurrentLeader?)?
    /// The value of the response header that says which quota throttled the call, and for how long.
    package var throttleDescription: String?
    /// Whether the call ended because its credential or a permission was revoked; to be read in `onCancel`.
    package internal(set) var wasRevoked = false
    /// Called once with the response of a unary call, or its failure; with `nil` if the caller is gone before either.
    package var onOutcome: ((Result<[ByteBuffer], Failure>?) -> Void)?

    let stream: any CallStream
    let connection: ServerConnection
    let route: Route?
    var deadlineIndex = -1
    var phase = Phase.receiving
    /// Set while the call's authentication is deferred.
    var deferred: Deferred?
    /// The value of the response header that continues a `ClientHandshake`.
    var handshakeReply: String?
    var assembler = MessageFraming.Assembler()
    var hasMessage = false
    /// The peer silence that closes the connection while this call is open.
    var silenceLimit: Duration?
    /// The pool against which the request counts.
    var pool = MemoryPool.requests
    var heldMemory = HeldMemory()
    var receivedBytes = 0
    /// The length of the body, if the header fields announce it.
    let contentLength: Int?
    /// `receivedBytes` at the connection's last stall check.
    var bytesAtLastCheck: Int?
    /// Ends a `pause`.
    var resumeTimer: Scheduled<Void>?
    var startTime: NIODeadline
    /// The time spent in a long poll, such as for new records, which is excluded from the measured latency.
    package var idleTime = Duration.zero

    init(stream: any CallStream, head: RequestHead, connection: ServerConnection) {
        self.stream = stream
        self.connection = connection
        route = head.route
        caller = connection.caller
        isGRPC = head.isGRPC && stream.carriesGRPC
        encoding = head.contentType == .json ? .json : .protobuf
        trace = head.trace
        contentLength = head.contentLength
        let now = connection.eventLoop.now
        startTime = now
        deadline = head.timeout.map { now + TimeAmount($0) }
        if let route, route.isStreaming { connection.meter.streamBegan(route.number) }
    }

    /// The value of a request header; `name` is in lower case.
    package func header(_ name: String) -> String? { stream.headers[name] }

    /// The method's label in metrics and logs; unknown paths share one, since an unauthenticated client may send any.
    private var methodName: String { route.map { String($0.path.dropFirst()) } ?? "unknown" }

    /// Whether the caller may send any number of messages.
    var isBidirectional: Bool { isGRPC && route?.isBidirectional == true }

    /// More of the request may come.
    var isReceiving: Bool { phase == .receiving || phase == .open && isBidirectional }

    /// Reads the request.
    ///
    /// - Throws: `invalidArgument`, to be passed on to `fail`.
    package func decode<M: Message>(_ type: M.Type = M.self) throws(Failure) -> M {
        try encoding.decodeRequest(type, from: request, cost: requestCost)
    }

    // MARK: Unary

    /// Completes the call with one message, whose `buffers` are sent without being joined.
    ///
    /// - Parameter owner: retained until the buffers are written to the socket or dropped.
    package func respond(_ buffers: [ByteBuffer], holding owner: MemoryBudget.Reservation? = nil) {
        eventLoop.preconditionInEventLoop()
        // X7: nothing is delivered after a revocation, so every response path checks first.
        guard !isClosed, !endIfRevoked(isResponding: true) else { return }
        onOutcome.take()?(.success(buffers))
        var owner = owner
        let size = owner == nil ? buffers.reduce(0) { $0 + $1.readableBytes } : 0
        if size > MemoryBudget.maxUnreservedBytes, pool != .nodes {
            owner = connection.memory.reserve(response: size)
            // This code tells the client to retry, and that the request may have taken effect.
            guard owner != nil else {
                return fail(
                    Failure(
                        .requestTimedOut,
                        "there is no memory for a response of \(size) bytes; retry, ask for less, or raise "
                            + "queued.max.response.bytes"))
            }
        }
        if isGRPC {
            sendMessage(buffers, holding: owner)
            finishSuccessfully()
        } else {
            beginMessage(
                buffers, encoding == .json ? ResponseConstants.json : ResponseConstants.protobuf)
            stream.send(buffers, holding: reserveResponse(for: buffers, owner))
            stream.finish()
            close()
        }
    }

    /// Completes the call with `message`, in the request's encoding.
    package func respond(_ message: some Message) {
        guard !isClosed else { return }
        do throws(Failure) {
            respond(encoded: try encoding.encode(message))
        } catch {
            fail(error)
        }
    }

    /// Completes the call with a message that is already in the request's encoding.
    package func respond(
        encoded message: ByteBuffer, holding owner: MemoryBudget.Reservation? = nil
    ) {
        var body = message
        // A trailing newline puts a terminal's prompt on its own line.
        if encoding == .json { body.writeInteger(UInt8(ascii: "\n")) }
        respond([body], holding: owner)
    }

    /// Completes the call with an HTTP page.
    ///
    /// - Parameters:
    ///   - tag: the page's quoted ETag. Browsers cache such a page, and get 304 while it is unchanged.
    ///   - headers: additional header fields, with lower-case names.
    package func respond(
        page: ByteBuffer, contentType: String, httpStatus: Int = 200, tag: String? = nil,
        headers: [(name: String, value: String)] = []
    ) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed, !endIfRevoked(isResponding: true) else { return }
        let isKnown = tag.map { header("if-none-match")?.contains($0) == true } ?? false
        let hasBody = !isKnown && stream.headers[":method"] != "HEAD"
        var fields = HTTP2Headers([
            ":status": String(isKnown ? 304 : httpStatus), "content-type": contentType,
            "content-length": String(page.readableBytes),
            "cache-control": tag == nil ? "no-store" : "no-cache",
        ])
        if let tag { fields.add("etag", tag) }
        for (name, value) in headers { fields.add(name, value) }
        stream.sendHeaders(fields, endStream: !hasBody)
        if hasBody {
            stream.send([page], holding: reserveResponse(for: [page]))
            stream.finish()
        }
        close()
    }

    /// Ends the call with an error.
    package func fail(_ error: Failure) {
        fail(error, httpStatus: error.code == .messageTooLarge ? 413 : error.status.httpStatus)
    }

    func fail(_ error: Failure, httpStatus: Int) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        onOutcome.take()?(.failure(error))
        var error = error
        if let locateLeader { error.currentLeader = error.currentLeader.flatMap(locateLeader) }
        connection.meter.recordError(route?.number ?? 0, error.code?.name ?? error.status.name)
        connection.log.failed(methodName, error, caller: caller, trace: trace)
        if isGRPC {
            if stream.hasSentHeaders {
                var trailers = HTTP2Headers()
                error.addTrailers(to: &trailers)
                stream.finish(trailers: trailers)
            } else {
                var headers = ResponseConstants.grpc
                error.addTrailers(to: &headers)
                stream.sendHeaders(headers, endStream: true)
            }
        } else if stream.hasSentHeaders {
            let buffers = [ResponseConstants.errorStart, error.json, ResponseConstants.errorEnd]
            stream.send(buffers, holding: reserveResponse(for: buffers))
            stream.finish()
        } else {
            var headers = HTTP2Headers()
            headers.add(":status", String(httpStatus))
            headers.add("content-type", "application/json")
            if httpStatus == 401 {
                // A request with an origin comes from a page, over which the browser would show its own dialog for
                // Basic.
                let scheme =
                    header("origin") == nil
                    ? #"Basic realm="millrace", charset="UTF-8""# : #"Bearer realm="millrace""#
                headers.add("www-authenticate", scheme)
            }
            if httpStatus == 405 {
                headers.add("allow", route?.isPage == true ? "GET, HEAD" : "POST")
            }
            stream.sendHeaders(headers)
            let buffers = [error.json, ResponseConstants.lineEnd]
            stream.send(buffers, holding: reserveResponse(for: buffers))
            stream.finish()
        }
        close()
    }

    // MARK: Server streaming

    /// Queues one message made of `buffers`; in JSON it becomes one line, and must not contain a newline.
    ///
    /// - Parameter owner: retained until the buffers are written to the socket or dropped.
    package func send(_ buffers: [ByteBuffer], holding owner: MemoryBudget.Reservation? = nil) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed, !endIfRevoked() else { return }
        sendMessage(buffers, holding: owner)
    }

    /// Queues `message` in the request's encoding; fails the call if encoding fails.
    package func send(_ message: some Message) {
        guard !isClosed else { return }
        do throws(Failure) {
            send([try encoding.encode(message)])
        } catch {
            fail(error)
        }
    }

    /// Counts a message, and sends the header fields if it is the first.
    private func beginMessage(_ buffers: [ByteBuffer], _ headers: HTTP2Headers) {
        onSend?(buffers.reduce(0) { $0 + $1.readableBytes })
        var headers = headers
        if let reason = throttleDescription.take() {
            headers.add(
                CallCredentials.throttleHeader, PercentCoding.encode(reason), isIndexed: false)
        }
        if let reply = handshakeReply.take() {
            headers.add(ClientHandshake.replyHeader, reply, isIndexed: false)
        }
        stream.sendHeaders(headers)
    }

    private func sendMessage(_ buffers: [ByteBuffer], holding owner: MemoryBudget.Reservation?) {
        let owner = reserveResponse(for: buffers, owner)
        guard isGRPC else {
            beginMessage(buffers, ResponseConstants.jsonLines)
            stream.send(buffers + [ResponseConstants.lineEnd], holding: owner)
            return
        }
        beginMessage(buffers, ResponseConstants.grpc)
        let count = buffers.reduce(0) { $0 + $1.readableBytes }
        stream.send(
            head: MessageFraming.prefix(count: count), headCount: MessageFraming.prefixBytes,
            buffers, holding: owner)
    }

    /// Whether the bytes queued and not yet sent are below the limit; `send` works above it too.
    package var isWritable: Bool { !isClosed && resumeTimer == nil && stream.isWritable }

    /// Bytes that wait to be sent.
    package var queuedBytes: Int { stream.queuedBytes }

    /// Completes the call successfully.
    package func finish() {
        eventLoop.preconditionInEventLoop()
        guard !isClosed else { return }
        finishSuccessfully()
    }

    private func finishSuccessfully() {
        stream.sendHeaders(isGRPC ? ResponseConstants.grpc : ResponseConstants.jsonLines)
        stream.finish(trailers: isGRPC ? ResponseConstants.okTrailers : nil)
        close()
    }

    // MARK: Closing

    /// Closes the call and releases its request.
    func close() {
        guard !isClosed else { return }
        phase = .closed
        if let route, route.isStreaming {
            connection.meter.streamEnded(route.number)
        } else {
            let time = (eventLoop.now - startTime).nanoseconds - idleTime.nanoseconds
            connection.meter.recordCompletion(route?.number ?? 0, nanoseconds: time)
            if connection.log.isSlow(nanoseconds: time) {
                connection.log.logSlowCall(
                    methodName, nanoseconds: time, caller: caller, trace: trace)
            }
        }
        onCancel = nil
        onWritable = nil
        onMessage = nil
        onSend = nil
        locateLeader = nil
        onOutcome.take()?(nil)
        resumeTimer?.cancel()
        connection.closed(self)
        releaseRequest()
    }

    func cancel() {
        guard !isClosed else { return }
        let onCancel = onCancel
        close()
        onCancel?()
    }
}

extension ServerCall: Expiring {
    func expire() {
        guard !isClosed else { return }
        let onCancel = onCancel
        fail(
            Failure(
                .requestTimedOut,
                "no response within the request's timeout; "
                    + "whether the request took effect is unknown"))
        onCancel?()
    }
}

/// Constant response headers and delimiters.
enum ResponseConstants {
    static let grpc = HTTP2Headers([":status": "200", "content-type": "application/grpc+proto"])
    static let json = HTTP2Headers([":status": "200", "content-type": "application/json"])
    static let jsonLines = HTTP2Headers([
        ":status": "200", "content-type": "application/x-ndjson",
    ])
    static let protobuf = HTTP2Headers([":status": "200", "content-type": "application/proto"])
    static let okTrailers = HTTP2Headers(["grpc-status": "0"])
    static let lineEnd = ByteBuffer(string: "\n")
    /// The text before and after an error that ends a stream of JSON lines.
    static let errorStart = ByteBuffer(string: #"{"error":"#)
    static let errorEnd = ByteBuffer(string: "}\n")
}
