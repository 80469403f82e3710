import CNghttp2
package import NIOCore

/// Why a stream closed.
package enum HTTP2StreamEnd: Sendable, Equatable {
    /// Both sides ended the stream normally.
    case complete
    /// One side has reset it, with this HTTP/2 error code.
    case reset(HTTP2ErrorCode)
    /// The connection ended first.
    case connectionLost
}

/// An HTTP/2 error code (RFC 9113, 7).
package struct HTTP2ErrorCode: RawRepresentable, Sendable, Hashable {
    package var rawValue: UInt32

    package init(rawValue: UInt32) {
        self.rawValue = rawValue
    }

    package static let noError = HTTP2ErrorCode(rawValue: 0x0)
    package static let protocolError = HTTP2ErrorCode(rawValue: 0x1)
    package static let internalError = HTTP2ErrorCode(rawValue: 0x2)
    package static let streamClosed = HTTP2ErrorCode(rawValue: 0x5)
    package static let frameSizeError = HTTP2ErrorCode(rawValue: 0x6)
    package static let refusedStream = HTTP2ErrorCode(rawValue: 0x7)
    package static let cancel = HTTP2ErrorCode(rawValue: 0x8)
    package static let enhanceYourCalm = HTTP2ErrorCode(rawValue: 0xb)
}

/// Receives a stream's events, on the connection's event loop.
package protocol HTTP2StreamDelegate: AnyObject {
    /// A response's headers, or trailers, are complete in `stream.headers`.
    func streamReceivedHeaders(_ stream: HTTP2Stream)
    /// Some of the body arrived; `bytes` are valid during the call, and count against the stream's
    /// window until `consume` is called.
    func stream(_ stream: HTTP2Stream, received bytes: UnsafeRawBufferPointer)
    /// The peer has sent everything.
    func streamReceivedEnd(_ stream: HTTP2Stream)
    /// `isWritable` is true again.
    func streamBecameWritable(_ stream: HTTP2Stream)
    /// The stream has closed; this is the last event.
    func streamClosed(_ stream: HTTP2Stream, _ end: HTTP2StreamEnd)
}

/// One request and its response.
///
/// `@unchecked Sendable`: lives on its connection's event loop and is used only there.
package final class HTTP2Stream: @unchecked Sendable {
    /// A queued buffer, with an inline prefix of up to 8 bytes that needs no allocation.
    struct Chunk {
        var head: UInt64 = 0
        var headCount = 0
        var body: ByteBuffer
        /// Released when the chunk has been passed to the channel, or dropped.
        var owner: AnyObject?

        var count: Int { headCount + body.readableBytes }
    }

    package internal(set) var id: Int32
    /// Released when the stream is closed; a weak or unowned reference would slow all reference counting of the
    /// connection.
    package internal(set) var connection: HTTP2Connection?
    /// Released when the stream is closed.
    package var delegate: (any HTTP2StreamDelegate)?
    /// The header fields of the request, or of the response, or the trailers: whichever came last.
    package internal(set) var headers = HTTP2Headers()
    /// The list was longer than the limit allows; `headers` holds its beginning.
    package internal(set) var isHeaderListTooLong = false
    package internal(set) var isClosed = false
    /// The peer sent its last byte.
    package internal(set) var isRemoteEnded = false
    /// The peer has reset the stream, or closed the connection that carried it.
    package internal(set) var isClosedByPeer = false
    /// A client's request has left for the peer, at least in part.
    package internal(set) var isRequestSent = false

    /// The stream's position in its connection's list.
    var index = 0
    var chunks: [Chunk] = []
    var firstChunk = 0
    package internal(set) var queuedBytes = 0
    var isEnding = false
    var trailers: HTTP2Headers?
    /// nghttp2 found nothing to send and waits to be resumed.
    var isDeferred = false
    package internal(set) var hasSentHeaders = false
    var isWaitingForWritable = false
    /// Received bytes that still count against the stream's window.
    package internal(set) var unconsumedBytes = 0

    init(id: Int32, connection: HTTP2Connection) {
        self.id = id
        self.connection = connection
    }

    /// Whether the queued bytes are below the limit; after `false`, the delegate is notified when they are again.
    package var isWritable: Bool {
        guard let connection else { return false }
        if queuedBytes < connection.settings.maxQueuedBytes { return true }
        isWaitingForWritable = true
        return false
    }

    /// Sends a response's header fields, and the end of the stream with them if nothing follows.
    package func sendHeaders(_ list: HTTP2Headers, endStream: Bool = false) {
        guard let connection, !hasSentHeaders else { return }
        hasSentHeaders = true
        if endStream { isEnding = true }
        connection.submitResponse(self, list, endStream: endStream)
    }

    /// Queues the first `headCount` bytes of `head`, in memory order, then `buffers`, without copying.
    ///
    /// - Parameter owner: retained until all of it is passed to the channel, or the stream closes.
    package func send(
        head: UInt64 = 0, headCount: Int = 0, _ buffers: [ByteBuffer],
        holding owner: AnyObject? = nil
    ) {
        guard let connection, !isEnding else { return }
        let before = queuedBytes
        var head = Chunk(head: head, headCount: headCount, body: ByteBuffer())
        for buffer in buffers where buffer.readableBytes > 0 {
            head.body = buffer
            queuedBytes += head.count
            chunks.append(head)
            head = Chunk(body: ByteBuffer())
        }
        if head.headCount > 0 {
            queuedBytes += head.count
            chunks.append(head)
        }
        if let owner, queuedBytes > before { chunks[chunks.count - 1].owner = owner }
        if queuedBytes >= connection.settings.maxQueuedBytes { isWaitingForWritable = true }
        resume()
    }

    /// Ends our side after what is queued, with trailers if there are any.
    package func finish(trailers: HTTP2Headers? = nil) {
        guard !isClosed, !isEnding else { return }
        isEnding = true
        self.trailers = trailers
        resume()
    }

    /// Ends the stream at once; what is queued is dropped.
    package func reset(_ code: HTTP2ErrorCode) {
        guard let connection else { return }
        connection.submitReset(self, code)
    }

    /// Ends the stream with REFUSED_STREAM, and frees its header fields at once.
    package func refuse() {
        headers = HTTP2Headers()
        delegate = nil
        reset(.refusedStream)
    }

    /// Returns `count` bytes of the stream's flow-control window to the peer.
    ///
    /// The connection's window is returned separately, by `HTTP2Connection.consume`.
    package func consume(_ count: Int) {
        let count = min(count, unconsumedBytes)
        guard count > 0, let connection else { return }
        unconsumedBytes -= count
        connection.consume(count, of: self)
    }

    private func resume() {
        guard let connection, hasSentHeaders else { return }
        if isDeferred {
            isDeferred = false
            connection.resume(self)
        } else {
            connection.setNeedsDrain()
        }
    }

    /// Passes the next `count` queued bytes to `take`, one chunk at a time.
    ///
    /// - Parameter take: receives the inline bytes, their count, and the body slice that follows them.
    func dequeue(_ count: Int, _ take: (UInt64, Int, ByteBuffer?) -> Void) {
        var rest = count
        queuedBytes -= count
        while rest > 0, firstChunk < chunks.count {
            let headCount = min(chunks[firstChunk].headCount, rest)
            let head = chunks[firstChunk].head
            if headCount > 0 {
                chunks[firstChunk].head = headCount == 8 ? 0 : head >> UInt64(8 * headCount)
                chunks[firstChunk].headCount -= headCount
                rest -= headCount
            }
            let bodyCount = min(chunks[firstChunk].body.readableBytes, rest)
            let body = bodyCount > 0 ? chunks[firstChunk].body.readSlice(length: bodyCount) : nil
            rest -= bodyCount
            take(head, headCount, body)
            if chunks[firstChunk].count == 0 {
                chunks[firstChunk].body = ByteBuffer()
                chunks[firstChunk].owner = nil
                firstChunk += 1
            }
        }
        if firstChunk == chunks.count {
            chunks.removeAll(keepingCapacity: true)
            firstChunk = 0
        } else if firstChunk >= 64 {
            chunks.removeFirst(firstChunk)
            firstChunk = 0
        }
    }
}
