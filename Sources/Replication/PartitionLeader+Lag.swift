package import Essentials

/// Follower lag, for monitoring.
extension PartitionLeader {
    package struct FollowerLag: Equatable, Sendable {
        package var follower: NodeID
        /// The distance from the follower's match offset to the leader's log end offset.
        package var records: Int64
        /// The time since it was last caught up; zero if it never was in this leader epoch.
        package var time: Duration
    }

    /// Returns the lag of each follower that is behind.
    package func lags(now: MonotonicTime) -> [FollowerLag] {
        followers.compactMap { id, progress in
            let end = progress.matchOffset ?? logStartOffset
            guard end < logEndOffset else { return nil }
            return FollowerLag(
                follower: id, records: logEndOffset - end,
                time: progress.caughtUpAt.map { max(.zero, now - $0) } ?? .zero)
        }
    }
}
