import Essentials
import HTTP2
import NIOCore
import Network

/// Receives the request and passes it to its handler.
extension ServerCall {
    /// Validates the header fields and authenticates the caller; a bad request fails before its body is read.
    func begin(_ head: RequestHead) {
        if let deadline, deadline <= eventLoop.now {
            expire()
        } else if let (error, httpStatus) = fault(in: head) {
            fail(error, httpStatus: httpStatus)
        } else {
            do throws(Failure) {
                (caller, handshakeReply) = try connection.identify(head)
                try connection.authenticator?.admit(caller, to: path)
            } catch {
                failOrDefer(error, head)
            }
        }
    }

    private func fault(in head: RequestHead) -> (Failure, httpStatus: Int)? {
        if stream.isHeaderListTooLong {
            let limit = connection.limits.maxHeaderListBytes
            return (
                Failure(
                    status: .resourceExhausted, code: .invalidRequest,
                    "the request's header fields are larger than \(limit) bytes"), 431
            )
        }
        guard head.isCheapToCompare else {
            return (
                Failure(
                    .invalidRequest,
                    "the header fields have too much non-ASCII text, or too many combining marks in a row"
                ), 400
            )
        }
        if let route, route.isPage {
            guard head.method == .get || head.method == .head else {
                return (Failure(status: .unimplemented, "\(route.path) is a page; use GET"), 405)
            }
            return nil
        }
        if route == nil, head.method == .get {
            return (Failure(status: .notFound, "there is no page \(path) here"), 404)
        }
        guard head.method == .post else {
            return (
                Failure(
                    status: .unimplemented,
                    "methods must be called with POST; with curl, pass a body with -d"), 405
            )
        }
        guard let route else {
            return (
                Failure(
                    status: .unimplemented, code: .unsupportedVersion,
                    "this node has no method \(path); paths are /package.Service/Method"), 404
            )
        }
        switch head.contentType {
        case .grpc where !isGRPC:
            return (
                Failure(
                    status: .unimplemented,
                    "gRPC needs HTTP/2; over HTTP/1.1 use content-type application/json"), 415
            )
        case .grpc:
            break
        case .json:
            break
        case .protobuf:
            if route.isStreaming {
                return (
                    Failure(
                        status: .unimplemented,
                        "\(path) has a streaming response: use content-type application/grpc+proto, "
                            + "or application/json for one object per line"), 415
                )
            }
        case .grpcJSON, .missing, .other:
            return (
                Failure(
                    status: .unimplemented, code: .invalidRequest,
                    "the content-type must be application/json, application/proto "
                        + "or application/grpc+proto"), 415
            )
        }
        if head.isCompressed {
            return (
                Failure(
                    status: .unimplemented, code: .unsupportedCompressionType,
                    "compressed requests are not supported (only \"identity\"); "
                        + "compress record batches instead"), 415
            )
        }
        if head.isTimeoutMalformed {
            return (Failure(.invalidRequest, "the timeout header is not a number and unit"), 400)
        }
        let limit = maxRequestBytes
        if let length = head.contentLength, length > limit + MessageFraming.prefixBytes {
            return (Failure(.tooLarge(length), maxMessageBytes: limit), 413)
        }
        return nil
    }

    private var maxRequestBytes: Int {
        let limit = connection.limits.maxMessageBytes
        guard let route, route.maxRequestBytes < .max else { return limit }
        return min(limit, encoding == .json ? route.maxRequestBytes / 4 : route.maxRequestBytes)
    }

    func received(_ bytes: UnsafeRawBufferPointer) {
        if deferred != nil, keepWhileDeferred(bytes) { return }
        // The stream's window is returned at once: the message size limit bounds the memory of one stream.
        stream.consume(bytes.count)
        defer { connection.received(bytes.count) }
        guard isReceiving else { return }
        receivedBytes += bytes.count
        let limit = maxRequestBytes
        let size = request.readableBytes + bytes.count
        if isGRPC {
            do throws(MessageFraming.Failure) {
                if isBidirectional {
                    try receiveMessages(bytes, limit: limit)
                } else {
                    try receiveFramed(bytes, limit: limit)
                }
            } catch {
                fail(Failure(error, maxMessageBytes: limit))
            }
        } else if size > limit {
            fail(Failure(.tooLarge(size), maxMessageBytes: limit))
        } else if size <= heldMemory.body
            || admitBody(max(size, contentLength ?? min(size + size / 4, limit)) - heldMemory.body)
        {
            request.writeBytes(bytes)
        } else {
            fail(.memoryExhausted)
        }
        if isReceiving, !hasMessage, heldMemory.body > 0 {
            connection.memory.received(bytes.count, in: pool)
        }
    }

    /// Delivers the messages of a bidirectional stream.
    private func receiveMessages(
        _ bytes: UnsafeRawBufferPointer, limit: Int
    ) throws(MessageFraming.Failure) {
        var rest = bytes
        while !isClosed,
            let message = try assembler.next(&rest, maxMessageBytes: limit, admit: admitBody)
        {
            let decoded = heldMemory.decoded
            if phase == .receiving {
                phase = .open
                request = message
                route?.handler(self)
                releaseBody()
            } else {
                onMessage?(message)
                releaseBody(keepingDecoded: decoded)
            }
        }
    }

    private func receiveFramed(
        _ bytes: UnsafeRawBufferPointer, limit: Int
    ) throws(MessageFraming.Failure) {
        var rest = bytes
        guard !hasMessage else {
            fail(Failure(.invalidRequest, "one request message was expected, not several"))
            return
        }
        guard let message = try assembler.next(&rest, maxMessageBytes: limit, admit: admitBody)
        else { return }
        request = message
        hasMessage = true
        if !rest.isEmpty {
            fail(Failure(.invalidRequest, "one request message was expected, not several"))
        }
    }

    func receivedEnd() {
        if let deferred { return deferred.isComplete = true }
        if phase == .open, isBidirectional {
            let onCancel = onCancel
            finish()
            onCancel?()
            return
        }
        guard phase == .receiving else { return }
        if isGRPC, !hasMessage {
            fail(
                Failure(
                    .invalidRequest,
                    assembler.isInsideMessage
                        ? "the request ends in the middle of its gRPC message"
                        : "the request has no gRPC message"))
            return
        }
        phase = .open
        completeBody()
        route?.handler(self)
        if let route, route.isStreaming, !isClosed {
            // A stream may last for days, and its handler has read the request.
            releaseBody()
        }
    }

    func becameWritable() {
        guard !isClosed else { return }
        onWritable?()
    }
}

extension ServerCall: HTTP2StreamDelegate {
    func streamReceivedHeaders(_ stream: HTTP2Stream) {}
    func stream(_ stream: HTTP2Stream, received bytes: UnsafeRawBufferPointer) { received(bytes) }
    func streamReceivedEnd(_ stream: HTTP2Stream) { receivedEnd() }
    func streamBecameWritable(_ stream: HTTP2Stream) { becameWritable() }
    func streamClosed(_ stream: HTTP2Stream, _ end: HTTP2StreamEnd) {
        cancel()
        releaseHeaders()
    }
}
