import Essentials

/// One follower's progress in the current leader epoch, as tracked by the leader.
struct FollowerProgress: Equatable, Sendable {
    /// Set by the first fetch in this leader epoch; nothing of an earlier epoch is trusted.
    private(set) var brokerEpoch: BrokerEpoch?
    /// The follower's last fetch offset.
    private(set) var position: Offset?
    private(set) var logStartOffset: Offset?
    /// Like Raft's `matchIndex`, but exclusive: everything below counts towards the high
    /// watermark and for joining the ISR.
    private(set) var matchOffset: Offset?
    /// The last time at which the leader's log end was at or below the follower's current
    /// `matchOffset`.
    private(set) var caughtUpAt: MonotonicTime?
    /// A past log end; once the follower reaches it, the follower counts as caught up as of that time.
    private var catchUpTarget: (time: MonotonicTime, end: Offset)?

    /// An ISR member starts the epoch as caught up, so that it has the full lag time for its first fetch.
    init(isInSync: Bool, logEnd: Offset, now: MonotonicTime) {
        if isInSync { startLagTime(logEnd: logEnd, now: now) }
    }

    /// Starts the lag timer, unless it is already running.
    mutating func startLagTime(logEnd: Offset, now: MonotonicTime) {
        guard caughtUpAt == nil else { return }
        caughtUpAt = now
        catchUpTarget = (now, logEnd)
    }

    /// Records that the follower was connected at `time`, and its last fetch was still current.
    ///
    /// For a caught-up follower this is equivalent to another fetch; for a lagging one it changes nothing.
    mutating func recordContact(at time: MonotonicTime, logEnd: Offset) {
        guard let matchOffset, matchOffset >= logEnd, let caughtUpAt, time > caughtUpAt else {
            return
        }
        self.caughtUpAt = time
        catchUpTarget = (time, logEnd)
    }

    mutating func record(
        brokerEpoch: BrokerEpoch, position: Offset, logStart: Offset?, matchOffset: Offset,
        logEnd: Offset, now: MonotonicTime
    ) {
        self.brokerEpoch = brokerEpoch
        self.position = position
        logStartOffset = logStart
        self.matchOffset = matchOffset
        if matchOffset >= logEnd {
            caughtUpAt = now
            catchUpTarget = (now, logEnd)
        } else if let catchUpTarget, matchOffset < catchUpTarget.end {
            // Keep the target until the follower reaches it. Moving it with each fetch would let a busy leader outrun a
            // follower that is only slightly behind.
        } else {
            if let catchUpTarget { caughtUpAt = catchUpTarget.time }
            catchUpTarget = (now, logEnd)
        }
    }

    func isLagging(logEnd: Offset, maxLag: Duration, now: MonotonicTime) -> Bool {
        if let matchOffset, matchOffset >= logEnd { return false }
        guard let caughtUpAt else { return true }
        return now - caughtUpAt > maxLag
    }

    static func == (left: FollowerProgress, right: FollowerProgress) -> Bool {
        left.brokerEpoch == right.brokerEpoch && left.position == right.position
            && left.logStartOffset == right.logStartOffset
            && left.matchOffset == right.matchOffset && left.caughtUpAt == right.caughtUpAt
            && left.catchUpTarget?.time == right.catchUpTarget?.time
            && left.catchUpTarget?.end == right.catchUpTarget?.end
    }
}
