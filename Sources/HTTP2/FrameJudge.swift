/// Decides from a frame's header whether a server lets nghttp2 handle it, or ends the connection of a client
/// that breaks the rules.
///
/// Frames that move nothing (empty DATA, PRIORITY, PING and the like) cost the server time and the client
/// next to none. A client may send a number of them at any time, some more each second, and some for each
/// frame that it is sent. That is far more than any client needs: one that returns its windows for every
/// small answer needs two for each.
struct FrameJudge: Sendable {
    enum Verdict: Equatable, Sendable {
        case handle
        /// Handle it if its stream is known once all frames before it have been handled; else ask
        /// `judgeClosed`.
        case handleIfOpen
        /// End the connection with this error.
        case refuse(HTTP2ErrorCode, String)
    }

    /// Idle frames that a client may send in advance.
    static let maxCredit = 10_000
    /// Idle frames that it may send each second.
    static let creditPerSecond = 1_000
    private static let creditPerSentFrame = 2
    /// DATA that carries less and is not the last of its stream counts as an idle frame.
    private static let smallData = 16
    private static let rememberedResets = 256

    private let maxHeaderFrameBytes: Int
    private var credit = maxCredit
    private var creditedAt: Duration
    /// The newest stream that the client has opened.
    private(set) var lastStreamID: Int32 = 0
    /// The ids between the newest stream and the one before, which the client left out: such a stream can't
    /// be opened any more.
    private var skippedIDs = 0..<0
    /// Streams that this end has reset lately: frames that were on their way to them may still arrive.
    private var resets: [Int32] = []
    private var forgottenReset: Int32 = 0

    /// - Parameters:
    ///   - maxHeaderListBytes: what the client was told.
    ///   - now: the time since any moment.
    init(maxHeaderListBytes: Int, now: Duration) {
        maxHeaderFrameBytes = max(16_384, maxHeaderListBytes)
        creditedAt = now
    }

    mutating func judge(_ frame: FrameHeader, now: () -> Duration) -> Verdict {
        switch frame.type {
        case FrameHeader.Kind.headers:
            guard frame.length <= maxHeaderFrameBytes else { return Self.longHeaders }
            if frame.streamID > lastStreamID {
                // As `Int`, because a client may begin with the highest id that an `Int32` holds.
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

    /// A frame that carries something has gone to the client.
    mutating func sent() {
        credit = min(credit + Self.creditPerSentFrame, Self.maxCredit)
    }

    /// This end has reset a stream.
    mutating func sentReset(of streamID: Int32) {
        if resets.count == Self.rememberedResets {
            forgottenReset = max(forgottenReset, resets.removeFirst())
        }
        resets.append(streamID)
    }

    /// A frame for a stream that is over breaks the rules, unless this end has reset the stream.
    func judgeClosed(_ id: Int32) -> Verdict {
        if id <= forgottenReset || resets.contains(id) { return .handle }
        if skippedIDs.contains(Int(id)) {
            return .refuse(.protocolError, "stream \(id) was opened after a later one")
        }
        return .refuse(.streamClosed, "a frame came for stream \(id), which is closed")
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

    private static let longHeaders = Verdict.refuse(
        .frameSizeError, "a frame of header fields is larger than all of them may be")
    private static let flood = Verdict.refuse(
        .enhanceYourCalm, "too many frames that carry nothing")
}
