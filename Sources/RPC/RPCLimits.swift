internal import HTTP2

/// What one end of an RPC connection takes, holds and waits for.
package struct RPCLimits: Sendable, Hashable {
    /// The largest message, in bytes, either way.
    package var maxMessageBytes = 64 << 20
    /// The largest list of header fields, counted as HTTP/2 does.
    package var maxHeaderListBytes = 16 << 10
    /// Calls a client may have open at once on one connection to our server.
    package var maxConcurrentStreams = 1000
    /// Bytes a peer may send on one stream before they are used.
    package var streamWindow = 4 << 20
    /// Bytes a peer may send on all streams before they are used.
    package var connectionWindow = 16 << 20
    /// The largest HTTP/2 frame we accept.
    package var maxFrameSize = 1 << 20
    /// A stream with this many bytes queued for sending is not writable until half of them left.
    package var maxQueuedBytes = 1 << 20
    /// Bytes of complete requests that a server holds for one connection before it withholds the window.
    package var maxBufferedRequestBytes = 128 << 20
    /// A server gives up a request of which less than a kilobyte has arrived in this time.
    package var maxRequestPause: Duration = .seconds(30)
    /// Calls that may wait for a client's connection.
    package var maxWaitingCalls = 10_000
    /// How long they wait for room on one that carries as many as it may, before the client begins another one.
    package var maxWaitForRoom: Duration = .milliseconds(50)
    /// How long a client's attempt to connect may take.
    package var connectTimeout: Duration = .seconds(3)
    /// Silence after which a PING asks whether the peer is alive.
    package var keepAliveInterval: Duration = .seconds(10)
    /// Silence after that PING which ends the connection.
    package var keepAliveTimeout: Duration = .seconds(5)

    package init() {}

    var http2: HTTP2Settings {
        var settings = HTTP2Settings()
        settings.maxFrameSize = maxFrameSize
        settings.streamWindow = streamWindow
        settings.connectionWindow = connectionWindow
        settings.maxHeaderListBytes = maxHeaderListBytes
        settings.maxConcurrentStreams = maxConcurrentStreams
        settings.maxQueuedBytes = maxQueuedBytes
        settings.keepAliveInterval = keepAliveInterval
        settings.keepAliveTimeout = keepAliveTimeout
        return settings
    }
}
