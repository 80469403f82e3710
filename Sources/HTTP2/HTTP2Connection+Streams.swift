internal import CNghttp2

/// The connection's streams, and what they ask of nghttp2.
extension HTTP2Connection {
    func insert(_ stream: HTTP2Stream) {
        stream.index = streams.count
        streams.append(stream)
    }

    /// Takes the stream off the list and tells its delegate, once.
    func remove(_ stream: HTTP2Stream, _ end: HTTP2StreamEnd) {
        guard !stream.isClosed else { return }
        stream.isClosed = true
        forget(stream)
        let last = streams.removeLast()
        if last !== stream {
            streams[stream.index] = last
            last.index = stream.index
        }
        stream.pieces = []
        stream.queuedBytes = 0
        let streamDelegate = stream.delegate
        stream.delegate = nil
        stream.connection = nil
        streamDelegate?.streamClosed(stream, end)
        delegate?.connection(self, closed: stream)
    }

    /// The id of the newest stream that a server's client has opened; ids rise.
    package var newestStreamID: Int32 { judge.lastStreamID }

    /// Streams that may be open at once by the peer's settings.
    package var maxOpenStreams: Int {
        guard let session else { return 0 }
        return Int(
            nghttp2_session_get_remote_settings(session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS))
    }

    /// The id of the next stream a client opens; ids are odd, rise, and end at 2^31 - 1.
    var nextStreamID: Int32 {
        get { session.map { Int32(clamping: nghttp2_session_get_next_stream_id($0)) } ?? 0 }
        set { session.map { _ = nghttp2_session_set_next_stream_id($0, newValue) } }
    }

    /// Opens a stream with a request; `nil` when the connection takes no more.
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
            // Stream ids are used up: a busy connection gets there within a day.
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

    /// Gives the peer `count` bytes of the stream's window back.
    func consume(_ count: Int, of stream: HTTP2Stream) {
        guard let session else { return }
        nghttp2_session_consume_stream(session, stream.id, count)
        setNeedsDrain()
    }
}
