package import Essentials

/// A replica's role in its current epoch.
///
/// - `resigned`: led this epoch, perhaps before a restart, and must not lead it again. Becomes prospective on timeout.
/// - `unattached`: knows no leader; may have voted. A voter becomes prospective on timeout; an observer queries the
///   voters for the leader.
/// - `prospective`: requests pre-votes. With a majority it becomes a candidate in the next epoch; otherwise it returns
///   to its last leader, or retries.
/// - `candidate`: has voted for itself and requests votes. With a majority it becomes leader, otherwise prospective.
/// - `follower`: fetches from the leader. On fetch timeout a voter becomes prospective, an observer unattached.
/// - `leader`: won the epoch. Resigns on request, or when a majority stops fetching.
///
/// In any role, a message from a higher epoch leads to follower if it names the leader, otherwise to unattached. A
/// non-voter is resigned only briefly, and is prospective, candidate or leader only until its removal is committed.
package enum Role: Hashable, Sendable {
    case resigned(Resigned)
    case unattached(Unattached)
    case prospective(Campaign)
    case candidate(Campaign)
    case follower(Follower)
    case leader(Leader)

    package var name: String {
        switch self {
        case .resigned: "resigned"
        case .unattached: "unattached"
        case .prospective: "prospective"
        case .candidate: "candidate"
        case .follower: "follower"
        case .leader: "leader"
        }
    }
}

/// The state of a request that is retried until it succeeds.
package struct OutboundRequest: Hashable, Sendable {
    /// The request in flight, if any.
    package var outstanding: RequestID?
    /// When to send or resend the request.
    package var due: MonotonicTime

    static func due(_ time: MonotonicTime) -> OutboundRequest {
        OutboundRequest(outstanding: nil, due: time)
    }
    static let done = OutboundRequest(outstanding: nil, due: .distantFuture)
}

package struct Resigned: Hashable, Sendable {
    /// When to leave this role.
    package var deadline: MonotonicTime
    package var preferredSuccessors: [NodeID]
    /// The EndQuorumEpoch request to each voter.
    package var epochRequests: [NodeID: OutboundRequest]
}

package struct Unattached: Hashable, Sendable {
    /// When to start an election; unused on an observer.
    package var deadline: MonotonicTime
    /// An observer's leader discovery request.
    package var discovery: OutboundRequest
}

/// One round of vote or pre-vote requests.
package struct Campaign: Hashable, Sendable {
    package enum Ballot: Hashable, Sendable {
        case granted
        case refused
        /// The voter has not responded yet, or is unreachable.
        case missing(isUnreachable: Bool)
    }

    /// When the round times out.
    package var deadline: MonotonicTime
    /// The leader to return to after a lost pre-vote.
    package var leader: NodeID?
    /// Each other voter's response.
    package var ballots: [NodeID: Ballot]
    package var requests: [NodeID: OutboundRequest]
    /// The leader discovery request to a bootstrap server, in case all known voters are gone.
    package var discovery: OutboundRequest
    /// Whether the deadline was already shortened because the round cannot be won.
    package var isUnwinnable = false

    func count(_ ballot: Ballot) -> Int {
        ballots.values.count { $0 == ballot }
    }
}

package struct Follower: Hashable, Sendable {
    package enum LeaderHealth: Hashable, Sendable {
        case alive
        /// The connection broke; the next fetch shows whether the leader is alive.
        case connectionLost
        /// The leader has reported that it no longer leads.
        case resigned
    }

    package let leader: NodeID
    /// When the fetch timeout expires.
    package var deadline: MonotonicTime
    /// Whether a fetch from this leader has succeeded.
    package var hasFetched = false
    package var health = LeaderHealth.alive
    package var fetch: OutboundRequest

    /// Whether the leader responds to fetches.
    var hasLeaderContact: Bool { hasFetched && health == .alive }
}

package struct Leader: Hashable, Sendable {
    package let epoch: LeaderEpoch
    /// The offset of the epoch's first record.
    package let epochStart: Offset
    package let since: MonotonicTime
    /// Unknown until something of this epoch is committed.
    package var highWatermark: Offset?
    /// The other voters.
    package var voters: [NodeID: ReplicaProgress]
    package var observers: [ReplicaKey: ReplicaProgress] = [:]
    /// Fetches that wait for new data, at most one per replica.
    package var parkedFetches: [ReplicaKey: ParkedFetch] = [:]
    /// The BeginQuorumEpoch request to each voter.
    package var epochRequests: [NodeID: OutboundRequest]
    package var transfer: Transfer?
    /// Reads that wait for the next round.
    package var waitingReads: [RequestToken] = []
    package var readRound: ReadRound?

    /// Returns the progress of a voter, including one that was removed and is now an observer.
    func progress(of voter: Voter) -> ReplicaProgress? {
        voters[voter.id]
            ?? observers.first { voter.isSame(as: $0.key) }?.value
    }
}

/// A leadership transfer that waits for the successor to catch up.
package struct Transfer: Hashable, Sendable {
    package var successor: NodeID
    package var token: RequestToken
    package var deadline: MonotonicTime
}

/// A round of BeginQuorumEpoch requests, sent after these reads arrived, that confirms the leadership.
package struct ReadRound: Hashable, Sendable {
    package var tokens: [RequestToken]
    /// The voters that are still in this epoch.
    package var confirmed: Set<NodeID> = []
    package var requests: [NodeID: OutboundRequest]
    /// When the round fails; needed because the voters may reach this leader while it cannot reach them.
    package var deadline: MonotonicTime
}

/// A snapshot that is being fetched from the leader.
package struct SnapshotDownload: Hashable, Sendable {
    package let snapshot: SnapshotID
    /// The source of the snapshot; another leader's copy may differ byte for byte.
    package let leader: NodeID
    package let epoch: LeaderEpoch
    /// The number of bytes received.
    package var position: Int64 = 0
    /// In bytes; `nil` until the first chunk arrives.
    package var size: Int64?

    /// Whether all bytes were received and are being verified.
    package var isComplete: Bool { position == size }
}

/// A replica's progress in this epoch, as tracked by the leader.
package struct ReplicaProgress: Hashable, Sendable {
    /// The directory id in its fetches.
    package var directory: DirectoryID?
    /// The replica's log end offset, durable if it is a voter; `nil` until its first valid fetch.
    package var endOffset: Offset?
    package var lastFetch: MonotonicTime?
    /// When the replica last had the leader's whole log.
    package var lastCaughtUp: MonotonicTime?
    /// The leader's log end at `lastFetch`.
    package var leaderEndAtLastFetch: Offset = 0
    /// Whether its last fetch declared its records durable.
    package var isDurable = false
}

package struct ParkedFetch: Hashable, Sendable {
    package var token: RequestToken
    package var fetchOffset: Offset
    package var highWatermark: Offset?
    package var deadline: MonotonicTime
}
