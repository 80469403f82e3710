import HTTP2

/// The limits and timeouts of one end of an RPC connection.
package struct RPCLimits: Sendable, Hashable {
    /// The largest message, in bytes, either way.
    package var maxMessageBytes = 64 << 20
    /// The maximum header list size, including 32 bytes per field.
    package var maxHeaderListBytes = 16 << 10
    /// Calls a client may have open at once on one connection to our server.
    package var maxConcurrentStreams = 1000
    /// Bytes a peer may send on one stream before the receiver consumes them (HTTP/2 flow control).
    package var streamWindow = 4 << 20
    /// Bytes a peer may send on all streams before the receiver consumes them (HTTP/2 flow control).
    package var connectionWindow = 16 << 20
    /// The largest HTTP/2 frame we accept.
    package var maxFrameSize = 1 << 20
    /// A stream with this many bytes queued is unwritable until half of them are sent.
    package var maxQueuedBytes = 1 << 20
    /// Bytes of complete requests that a server holds for one connection before it withholds the window.
    package var maxBufferedRequestBytes = 128 << 20
    /// A server fails a request of which less than a kilobyte has arrived in this time.
    package var requestStallTimeout: Duration = .seconds(30)
    /// Calls that may wait for a client's connection.
    package var maxWaitingCalls = 10_000
    /// How long a call waits at the peer's stream limit before the client opens a new connection.
    package var maxStreamWait: Duration = .milliseconds(50)
    /// How long a client's attempt to connect may take.
    package var connectTimeout: Duration = .seconds(3)
    /// The idle time after which a keepalive PING is sent.
    package var keepAliveInterval: Duration = .seconds(10)
    /// The further silence after which the connection is closed.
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
