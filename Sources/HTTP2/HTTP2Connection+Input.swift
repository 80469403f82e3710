import CNghttp2
import NIOCore

/// The input path, from the channel to nghttp2.
extension HTTP2Connection {
    enum Input {
        /// All input has been handled.
        case flowing
        /// This input is deferred to a later event loop iteration; the channel stops reading until it is handled.
        case postponed(ByteBuffer)
        /// The peer violated the protocol; further input is discarded.
        case refused
    }

    /// The client connection preface (RFC 9113, 3.4).
    package static let clientPreface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
    /// The number of frames that one connection handles before it yields the event loop.
    private static let maxFramesPerIteration = 256

    /// Handles input from the channel, or appends it to the postponed input.
    func take(_ buffer: ByteBuffer) {
        switch input {
        case .flowing:
            receive(buffer)
        case .postponed(var rest):
            // Drop the other reference first, or the append would copy the whole buffer.
            input = .flowing
            rest.writeImmutableBuffer(buffer)
            input = .postponed(rest)
        case .refused:
            break
        }
    }

    private func receive(_ buffer: ByteBuffer) {
        guard session != nil else { return }
        lastReceiveTime = eventLoop.now
        keepAliveState = .none
        let taken = withCallbacks {
            buffer.withUnsafeReadableBytes { bytes in
                role == .server ? validateAndHandle(bytes) : handle(bytes) ? bytes.count : -1
            }
        }
        if taken < 0 {
            close(.protocolViolation(lastProtocolError ?? "a protocol error"))
        } else if taken < buffer.readableBytes, !isEnded, case .flowing = input {
            var rest = buffer
            rest.moveReaderIndex(forwardBy: taken)
            input = .postponed(rest)
            eventLoop.executeAfterNextPoll { self.receivePostponed() }
        }
    }

    private func receivePostponed() {
        guard case .postponed(let buffer) = input else { return }
        input = .flowing
        receive(buffer)
        drain()
        if case .postponed = input { return }
        guard isReadDeferred else { return }
        isReadDeferred = false
        context?.read()
    }

    /// Passes `bytes` to nghttp2; returns `false` after a fatal error.
    private func handle(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let session, !bytes.isEmpty else { return true }
        let taken = nghttp2_session_mem_recv(
            session, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count)
        guard taken < 0 else { return true }
        if lastProtocolError == nil {
            lastProtocolError = String(cString: nghttp2_strerror(Int32(clamping: taken)))
        }
        return false
    }

    /// Validates and handles a client's frames, up to `maxFramesPerIteration`.
    ///
    /// - Returns: the number of bytes consumed; -1 after a fatal error.
    private func validateAndHandle(_ bytes: UnsafeRawBufferPointer) -> Int {
        var handled = 0
        var index = 0
        // A stream opened by frames that nghttp2 has yet to see, and not closed since, needs no lookup.
        var newStream: Int32 = 0
        var isIntact = true
        func handle(upTo end: Int) {
            guard end > handled, isIntact else { return }
            isIntact = self.handle(UnsafeRawBufferPointer(rebasing: bytes[handled..<end]))
            handled = end
            newStream = 0
            if headerBlock.exceedsHardLimit {
                refuse(.enhanceYourCalm, "a header list is far above the size limit")
            }
        }
        var frameCount = 0
        while let frame = scanner.next(bytes, &index) {
            var decision = validator.validate(frame) { eventLoop.now.sinceStart }
            switch (frame.type, decision) {
            case (FrameHeader.Kind.data, .handleIfOpen) where frame.streamID == newStream:
                break
            case (_, .handleIfOpen) where !isDraining:
                handle(upTo: index - FrameHeader.size)
                if isIntact, isClosed(frame.streamID) {
                    decision = validator.validateClosed(frame.streamID)
                }
            case (FrameHeader.Kind.headers, .handle):
                newStream = frame.streamID
            case (FrameHeader.Kind.resetStream, _):
                newStream = 0
            default:
                break
            }
            if case .refuse(let code, let reason) = decision {
                handle(upTo: index - FrameHeader.size)
                refuse(code, reason)
            }
            frameCount += 1
            if isEnded || isRefused || !isIntact || frameCount == Self.maxFramesPerIteration {
                break
            }
        }
        if !isRefused { handle(upTo: index) }
        return isIntact ? index : -1
    }

    private var isRefused: Bool {
        if case .refused = input { true } else { false }
    }

    private func isClosed(_ id: Int32) -> Bool {
        guard let session, id > 0 else { return false }
        return nghttp2_session_get_stream_remote_close(session, id) < 0
    }

    /// Closes the connection with a GOAWAY that carries the error code.
    private func refuse(_ code: HTTP2ErrorCode, _ reason: String) {
        guard let session, !isRefused else { return }
        input = .refused
        lastProtocolError = reason
        nghttp2_session_terminate_session(session, code.rawValue)
        setNeedsDrain()
        // A peer that doesn't read never gets the GOAWAY.
        _ = eventLoop.scheduleTask(in: .seconds(1)) { self.close(.protocolViolation(reason)) }
    }

    /// Returns `count` bytes of the connection's flow-control window to the peer.
    package func consume(_ count: Int) {
        guard let session, count > 0 else { return }
        nghttp2_session_consume_connection(session, count)
        setNeedsDrain()
    }
}

extension NIODeadline {
    /// The time since the clock's start.
    var sinceStart: Duration { .nanoseconds(Int64(clamping: uptimeNanoseconds)) }
}
