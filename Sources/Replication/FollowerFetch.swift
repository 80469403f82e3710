package import Essentials

/// The state that a follower reports with each fetch.
package struct FollowerFetch: Equatable, Sendable {
    package var follower: NodeID
    package var brokerEpoch: BrokerEpoch
    package var leaderEpoch: LeaderEpoch
    /// The fetch offset, which is the follower's log end offset.
    package var position: Offset
    /// The newest epoch in the follower's log; `none` for an empty log.
    package var lastFetchedEpoch: LeaderEpoch
    /// Everything below is on stable storage at the follower; never past `position`.
    package var durableEnd: Offset
    /// `nil` if the follower did not report it.
    package var logStartOffset: Offset?
    package var highWatermark: Offset

    package init(
        follower: NodeID, brokerEpoch: BrokerEpoch, leaderEpoch: LeaderEpoch, position: Offset,
        lastFetchedEpoch: LeaderEpoch, durableEnd: Offset, logStartOffset: Offset? = nil,
        highWatermark: Offset
    ) {
        self.follower = follower
        self.brokerEpoch = brokerEpoch
        self.leaderEpoch = leaderEpoch
        self.position = position
        self.lastFetchedEpoch = lastFetchedEpoch
        self.durableEnd = durableEnd
        self.logStartOffset = logStartOffset
        self.highWatermark = highWatermark
    }
}

/// The end offset of an epoch in a log, or of the newest epoch before it (KIP-101, KIP-279).
///
/// `epoch` is `none` if the log has no epoch that old.
package struct EpochEnd: Equatable, Sendable {
    package var epoch: LeaderEpoch
    package var endOffset: Offset

    package init(epoch: LeaderEpoch, endOffset: Offset) {
        self.epoch = epoch
        self.endOffset = endOffset
    }
}

/// The leader's decision on a follower's fetch.
package enum FollowerFetchDecision: Equatable, Sendable {
    /// The logs match below the fetch offset: send the following records, if any.
    case serve
    /// The logs diverge below the fetch offset; the follower must truncate.
    case diverging(EpochEnd)
    case refused(Refusal)

    package enum Refusal: Equatable, Sendable {
        /// The follower is in an older leader epoch than this leader.
        case fencedLeaderEpoch
        /// The follower is in a newer leader epoch: this leader has been replaced, or is about to learn
        /// of its own newer epoch.
        case unknownLeaderEpoch
        /// The sender is not in this leader's replica list.
        case notAReplica
        /// A newer incarnation of the sender is known.
        case staleBrokerEpoch
        /// The sender's registration is not in this leader's metadata yet; the sender should retry.
        case unknownBrokerEpoch
        /// The fetch offset is outside the leader's log, and no common epoch exists.
        case offsetOutOfRange
    }
}
