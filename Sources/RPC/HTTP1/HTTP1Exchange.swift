import HTTP2
import NIOCore
import NIOHTTP1
import Network

/// One HTTP/1.1 request and its response.
///
/// A response that completes within one event loop iteration is sent with a content length. A longer one is chunked.
final class HTTP1Exchange: CallStream {
    let id: Int32
    let headers: HTTP2Headers
    let isHeaderListTooLong: Bool
    /// `nil` once the exchange is complete.
    private(set) var call: ServerCall?
    var isRequestComplete: Bool
    var isClosedByPeer = false
    private(set) var isResponseComplete = false
    /// Whether the client may send another request on the same connection.
    private(set) var keepsConnection: Bool
    /// The bytes not yet written to the socket.
    private(set) var queuedBytes = 0

    private let version: HTTPVersion
    /// Whether the client supports chunked responses.
    private var supportsChunking: Bool { version.major == 1 && version.minor >= 1 }
    private var connection: HTTP1Connection?
    private var head: HTTPResponseHead?
    private var isHeadWritten = false
    /// Output that waits for the end of the event loop iteration, or of the response.
    private var pendingBuffers: [ByteBuffer] = []
    private var owners: [MemoryBudget.Reservation] = []
    private var isFlushScheduled = false

    /// The buffered size at which a response is flushed at once.
    private static let maxWaitingBytes = 64 << 10

    init(id: Int32, _ request: HTTPRequestHead, on connection: HTTP1Connection) {
        var headers = HTTP2Headers([":method": request.method.rawValue, ":path": request.uri])
        for (name, value) in request.headers { headers.add(name.lowercased(), value) }
        self.id = id
        self.headers = headers
        self.connection = connection
        isHeaderListTooLong = headers.listBytes > connection.limits.maxHeaderListBytes
        version = request.version
        let length = request.headers.first(name: "content-length")
        isRequestComplete =
            (length ?? "0") == "0" && !request.headers.contains(name: "transfer-encoding")
        keepsConnection = request.isKeepAlive
    }

    var carriesGRPC: Bool { false }
    var retainsCall: Bool { call != nil }
    var hasSentHeaders: Bool { head != nil }
    var isWritable: Bool { connection?.context?.channel.isWritable ?? false }

    func attach(_ call: ServerCall) { self.call = call }

    /// Does nothing: HTTP/1.1 has no per-stream flow control.
    func consume(_ count: Int) {}

    func sendHeaders(_ list: HTTP2Headers, endStream: Bool) {
        guard head == nil, connection != nil else { return }
        var head = HTTPResponseHead(version: version, status: .ok)
        list.forEach { name, value in
            let name = String(decoding: name, as: UTF8.self)
            let value = String(decoding: value, as: UTF8.self)
            if name == ":status" {
                head.status = HTTPResponseStatus(statusCode: Int(value) ?? 500)
            } else {
                head.headers.add(name: name, value: value)
            }
        }
        self.head = head
        if endStream { finish(trailers: nil) }
    }

    func send(head: UInt64, headCount: Int, _ buffers: [ByteBuffer], holding owner: AnyObject?) {
        guard !isResponseComplete, let connection else { return }
        if headCount > 0 {
            let prefix = withUnsafeBytes(of: head.littleEndian) { Array($0.prefix(headCount)) }
            add(ByteBuffer(bytes: prefix))
        }
        for buffer in buffers where buffer.readableBytes > 0 { add(buffer) }
        if let owner = owner as? MemoryBudget.Reservation { owners.append(owner) }
        if pendingBuffers.reduce(0, { $0 + $1.readableBytes }) >= Self.maxWaitingBytes {
            write()
            connection.context?.flush()
        } else if !isFlushScheduled, let loop = connection.context?.eventLoop {
            isFlushScheduled = true
            loop.assumeIsolated().execute {
                self.isFlushScheduled = false
                self.write()
                self.connection?.context?.flush()
            }
        }
    }

    private func add(_ piece: ByteBuffer) {
        pendingBuffers.append(piece)
        queuedBytes += piece.readableBytes
    }

    func finish(trailers: HTTP2Headers?) {
        guard !isResponseComplete else { return }
        isResponseComplete = true
        if !isHeadWritten, head?.headers.contains(name: "content-length") == false {
            head?.headers.add(name: "content-length", value: "\(queuedBytes)")
        }
        write()
        connection?.completeResponse(self)
    }

    /// Closes the connection, because HTTP/1.1 cannot reset a single request.
    func reset(_ code: HTTP2ErrorCode) { connection?.context?.close(promise: nil) }

    func refuse(_ call: ServerCall) {
        keepsConnection = false
        call.fail(.memoryExhausted)
    }

    /// Detaches the exchange from its connection, and returns its call.
    func release() -> ServerCall? {
        defer {
            call?.releaseHeaders()
            call = nil
            connection = nil
        }
        return call
    }

    /// Writes the buffered output to the channel, without flushing.
    private func write() {
        guard let connection, var head else { return }
        if !isHeadWritten {
            isHeadWritten = true
            let hasLength = head.headers.contains(name: "content-length")
            // Without chunking, closing the connection delimits the response. And a client that is still sending its
            // request would have to finish that before the next one.
            keepsConnection =
                keepsConnection && connection.staysOpen && isRequestComplete
                && (hasLength || supportsChunking)
            if !keepsConnection {
                head.headers.add(name: "connection", value: "close")
            } else if !supportsChunking {
                head.headers.add(name: "connection", value: "keep-alive")
            }
            connection.write(.head(head))
        }
        guard !pendingBuffers.isEmpty, let loop = connection.context?.eventLoop else { return }
        let count = pendingBuffers.reduce(0) { $0 + $1.readableBytes }
        for piece in pendingBuffers.dropLast() { connection.write(.body(.byteBuffer(piece))) }
        let isSent = loop.makePromise(of: Void.self)
        // Weak, because the request's header fields are no longer charged once the response is complete.
        isSent.futureResult.assumeIsolated().whenComplete { [weak self] _ in
            self?.queuedBytes -= count
        }
        for owner in owners { connection.server.unsent.hold(owner) }
        if let last = pendingBuffers.last {
            connection.write(.body(.byteBuffer(last)), promise: isSent)
        }
        pendingBuffers = []
        owners = []
    }
}
