import Essentials
import HTTP2
import NIOCore

/// The client side of one call.
///
/// States: *waiting* for a connection; *open* on a stream; *done*. The call completes exactly once.
///
/// `@unchecked Sendable`: what callers set is constant; all other state is confined to the client's event loop.
final class ClientCall: @unchecked Sendable {
    enum Sink {
        case unary(@Sendable (Result<ByteBuffer, Failure>) -> Void)
        case stream(
            onMessage: @Sendable (ByteBuffer) -> Void, onEnd: @Sendable (Failure?) -> Void)
    }

    private enum Phase {
        case waiting
        /// `responsesBefore` is the transport's `responseCount` when the request was sent.
        case open(HTTP2Stream, responsesBefore: Int)
        case done
    }

    let path: String
    let buffers: [ByteBuffer]
    let encoding: PayloadEncoding
    let headers: [(String, String)]
    let timeout: Duration?
    let deadline: NIODeadline?
    /// Whether more messages may follow the first.
    let isBidirectional: Bool

    /// Whether the call is a step of a `ClientHandshake`: it is bound to its connection, and returns the reply header.
    var isHandshake = false
    private var handshakeReply: ByteBuffer?

    var deadlineIndex = -1
    private var phase = Phase.waiting
    private var sink: Sink?
    private var transport: ClientTransport?
    /// The messages of a bidirectional stream that wait for a connection.
    private var unsent: [[ByteBuffer]] = []

    // The response.
    private var httpStatus = 0
    private var assembler = MessageFraming.Assembler()
    private var message: ByteBuffer?
    /// Bytes of the current message whose window was returned before the message was complete.
    private var earlyBytes = 0
    /// Bytes whose window was returned early, and which the reader's next `consume` will count once more.
    private var earlyWindowCredit = 0
    /// Whether the call was already resent once after REFUSED_STREAM.
    private var wasRefused = false

    init(
        path: String, buffers: [ByteBuffer], encoding: PayloadEncoding,
        headers: [(String, String)], timeout: Duration?, now: NIODeadline,
        isBidirectional: Bool = false, sink: Sink
    ) {
        self.path = path
        self.buffers = buffers
        self.encoding = encoding
        self.headers = headers
        self.timeout = timeout
        self.sink = sink
        self.isBidirectional = isBidirectional
        deadline = timeout.map { now + TimeAmount($0) }
    }

    var isDone: Bool {
        if case .done = phase { true } else { false }
    }

    private var stream: HTTP2Stream? {
        if case .open(let stream, _) = phase { stream } else { nil }
    }

    func attach(to transport: ClientTransport) {
        self.transport = transport
    }

    /// Sends the request; returns `false` if the connection accepts no more streams.
    func open(on connection: HTTP2Connection, _ headers: HTTP2Headers) -> Bool {
        guard let stream = connection.open(headers, delegate: self) else { return false }
        phase = .open(stream, responsesBefore: transport?.responseCount ?? 0)
        switch encoding {
        case .protobuf: Self.send(buffers, on: stream)
        case .json: stream.send(buffers)
        }
        for message in unsent { Self.send(message, on: stream) }
        unsent = []
        if !isBidirectional { stream.finish() }
        return true
    }

    /// Sends another message on a bidirectional stream.
    func send(_ buffers: [ByteBuffer]) {
        invariant(isBidirectional, "a second request message for \(path), which accepts only one")
        switch phase {
        case .waiting: unsent.append(buffers)
        case .open(let stream, _): Self.send(buffers, on: stream)
        case .done: break
        }
    }

    private static func send(_ buffers: [ByteBuffer], on stream: HTTP2Stream) {
        let count = buffers.reduce(0) { $0 + $1.readableBytes }
        stream.send(
            head: MessageFraming.prefix(count: count), headCount: MessageFraming.prefixBytes,
            buffers)
    }

    func cancel() {
        fail(
            Failure(
                status: .cancelled, "the caller cancelled the request", isUnprocessed: isUnsent),
            resetting: .cancel)
    }

    /// Returns the flow-control window of `count` bytes that the reader has processed.
    func consume(_ count: Int) {
        guard count > 0, let stream else { return }
        let covered = min(count, earlyWindowCredit)
        earlyWindowCredit -= covered
        stream.consume(count - covered)
    }

    /// Whether no part of the request has been sent.
    private var isUnsent: Bool { stream.map { !$0.isRequestSent } ?? true }

    func fail(_ error: Failure, resetting code: HTTP2ErrorCode? = nil) {
        guard !isDone else { return }
        if let code { stream?.reset(code) }
        complete(.failure(error))
    }

    private func complete(_ result: Result<ByteBuffer, Failure>) {
        guard !isDone, let sink else { return }
        let stream = stream
        phase = .done
        self.sink = nil
        unsent = []
        // The server responded before it had the whole request, so it does not need the rest.
        if let stream, stream.queuedBytes > 0 || isBidirectional { stream.reset(.cancel) }
        var result = result
        if case .failure(let error) = result, error.code == .illegalSaslState, !isHandshake,
            let transport, let connection = stream?.connection
        {
            result = .failure(transport.recordRejection(error, on: connection))
        }
        transport?.done(self)
        transport = nil
        switch sink {
        case .unary(let completion):
            completion(result)
        case .stream(_, let onEnd):
            switch result {
            case .success: onEnd(nil)
            case .failure(let error): onEnd(error)
            }
        }
    }
}

extension ClientCall: Expiring {
    func expire() {
        let isUnsent = isUnsent
        if let transport, let timeout, case .open(let stream, let responsesBefore) = phase,
            let connection = stream.connection, transport.responseCount == responsesBefore
        {
            transport.recordTimeout(after: timeout, on: connection)
        }
        fail(
            Failure(
                status: .deadlineExceeded, code: .requestTimedOut,
                isUnsent
                    ? "the request could not be sent to \(transport?.address ?? "the node") in time"
                    : "no response from \(transport?.address ?? "the node") in time",
                isUnprocessed: isUnsent),
            resetting: .cancel)
    }
}

extension ClientCall: HTTP2StreamDelegate {
    func streamReceivedHeaders(_ stream: HTTP2Stream) {
        transport?.recordResponse()
        guard httpStatus == 0 else { return }
        // Skip interim (1xx) responses.
        guard let status = stream.headers[":status"].flatMap({ Int($0) }), status >= 200 else {
            return
        }
        httpStatus = status
        if isHandshake {
            handshakeReply = ByteBuffer(string: stream.headers[ClientHandshake.replyHeader] ?? "")
        }
        if let report = transport?.credentials.onThrottle,
            let throttle = stream.headers[CallCredentials.throttleHeader]
        {
            report(PercentCoding.decode(throttle))
        }
    }

    func stream(_ stream: HTTP2Stream, received bytes: UnsafeRawBufferPointer) {
        stream.connection?.consume(bytes.count)
        transport?.recordResponse()
        guard !isDone, let sink else {
            stream.consume(bytes.count)
            return
        }
        let limit = transport?.limits.maxMessageBytes ?? 0
        if encoding == .json || httpStatus != 200 {
            stream.consume(bytes.count)
            var body = message ?? ByteBuffer()
            guard body.readableBytes + bytes.count <= limit else {
                fail(
                    Failure(
                        .tooLarge(body.readableBytes + bytes.count), maxMessageBytes: limit),
                    resetting: .cancel)
                return
            }
            message = nil
            body.writeBytes(bytes)
            message = body
            return
        }
        do throws(MessageFraming.Failure) {
            switch sink {
            case .unary:
                stream.consume(bytes.count)
                try receiveUnary(bytes, limit)
            case .stream(let onMessage, _):
                try receive(bytes, limit, stream, onMessage)
            }
        } catch {
            fail(Failure(error, maxMessageBytes: limit), resetting: .cancel)
        }
    }

    private func receiveUnary(
        _ bytes: UnsafeRawBufferPointer, _ limit: Int
    ) throws(MessageFraming.Failure) {
        var rest = bytes
        while let next = try assembler.next(&rest, maxMessageBytes: limit) {
            guard message == nil else {
                fail(
                    Failure(status: .internalError, "one message was expected, not several"),
                    resetting: .cancel)
                return
            }
            message = next
        }
    }

    private func receive(
        _ bytes: UnsafeRawBufferPointer, _ limit: Int, _ stream: HTTP2Stream,
        _ onMessage: @Sendable (ByteBuffer) -> Void
    ) throws(MessageFraming.Failure) {
        var rest = bytes
        while let next = try assembler.next(&rest, maxMessageBytes: limit) {
            if earlyBytes > 0 {
                earlyWindowCredit = max(0, earlyWindowCredit - MessageFraming.prefixBytes)
                earlyBytes = 0
            } else {
                stream.consume(MessageFraming.prefixBytes)
            }
            onMessage(next)
            if isDone { return }
        }
        // A message larger than the window could never complete if only its reader returned the window.
        guard assembler.announcedBytes > (transport?.limits.streamWindow ?? 0) / 2 else { return }
        let early = assembler.heldBytes - earlyBytes
        stream.consume(early)
        earlyWindowCredit += early
        earlyBytes += early
    }

    func streamReceivedEnd(_ stream: HTTP2Stream) {
        guard !isDone else { return }
        if encoding == .json {
            let body = message ?? ByteBuffer()
            if httpStatus == 200 {
                complete(.success(body))
            } else {
                complete(.failure(Failure(json: body, httpStatus: httpStatus)))
            }
        } else if httpStatus != 200 {
            complete(.failure(Failure(json: message ?? ByteBuffer(), httpStatus: httpStatus)))
        } else if let error = Failure.fromTrailers(stream.headers) {
            complete(.failure(error))
        } else {
            completeSuccessfully()
        }
    }

    private func completeSuccessfully() {
        switch sink {
        case .stream where !assembler.isInsideMessage:
            complete(.success(ByteBuffer()))
        case .unary where message != nil && !assembler.isInsideMessage:
            complete(.success(handshakeReply ?? message ?? ByteBuffer()))
        case .stream, .unary, nil:
            fail(Failure(status: .internalError, "the response has no complete message"))
        }
    }

    func streamBecameWritable(_ stream: HTTP2Stream) {}

    func streamClosed(_ stream: HTTP2Stream, _ end: HTTP2StreamEnd) {
        guard !isDone else { return }
        let address = transport?.address ?? "the node"
        switch end {
        case .complete:
            fail(Failure(status: .unknown, "\(address) closed the stream without a response"))
        case .reset(.refusedStream) where !wasRefused && !isBidirectional && !isHandshake:
            // REFUSED_STREAM guarantees that the server has not processed the call, so a retry is safe. This happens
            // before the server's SETTINGS arrive, and around a GOAWAY.
            wasRefused = true
            phase = .waiting
            transport?.wait(self)
        case .reset(.refusedStream):
            fail(
                Failure(
                    status: .unavailable, code: .networkException,
                    "\(address) accepts no more requests on this connection; retry",
                    isUnprocessed: true))
        case .reset(let code):
            fail(
                Failure(
                    status: code == .cancel ? .cancelled : .unavailable, code: .networkException,
                    "\(address) reset the stream (HTTP/2 error \(code.rawValue))"))
        case .connectionLost:
            // A listener silently closes a connection that does not meet its TLS requirements.
            let wanted =
                transport?.credentials.tls == nil ? "TLS" : "a different client certificate"
            let hint =
                transport?.responseCount == 0
                ? "; if this persists, the node may require \(wanted)" : ""
            fail(
                Failure(
                    status: .unavailable, code: .networkException,
                    isUnsent
                        ? "the connection to \(address) was lost before the request was sent"
                        : "the connection to \(address) was lost before the response arrived"
                            + hint,
                    isUnprocessed: isUnsent))
        }
    }
}
