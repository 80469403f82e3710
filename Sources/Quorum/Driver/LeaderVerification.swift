import Essentials

/// Tracks which leader an observer has verified, and how long it has been rejecting leaders.
///
/// An observer follows only a leader that has all records known to be committed. A leader without them is stale, or the
/// controllers have lost the metadata. A stale leader soon resigns, so the observer searches for another for a while
/// before it fails. It changes no local state in either case.
struct LeaderVerification {
    /// How long to reject leaders before failing, in fetch timeouts; far longer than a stale leader lasts.
    private static let maxRejectionFetchTimeouts = 5

    /// The verified leader and its epoch.
    private var verified: (leader: NodeID, epoch: LeaderEpoch)?
    /// When the first leader since the last successful verification was rejected.
    private var rejectingSince: MonotonicTime?
    /// When the observer lost its leader.
    private var leaderlessSince: MonotonicTime?

    /// What to do after rejecting a leader.
    enum Decision: Hashable {
        /// `isFirst` is true for the first rejection only.
        case searchAgain(isFirst: Bool)
        case fail
    }

    func hasVerified(_ leader: NodeID, in epoch: LeaderEpoch) -> Bool {
        verified.map { $0 == (leader, epoch) } ?? false
    }

    mutating func markVerified(_ leader: NodeID, in epoch: LeaderEpoch) {
        verified = (leader, epoch)
        rejectingSince = nil
    }

    mutating func rejectLeader(now: MonotonicTime, fetchTimeout: Duration) -> Decision {
        let isFirst = rejectingSince == nil
        let since = rejectingSince ?? now
        rejectingSince = since
        return now - since < fetchTimeout * Self.maxRejectionFetchTimeouts
            ? .searchAgain(isFirst: isFirst) : .fail
    }

    /// Starts the leaderless timer when the node rejoins the quorum.
    mutating func beginSearch(now: MonotonicTime) {
        leaderlessSince = leaderlessSince ?? now
    }

    mutating func leaderChanged(isKnown: Bool, now: MonotonicTime) {
        guard !isKnown else {
            leaderlessSince = nil
            return
        }
        leaderlessSince = leaderlessSince ?? now
        verified = nil
    }

    /// Whether to discard the current epoch after a controller reported that it leads an older one.
    ///
    /// If no leader was found for this long, the newer epoch's election failed.
    func mayForgetEpoch(now: MonotonicTime, fetchTimeout: Duration) -> Bool {
        leaderlessSince.map { now - $0 > fetchTimeout * 3 / 2 } ?? false
    }
}
