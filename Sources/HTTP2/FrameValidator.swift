/// Validates a client's frame headers before nghttp2 handles the frames, and detects floods.
///
/// Idle frames (empty DATA, PRIORITY, PING and the like) are cheap to send but cost the server time. They are limited
/// by a credit that refills each second and with each frame that the server sends. The limit is generous: a client that
/// updates its windows after every small response needs two per response.
struct FrameValidator: Sendable {
    enum Decision: Equatable, Sendable {
        case handle
        /// Handle the frame if its stream is open once all earlier frames are handled; otherwise call `validateClosed`.
        case handleIfOpen
        /// Close the connection with this error.
        case refuse(HTTP2ErrorCode, String)
    }

    /// The maximum burst of idle frames.
    static let maxCredit = 10_000
    /// The sustained rate of idle frames.
    static let creditPerSecond = 1_000
    private static let creditPerSentFrame = 2
    /// A smaller DATA frame that does not end its stream counts as idle.
    private static let smallData = 16
    private static let maxTrackedResets = 256

    private let maxHeaderFrameBytes: Int
    private var credit = maxCredit
    private var creditedAt: Duration
    /// The newest stream that the client has opened.
    private(set) var lastStreamID: Int32 = 0
    /// The ids that the client skipped before its newest stream; they can no longer be opened.
    private var skippedIDs = 0..<0
    /// Streams that the server reset recently, for which frames may still be in flight.
    private var resets: [Int32] = []
    private var maxUntrackedResetID: Int32 = 0

    /// - Parameters:
    ///   - maxHeaderListBytes: the limit advertised to the client.
    ///   - now: a monotonic time.
    init(maxHeaderListBytes: Int, now: Duration) {
        maxHeaderFrameBytes = max(16_384, maxHeaderListBytes)
        creditedAt = now
    }

    mutating func validate(_ frame: FrameHeader, now: () -> Duration) -> Decision {
        switch frame.type {
        case FrameHeader.Kind.headers:
            guard frame.length <= maxHeaderFrameBytes else { return Self.longHeaders }
            if frame.streamID > lastStreamID {
                // As `Int`, because a client may start with `Int32.max`.
                let next = lastStreamID == 0 ? 1 : Int(lastStreamID) + 2
                if frame.streamID > next { skippedIDs = next..<Int(frame.streamID) }
                lastStreamID = frame.streamID
                return .handle
            }
            return .handleIfOpen
        case FrameHeader.Kind.continuation:
            return frame.length <= maxHeaderFrameBytes ? .handle : Self.longHeaders
        case FrameHeader.Kind.data:
            if frame.length < Self.smallData, !frame.endsStream, !spend(now) { return Self.flood }
            return frame.streamID <= lastStreamID ? .handleIfOpen : .handle
        case FrameHeader.Kind.resetStream:
            // nghttp2 has a limit of its own on these.
            return .handle
        case FrameHeader.Kind.goAway where frame.length > maxHeaderFrameBytes:
            // nghttp2 would buffer all of its debug data.
            return .refuse(.frameSizeError, "a GOAWAY frame is too large")
        default:
            return spend(now) ? .handle : Self.flood
        }
    }

    /// Records that a HEADERS or DATA frame was sent to the client.
    mutating func sent() {
        credit = min(credit + Self.creditPerSentFrame, Self.maxCredit)
    }

    /// Records that the server reset a stream.
    mutating func sentReset(of streamID: Int32) {
        if resets.count == Self.maxTrackedResets {
            maxUntrackedResetID = max(maxUntrackedResetID, resets.removeFirst())
        }
        resets.append(streamID)
    }

    /// Rejects a frame for a closed stream, unless the server reset that stream.
    func validateClosed(_ id: Int32) -> Decision {
        if id <= maxUntrackedResetID || resets.contains(id) { return .handle }
        if skippedIDs.contains(Int(id)) {
            return .refuse(.protocolError, "stream \(id) was opened after a later one")
        }
        return .refuse(.streamClosed, "received a frame for closed stream \(id)")
    }

    private mutating func spend(_ now: () -> Duration) -> Bool {
        if credit == 0 {
            let time = now()
            let earned = (time - creditedAt) * Self.creditPerSecond / .seconds(1)
            credit = Int(max(0, min(earned, Double(Self.maxCredit))))
            if credit > 0 { creditedAt = time }
        }
        guard credit > 0 else { return false }
        credit -= 1
        return true
    }

    private static let longHeaders = Decision.refuse(
        .frameSizeError, "a header frame exceeds the header list size limit")
    private static let flood = Decision.refuse(
        .enhanceYourCalm, "too many empty or control frames")
}
