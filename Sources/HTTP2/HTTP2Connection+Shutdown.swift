internal import CNghttp2
internal import NIOCore

/// How the connection ends: because the peer is silent, or gracefully.
extension HTTP2Connection {
    /// What was done about the peer's silence since it was last heard.
    enum Inquiry {
        case none
        /// It has been sent a PING.
        case asked
        /// It had all the time there is to answer.
        case overdue
    }

    /// Marks the PING that separates the two GOAWAYs of a graceful end.
    static let shutdownPing: [UInt8] = Array("goodbye!".utf8)
    private static let keepAlivePing: [UInt8] = Array("anybody?".utf8)

    /// Silence after which the peer is asked whether it lives, and how long it may take to answer.
    private var patience: (silence: Duration, answer: Duration) {
        if let silenceLimit { return (silenceLimit / 3, silenceLimit - silenceLimit / 3) }
        return (settings.keepAliveInterval, settings.keepAliveTimeout)
    }

    /// Looks at the peer's silence by the limits that hold now.
    func checkContactAnew() {
        inquiry = .none
        checkContact()
    }

    private func checkContact() {
        guard let session else { return }
        let patience = patience
        switch inquiry {
        case .none:
            let silence = Duration.nanoseconds((eventLoop.now - lastHeard).nanoseconds)
            guard silence >= patience.silence else {
                return scheduleContactCheck(after: patience.silence - silence)
            }
            inquiry = .asked
            nghttp2_submit_ping(session, flags(NGHTTP2_FLAG_NONE), Self.keepAlivePing)
            setNeedsDrain()
            scheduleContactCheck(after: patience.answer)
        case .asked:
            // If this process has been paused, the answer may wait at the socket: it is read before the end.
            inquiry = .overdue
            scheduleContactCheck(after: patience.answer / 16)
        case .overdue:
            close(.keepAliveTimeout)
        }
    }

    private func scheduleContactCheck(after duration: Duration) {
        contactCheck?.cancel()
        contactCheckTime = eventLoop.now + TimeAmount(duration)
        contactCheck = eventLoop.scheduleTask(deadline: contactCheckTime) {
            guard self.eventLoop.now >= self.contactCheckTime else { return }
            self.releaseMemoryIfIdle()
            self.checkContact()
        }
    }

    /// Gives back what only a busy connection needs, if a server's connection has carried no stream since the
    /// last check: there may be thousands of them.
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

    /// Lets open streams end and refuses new ones, then closes.
    ///
    /// A server says GOAWAY twice: first with no last stream, so that requests on their way are
    /// still taken; then, a round trip later, with the last one it has seen (RFC 9113, 6.8).
    package func shutDownGracefully() {
        eventLoop.preconditionInEventLoop()
        guard !isDraining else { return }
        intake = .closing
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
        guard let session, intake != .closed else { return }
        intake = .closed
        nghttp2_submit_goaway(
            session, flags(NGHTTP2_FLAG_NONE), nghttp2_session_get_last_proc_stream_id(session),
            NGHTTP2_NO_ERROR.rawValue, nil, 0)
        setNeedsDrain()
    }
}
