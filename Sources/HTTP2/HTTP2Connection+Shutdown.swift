import CNghttp2
import NIOCore

/// Keepalive timeouts and graceful shutdown.
extension HTTP2Connection {
    /// The progress of the keepalive check since the last input from the peer.
    enum KeepAliveState {
        case none
        /// A PING was sent.
        case pingSent
        /// The PING has timed out.
        case overdue
    }

    /// The payload of the PING between the two GOAWAYs of a graceful shutdown.
    static let shutdownPing: [UInt8] = Array("goodbye!".utf8)
    private static let keepAlivePing: [UInt8] = Array("anybody?".utf8)

    /// The idle time before a keepalive PING, and the timeout for its acknowledgement.
    private var timeouts: (silence: Duration, ack: Duration) {
        if let silenceLimit { return (silenceLimit / 3, silenceLimit - silenceLimit / 3) }
        return (settings.keepAliveInterval, settings.keepAliveTimeout)
    }

    /// Restarts the keepalive check with the current limits.
    func restartKeepAlive() {
        keepAliveState = .none
        checkKeepAlive()
    }

    private func checkKeepAlive() {
        guard let session else { return }
        let timeouts = timeouts
        switch keepAliveState {
        case .none:
            let silence = Duration.nanoseconds((eventLoop.now - lastReceiveTime).nanoseconds)
            guard silence >= timeouts.silence else {
                return scheduleKeepAliveCheck(after: timeouts.silence - silence)
            }
            keepAliveState = .pingSent
            nghttp2_submit_ping(session, flags(NGHTTP2_FLAG_NONE), Self.keepAlivePing)
            setNeedsDrain()
            scheduleKeepAliveCheck(after: timeouts.ack)
        case .pingSent:
            // If this process was paused, the acknowledgement may be waiting in the socket: allow one more read.
            keepAliveState = .overdue
            scheduleKeepAliveCheck(after: timeouts.ack / 16)
        case .overdue:
            close(.keepAliveTimeout)
        }
    }

    private func scheduleKeepAliveCheck(after duration: Duration) {
        keepAliveCheck?.cancel()
        keepAliveCheckTime = eventLoop.now + TimeAmount(duration)
        keepAliveCheck = eventLoop.scheduleTask(deadline: keepAliveCheckTime) {
            guard self.eventLoop.now >= self.keepAliveCheckTime else { return }
            self.releaseMemoryIfIdle()
            self.checkKeepAlive()
        }
    }

    /// Frees the buffers of a server connection without a stream since the last check; there may be thousands of them.
    private func releaseMemoryIfIdle() {
        guard role == .server else { return }
        if streams.isEmpty, newestStreamID == newestStreamAtCheck {
            headerBlock.free()
            output.free()
        } else if output.count == 0, output.capacity > 16 << 10 {
            output.free()
        }
        reportOverhead()
        newestStreamAtCheck = newestStreamID
    }

    /// Rejects new streams, waits for the open ones, then closes.
    ///
    /// A server sends GOAWAY twice: first without a last stream, so that requests in flight are still accepted; then, a
    /// round trip later, with the last stream that it has seen (RFC 9113, 6.8).
    package func shutDownGracefully() {
        eventLoop.preconditionInEventLoop()
        guard !isDraining else { return }
        streamAdmission = .closing
        guard let session else {
            close()
            return
        }
        switch role {
        case .client:
            sendFinalGoAway()
            delegate?.connectionCapacityChanged(self)
        case .server:
            nghttp2_submit_shutdown_notice(session)
            nghttp2_submit_ping(session, flags(NGHTTP2_FLAG_NONE), Self.shutdownPing)
            setNeedsDrain()
            _ = eventLoop.scheduleTask(in: .seconds(1)) {
                self.sendFinalGoAway()
            }
        }
    }

    func sendFinalGoAway() {
        guard let session, streamAdmission != .closed else { return }
        streamAdmission = .closed
        nghttp2_submit_goaway(
            session, flags(NGHTTP2_FLAG_NONE), nghttp2_session_get_last_proc_stream_id(session),
            NGHTTP2_NO_ERROR.rawValue, nil, 0)
        setNeedsDrain()
    }
}
