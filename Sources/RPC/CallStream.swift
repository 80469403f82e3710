import HTTP2
import NIOCore

/// The transport of one server call: an HTTP/2 stream, or an HTTP/1.1 request and its response.
///
/// Header fields have the HTTP/2 form in both cases, with `:method`, `:path` and `:status`.
protocol CallStream: AnyObject {
    /// Greater than the id of every earlier call on the connection.
    var id: Int32 { get }
    var headers: HTTP2Headers { get }
    var isHeaderListTooLong: Bool { get }
    /// Whether the stream supports the trailers that gRPC needs.
    var carriesGRPC: Bool { get }
    var isClosedByPeer: Bool { get }
    /// Whether the stream still retains its call, and will release the call's header fields when it closes.
    var retainsCall: Bool { get }
    var hasSentHeaders: Bool { get }
    var isWritable: Bool { get }
    var queuedBytes: Int { get }

    /// Delivers the stream's events to `call` from now on.
    func attach(_ call: ServerCall)
    func consume(_ count: Int)
    func sendHeaders(_ list: HTTP2Headers, endStream: Bool)
    func send(head: UInt64, headCount: Int, _ buffers: [ByteBuffer], holding owner: AnyObject?)
    func finish(trailers: HTTP2Headers?)
    func reset(_ code: HTTP2ErrorCode)
    /// Rejects a call that was not admitted, and releases all its state.
    func refuse(_ call: ServerCall)
}

extension CallStream {
    func sendHeaders(_ list: HTTP2Headers) { sendHeaders(list, endStream: false) }

    func send(_ buffers: [ByteBuffer], holding owner: AnyObject? = nil) {
        send(head: 0, headCount: 0, buffers, holding: owner)
    }

    func finish() { finish(trailers: nil) }
}

extension HTTP2Stream: CallStream {
    var carriesGRPC: Bool { true }
    var retainsCall: Bool { delegate != nil }

    func attach(_ call: ServerCall) { delegate = call }

    func refuse(_ call: ServerCall) {
        call.cancel()
        refuse()
    }
}

/// The transport of one client connection's calls.
protocol CallTransport: AnyObject {
    /// The calls in flight.
    var calls: [ServerCall] { get }
    var isBusy: Bool { get }
    /// A value that changes with every new call.
    var callSequence: Int { get }

    /// Closes the connection after `limit` without input; `nil` restores the default.
    func limitSilence(to limit: Duration?)
    /// Lets the client send `count` more bytes.
    func consume(_ count: Int)
    func shutDownGracefully()
}

extension HTTP2Connection: CallTransport {
    var calls: [ServerCall] { streams.compactMap { $0.delegate as? ServerCall } }
    var isBusy: Bool { !streams.isEmpty }
    var callSequence: Int { Int(newestStreamID) }

    func limitSilence(to limit: Duration?) { silenceLimit = limit }
}
