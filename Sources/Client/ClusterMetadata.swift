import DataProtos
import Essentials

/// The client's metadata cache: the brokers, and the partition leaders of the topics in use.
struct ClusterMetadata: Sendable {
    struct Partition: Sendable, Hashable {
        /// `nil` while the partition has no leader.
        var leader: NodeID?
        var leaderEpoch: LeaderEpoch
        /// The in-sync replicas, whose high watermarks may trail the leader's.
        var isr: [NodeID] = []
    }

    struct Topic: Sendable, Hashable {
        var id: TopicID
        /// Indexed by partition number.
        var partitions: [Partition]
    }

    private(set) var brokers: [NodeID: BrokerAddress] = [:]
    private(set) var racks: [NodeID: String] = [:]
    private(set) var topics: [String: Topic] = [:]
    /// The error name of each topic that failed in the last response.
    private(set) var topicErrors: [String: String] = [:]
    /// The authorization error of each topic that was denied in the last response.
    private(set) var authorizationErrors: [String: MillraceError] = [:]

    /// Merges a metadata response into the cache.
    ///
    /// Brokers learn of elections at different times, so a response may be older than the cache. A partition's leader
    /// epoch never decreases while the topic keeps its id. A response from a broker that has lost contact with the
    /// controllers only adds missing entries and replaces leaders of older epochs.
    mutating func merge(_ response: WireMetadataResponse) {
        let isConfirmed = response.stalenessMs == 0
        var live: [NodeID: BrokerAddress] = [:]
        for broker in response.brokers where broker.hasID && (1...65535).contains(broker.port) {
            live[NodeID(broker.id)] = BrokerAddress(host: broker.host, port: Int(broker.port))
            racks[NodeID(broker.id)] = broker.rack.isEmpty ? nil : broker.rack
        }
        // An empty broker list comes from a broker that has not caught up with the metadata log yet.
        if isConfirmed {
            if !live.isEmpty { brokers = live }
        } else {
            brokers.merge(live) { known, _ in known }
        }
        for topic in response.topics {
            let known = topics[topic.name]
            guard isConfirmed || known == nil || known?.id == TopicID(topic.topicID) else {
                continue
            }
            merge(topic)
        }
    }

    private mutating func merge(_ response: WireTopicMetadata) {
        authorizationErrors[response.name] =
            response.error == ErrorCode.topicAuthorizationFailed.name
            ? MillraceError(.topicAuthorizationFailed, response.errorMessage) : nil
        guard response.error.isEmpty, let id = TopicID(response.topicID),
            !response.partitions.isEmpty
        else {
            let error = response.error
            topicErrors[response.name] = error.isEmpty ? ErrorCode.leaderNotAvailable.name : error
            return
        }
        let known = topics[response.name].flatMap { $0.id == id ? $0.partitions : nil } ?? []
        let count = max(known.count, response.partitions.count)
        var partitions = (0..<count).map { index in
            index < known.count ? known[index] : Partition(leader: nil, leaderEpoch: .none)
        }
        for described in response.partitions {
            guard partitions.indices.contains(Int(described.partition)) else { continue }
            let epoch = described.hasLeaderEpoch ? LeaderEpoch(described.leaderEpoch) : .none
            guard epoch >= partitions[Int(described.partition)].leaderEpoch else { continue }
            partitions[Int(described.partition)] = Partition(
                leader: described.hasLeader ? NodeID(described.leader) : nil, leaderEpoch: epoch,
                isr: described.isr.map { NodeID($0) })
        }
        topics[response.name] = Topic(id: id, partitions: partitions)
        topicErrors[response.name] = nil
    }

    func partition(_ partition: Int32, of topic: String) -> Partition? {
        guard let partitions = topics[topic]?.partitions,
            partitions.indices.contains(Int(partition))
        else { return nil }
        return partitions[Int(partition)]
    }

    /// Returns the partition's leader, or `nil` if the leader or its address is unknown.
    func leader(of partition: Int32, in topic: String) -> (
        broker: NodeID, address: BrokerAddress, epoch: LeaderEpoch
    )? {
        guard let state = self.partition(partition, of: topic), let leader = state.leader,
            let address = brokers[leader]
        else { return nil }
        return (leader, address, state.leaderEpoch)
    }

    /// Returns whether the broker at `address` leads any cached partition.
    func isLeaderOfAnyPartition(_ address: BrokerAddress) -> Bool {
        guard let broker = brokers.first(where: { $0.value == address })?.key else { return false }
        return topics.values.contains { $0.partitions.contains { $0.leader == broker } }
    }

    /// Applies the leader hint of an error response, and returns whether it was accepted.
    ///
    /// Only a newer epoch is accepted, so that two brokers cannot redirect the client to each other forever. The topic
    /// id must match, because a stale broker may name the leader of a deleted topic of the same name, with a higher
    /// epoch.
    mutating func updateLeader(_ leader: CurrentLeader, of partition: Int32, in topic: String)
        -> Bool
    {
        guard let known = self.partition(partition, of: topic), leader.epoch > known.leaderEpoch,
            leader.topic == nil || leader.topic == topics[topic]?.id
        else { return false }
        // The ISR is usually unchanged, except for the old leader.
        topics[topic]?.partitions[Int(partition)] = Partition(
            leader: leader.id, leaderEpoch: leader.epoch, isr: known.isr)
        brokers[leader.id] = BrokerAddress(host: leader.host, port: leader.port)
        return true
    }
}
