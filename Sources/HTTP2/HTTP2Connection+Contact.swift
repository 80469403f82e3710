import CNghttp2
package import NIOCore

/// PINGs that prove that the peer has recently received data from this end.
extension HTTP2Connection {
    /// Sends a PING now, and then every `interval` until the connection closes.
    package func sendPings(every interval: Duration) {
        eventLoop.preconditionInEventLoop()
        pingTimer?.cancel()
        pingTimer = eventLoop.scheduleRepeatedTask(initialDelay: .zero, delay: .init(interval)) {
            [weak self] _ in self?.sendLivenessPing()
        }
    }

    /// Sends a PING now, unless one was sent less than `interval` ago.
    package func pingUnlessSent(within interval: Duration) {
        eventLoop.preconditionInEventLoop()
        if let lastPingSentAt, lastPingSentAt > eventLoop.now - .init(interval) { return }
        sendLivenessPing()
    }

    /// Since when the peer has been silent with a PING outstanding; `nil` if none is outstanding.
    package var silentSince: NIODeadline? { outstandingPingSentAt.map { max($0, lastReceiveTime) } }

    /// Sends a PING that carries its send time, so that no list of outstanding PINGs is needed.
    private func sendLivenessPing() {
        guard let session else { return }
        lastPingSentAt = eventLoop.now
        outstandingPingSentAt = outstandingPingSentAt ?? lastPingSentAt
        let now = eventLoop.now.uptimeNanoseconds
        if firstPingNanoseconds == nil { firstPingNanoseconds = now }
        withUnsafeBytes(of: now.bigEndian) { bytes in
            _ = nghttp2_submit_ping(
                session, flags(NGHTTP2_FLAG_NONE),
                bytes.bindMemory(to: UInt8.self).baseAddress)
        }
        setNeedsDrain()
    }

    /// Handles a PING acknowledgement with this 8-byte payload.
    func receivedPingAck(_ data: UnsafeRawBufferPointer) {
        let sentAt = UInt64(bigEndian: data.loadUnaligned(as: UInt64.self))
        // Other PINGs carry text, and a peer may send unsolicited acknowledgements.
        guard let firstPingNanoseconds,
            (firstPingNanoseconds...eventLoop.now.uptimeNanoseconds)
                .contains(sentAt)
        else { return }
        let contact = NIODeadline.uptimeNanoseconds(sentAt)
        lastContact = max(lastContact ?? contact, contact)
        // Acknowledgements arrive in order. The newest outstanding PING represents all of them.
        outstandingPingSentAt = lastPingSentAt.flatMap { $0 > contact ? $0 : nil }
        let delay = Duration(eventLoop.now - contact)
        roundTripTime = min(delay, lastRoundTripSample ?? delay)
        lastRoundTripSample = delay
    }
}
