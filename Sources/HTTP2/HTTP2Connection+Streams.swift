import CNghttp2

/// Stream management.
extension HTTP2Connection {
    func insert(_ stream: HTTP2Stream) {
        stream.index = streams.count
        streams.append(stream)
    }

    /// Removes the stream and notifies its delegate, once.
    func remove(_ stream: HTTP2Stream, _ end: HTTP2StreamEnd) {
        guard !stream.isClosed else { return }
        stream.isClosed = true
        detach(stream)
        let last = streams.removeLast()
        if last !== stream {
            streams[stream.index] = last
            last.index = stream.index
        }
        stream.chunks = []
        stream.queuedBytes = 0
        let streamDelegate = stream.delegate
        stream.delegate = nil
        stream.connection = nil
        streamDelegate?.streamClosed(stream, end)
        delegate?.connection(self, closed: stream)
    }

    /// The highest stream id that the client has opened (servers only).
    package var newestStreamID: Int32 { validator.lastStreamID }

    /// The peer's limit on concurrent streams.
    package var maxOpenStreams: Int {
        guard let session else { return 0 }
        return Int(
            nghttp2_session_get_remote_settings(session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS))
    }

    /// The id of a client's next stream; ids are odd, increase, and end at 2^31 - 1.
    var nextStreamID: Int32 {
        get { session.map { Int32(clamping: nghttp2_session_get_next_stream_id($0)) } ?? 0 }
        set { session.map { _ = nghttp2_session_set_next_stream_id($0, newValue) } }
    }

    /// Opens a stream with a request; returns `nil` if the connection accepts no more streams.
    package func open(
        _ headers: HTTP2Headers, delegate: any HTTP2StreamDelegate
    ) -> HTTP2Stream? {
        guard let session, !isDraining else { return nil }
        let stream = HTTP2Stream(id: 0, connection: self)
        stream.delegate = delegate
        stream.hasSentHeaders = true
        var provider = SessionCallbacks.provider
        let id = headers.withFields { fields, count in
            nghttp2_submit_request(
                session, nil, fields, count, &provider,
                Unmanaged.passUnretained(stream).toOpaque())
        }
        guard id > 0 else {
            // Stream ids are exhausted, which a busy connection can reach within a day.
            if id == NGHTTP2_ERR_STREAM_ID_NOT_AVAILABLE.rawValue { shutDownGracefully() }
            return nil
        }
        stream.id = id
        insert(stream)
        setNeedsDrain()
        return stream
    }

    func submitResponse(_ stream: HTTP2Stream, _ headers: HTTP2Headers, endStream: Bool) {
        guard let session else { return }
        var provider = SessionCallbacks.provider
        headers.withFields { fields, count in
            withUnsafePointer(to: &provider) { provider in
                _ = nghttp2_submit_response(
                    session, stream.id, fields, count, endStream ? nil : provider)
            }
        }
        setNeedsDrain()
    }

    func submitReset(_ stream: HTTP2Stream, _ code: HTTP2ErrorCode) {
        guard let session else { return }
        nghttp2_submit_rst_stream(session, flags(NGHTTP2_FLAG_NONE), stream.id, code.rawValue)
        setNeedsDrain()
    }

    func resume(_ stream: HTTP2Stream) {
        guard let session else { return }
        nghttp2_session_resume_data(session, stream.id)
        setNeedsDrain()
    }

    /// Returns `count` bytes of the stream's flow-control window to the peer.
    func consume(_ count: Int, of stream: HTTP2Stream) {
        guard let session else { return }
        nghttp2_session_consume_stream(session, stream.id, count)
        setNeedsDrain()
    }
}
