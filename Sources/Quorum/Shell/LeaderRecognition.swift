import Essentials
import Raft

/// Tracks which leader an observer has verified, and how long it has been rejecting leaders.
///
/// An observer follows only a leader that has all records known to be committed. A leader without them is stale, or the
/// controllers have lost the metadata. A stale leader soon resigns, so the observer searches for another for a while
/// before it fails. It changes no local state in either case.
struct LeaderRecognition {
    /// How long to reject leaders before failing, in fetch timeouts; far longer than a stale leader lasts.
    private static let refusalTimeouts = 5

    /// The verified leader and its epoch.
    private var recognised: (leader: NodeID, epoch: LeaderEpoch)?
    /// When the first leader since the last successful verification was rejected.
    private var refusing: MonotonicTime?
    /// When the observer lost its leader.
    private var leaderless: MonotonicTime?

    /// What to do after rejecting a leader.
    enum Verdict: Hashable {
        /// `isFirst` is true for the first rejection only.
        case lookForAnother(isFirst: Bool)
        case giveUp
    }

    func hasRecognised(_ leader: NodeID, in epoch: LeaderEpoch) -> Bool {
        recognised.map { $0 == (leader, epoch) } ?? false
    }

    mutating func recognise(_ leader: NodeID, in epoch: LeaderEpoch) {
        recognised = (leader, epoch)
        refusing = nil
    }

    mutating func refuseLeader(now: MonotonicTime, fetchTimeout: Duration) -> Verdict {
        let isFirst = refusing == nil
        let since = refusing ?? now
        refusing = since
        return now - since < fetchTimeout * Self.refusalTimeouts
            ? .lookForAnother(isFirst: isFirst) : .giveUp
    }

    /// Starts the leaderless timer when the node rejoins the quorum.
    mutating func beginSearch(now: MonotonicTime) {
        leaderless = leaderless ?? now
    }

    mutating func leaderChanged(isKnown: Bool, now: MonotonicTime) {
        guard !isKnown else {
            leaderless = nil
            return
        }
        leaderless = leaderless ?? now
        recognised = nil
    }

    /// Whether to discard the current epoch after a controller reported that it leads an older one.
    ///
    /// If no leader was found for this long, the newer epoch's election failed.
    func mayForgetEpoch(now: MonotonicTime, fetchTimeout: Duration) -> Bool {
        leaderless.map { now - $0 > fetchTimeout * 3 / 2 } ?? false
    }
}
