/// A partition's leader, its epoch and its address.
///
/// Errors carry it, so that a client can retry at the leader without refreshing its metadata (KIP-951).
package struct CurrentLeader: Hashable, Sendable {
    package var id: NodeID
    package var epoch: LeaderEpoch
    package var host: String
    package var port: Int
    /// The topic's id, if given; a recreated topic has its own leader epochs.
    package var topic: TopicID?

    package init(
        id: NodeID, epoch: LeaderEpoch, host: String, port: Int, topic: TopicID? = nil
    ) {
        self.id = id
        self.epoch = epoch
        self.host = host
        self.port = port
        self.topic = topic
    }
}
