/// The limits and timeouts that one end of a connection applies to its peer.
package struct HTTP2Settings: Sendable, Hashable {
    /// The largest frame we accept, in bytes: 16 KiB to 16 MiB - 1.
    package var maxFrameSize = 1 << 20
    /// Bytes a peer may send on one stream before its owner consumes them.
    package var streamWindow = 4 << 20
    /// Bytes a peer may send on all streams before they are consumed.
    package var connectionWindow = 16 << 20
    /// The maximum header list size, including 32 bytes per field.
    package var maxHeaderListBytes = 16 << 10
    /// Streams a peer may have open at once.
    package var maxConcurrentStreams = 1000
    /// A stream with this many bytes queued is unwritable until half of them are sent.
    package var maxQueuedBytes = 1 << 20
    /// The idle time after which a keepalive PING is sent.
    package var keepAliveInterval: Duration = .seconds(10)
    /// The further silence after which the connection is closed.
    package var keepAliveTimeout: Duration = .seconds(5)

    package init() {}
}
