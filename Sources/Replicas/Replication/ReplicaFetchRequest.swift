package import Essentials
package import NIOCore
import Replication

/// What a follower tells a leader broker about one partition.
struct FollowerWord: Sendable {
    var id: TopicPartition
    /// How far the follower is.
    var position: PartitionFollower.Position
    /// What it asks: a new number wants what comes after the position.
    ///
    /// The number that the partition had last asks nothing, and only tells the position.
    var question: UInt64 = 0
    /// The partition is not followed from there any more.
    var isLeaving = false
}

extension FollowerWord {
    init(leaving id: TopicPartition) {
        self.init(
            id: id,
            position: PartitionFollower.Position(
                leaderEpoch: 0, offset: 0, lastFetchedEpoch: 0, durableEnd: 0, logStartOffset: 0,
                highWatermark: 0),
            isLeaving: true)
    }
}

/// What a follower sends a leader broker at once: all that has changed since its last message, or everything.
package struct ReplicaFetchRequest: Sendable {
    var clusterID: String
    var follower: NodeID
    var brokerEpoch: BrokerEpoch
    /// The most bytes of records that wait to be sent to the follower, unless one batch is larger.
    var maxBytes: Int
    var words: [FollowerWord]
    /// How many record bytes clients read from the follower a second.
    var servedBytes: Int64 = 0
}

/// A follower's way to one leader broker, until it is lost or closed; used on one event loop.
package protocol LeaderConnection: AnyObject, Sendable {
    /// Tells everything the first time, and then what has changed.
    func tell(_ request: ReplicaFetchRequest)

    /// Answers of so many bytes are dealt with, and the leader may send as many more.
    func taken(_ bytes: Int)

    func close()
}

/// What comes back on a `LeaderConnection`.
package enum LeaderNews: Sendable {
    /// `size` is for `LeaderConnection.taken`.
    case answers([FollowerAnswer], size: Int)
    /// The last news: the next connection begins anew.
    case lost(Failure)
}

/// Opens the way to the broker at an address; what it answers comes on the event loop.
package typealias ConnectToLeader =
    @Sendable (
        _ host: String, _ port: Int, _ eventLoop: any EventLoop,
        _ hear: @escaping @Sendable (LeaderNews) -> Void
    ) -> any LeaderConnection
