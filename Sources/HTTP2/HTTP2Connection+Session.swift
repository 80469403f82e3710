import CNghttp2

extension HTTP2Connection {
    /// Creates an nghttp2 session with the local SETTINGS queued; returns `nil` if allocation fails.
    func makeSession() -> OpaquePointer? {
        var session: OpaquePointer?
        let owner = Unmanaged.passUnretained(self).toOpaque()
        let made =
            switch role {
            case .client:
                nghttp2_session_client_new2(
                    &session, SessionCallbacks.table, owner, SessionCallbacks.options)
            case .server:
                nghttp2_session_server_new2(
                    &session, SessionCallbacks.table, owner, SessionCallbacks.options)
            }
        guard made == 0, let session else { return nil }
        var entries = [
            settingsEntry(NGHTTP2_SETTINGS_MAX_FRAME_SIZE, settings.maxFrameSize),
            settingsEntry(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, settings.streamWindow),
            settingsEntry(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, settings.maxHeaderListBytes),
        ]
        switch role {
        case .client:
            entries.append(settingsEntry(NGHTTP2_SETTINGS_ENABLE_PUSH, 0))
        case .server:
            entries.append(
                settingsEntry(
                    NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, settings.maxConcurrentStreams))
        }
        nghttp2_submit_settings(session, flags(NGHTTP2_FLAG_NONE), entries, entries.count)
        nghttp2_session_set_local_window_size(
            session, flags(NGHTTP2_FLAG_NONE), 0, Int32(clamping: settings.connectionWindow))
        return session
    }

    private func settingsEntry(
        _ id: nghttp2_settings_id, _ value: Int
    ) -> nghttp2_settings_entry {
        nghttp2_settings_entry(settings_id: Int32(id.rawValue), value: UInt32(clamping: value))
    }

    func flags(_ flag: nghttp2_flag) -> UInt8 { UInt8(truncatingIfNeeded: flag.rawValue) }
}
