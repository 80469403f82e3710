package import Essentials
package import NIOCore
import Replication

/// A follower's update to the leader for one partition.
struct FollowerUpdate: Sendable {
    var id: TopicPartition
    var position: PartitionFollower.Position
    /// A new id fetches the records after `position`; the previous id only reports the position.
    var fetchID: UInt64 = 0
    /// Whether the follower has stopped fetching this partition from this leader.
    var isLeaving = false
    /// The bytes that the leader may send beyond the reported position; 0 for a single response (`FollowerCursor`).
    var credit = 0
}

extension FollowerUpdate {
    init(leaving id: TopicPartition) {
        self.init(
            id: id,
            position: PartitionFollower.Position(
                leaderEpoch: 0, offset: 0, lastFetchedEpoch: 0, durableEnd: 0, logStartOffset: 0,
                highWatermark: 0),
            isLeaving: true)
    }
}

/// One message from a follower: all partitions at first, and then those that have changed.
package struct ReplicaFetchRequest: Sendable {
    var clusterID: String
    var follower: NodeID
    var brokerEpoch: BrokerEpoch
    /// The limit of record bytes that wait to be sent to the follower, unless one batch is larger.
    var maxBytes: Int
    var updates: [FollowerUpdate]
    /// The record bytes per second that clients read from the follower.
    var servedBytes: Int64 = 0
    /// Distinguishes a follower's parallel streams; 0 for a stream with all of its partitions.
    var streamID = 0
}

/// One message from a leader.
package struct ReplicaFetchResponse: Sendable {
    var partitions: [FollowerResponse]
    /// False from a 0.9.0 leader, which serves one stream per follower.
    var acceptsParallelStreams: Bool
}

/// A follower's connection to one leader broker; used on one event loop.
package protocol LeaderConnection: AnyObject, Sendable {
    func send(_ request: ReplicaFetchRequest)

    /// Releases flow control window, so that the leader may send `bytes` more.
    func consumed(_ bytes: Int)

    func close()

    /// Closes a connection that has no partitions left, without disturbing the fetchers that share its stream.
    func leave()
}

extension LeaderConnection {
    package func leave() { close() }
}

/// An event on a `LeaderConnection`.
package enum LeaderEvent: Sendable {
    /// `size` must be passed to `LeaderConnection.consumed`.
    case responses(ReplicaFetchResponse, size: Int)
    /// The last event; the next connection starts without state.
    case lost(Failure)
}

/// Connects to a leader broker; `onEvent` is called on `eventLoop`.
package typealias ConnectToLeader =
    @Sendable (
        _ host: String, _ port: Int, _ eventLoop: any EventLoop,
        _ onEvent: @escaping @Sendable (LeaderEvent) -> Void
    ) -> any LeaderConnection
