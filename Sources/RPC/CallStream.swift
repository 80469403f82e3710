internal import HTTP2
internal import NIOCore

/// What carries one call to the server: a stream of HTTP/2, or a request of HTTP/1.1 with its answer.
///
/// Header fields have HTTP/2's form for both, with `:method`, `:path` and `:status`.
protocol CallStream: AnyObject {
    /// Larger than those of all calls before it on the connection.
    var id: Int32 { get }
    var headers: HTTP2Headers { get }
    var isHeaderListTooLong: Bool { get }
    /// Whether it has the trailers that gRPC needs.
    var carriesGRPC: Bool { get }
    var isLeftByPeer: Bool { get }
    /// Whether it still keeps its call, and will release the call's header fields when it is over.
    var isAttached: Bool { get }
    var hasSentHeaders: Bool { get }
    var isWritable: Bool { get }
    var queuedBytes: Int { get }

    /// Has `call` hear of the stream from now on.
    func attach(_ call: ServerCall)
    func consume(_ count: Int)
    func sendHeaders(_ list: HTTP2Headers, endStream: Bool)
    func send(head: UInt64, headCount: Int, _ buffers: [ByteBuffer], holding owner: AnyObject?)
    func finish(trailers: HTTP2Headers?)
    func reset(_ code: HTTP2ErrorCode)
    /// Ends a call that was not admitted, so that nothing is kept of it.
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
    var isAttached: Bool { delegate != nil }

    func attach(_ call: ServerCall) { delegate = call }

    func refuse(_ call: ServerCall) {
        call.cancel()
        refuse()
    }
}

/// What carries the calls of one client's connection.
protocol CallCarrier: AnyObject {
    /// Those that are not over.
    var calls: [ServerCall] { get }
    var isBusy: Bool { get }
    /// Has changed if a call has begun since it was last read.
    var callMark: Int { get }

    /// Ends the connection after so long a silence; `nil` for what is usual.
    func limitSilence(to limit: Duration?)
    /// Lets the client send `count` more bytes.
    func consume(_ count: Int)
    func shutDownGracefully()
}

extension HTTP2Connection: CallCarrier {
    var calls: [ServerCall] { streams.compactMap { $0.delegate as? ServerCall } }
    var isBusy: Bool { !streams.isEmpty }
    var callMark: Int { Int(newestStreamID) }

    func limitSilence(to limit: Duration?) { silenceLimit = limit }
}
