internal import Essentials
internal import Protocol

/// What the client knows of the cluster: brokers, and the leaders of the topics it asked for.
struct ClusterMetadata: Sendable {
    struct Partition: Sendable, Hashable {
        /// `nil` while the partition has no leader.
        var leader: NodeID?
        var leaderEpoch: LeaderEpoch
        /// The replicas that have all that is committed, but perhaps not yet the newest of it.
        var isr: [NodeID] = []
    }

    struct Topic: Sendable, Hashable {
        var id: TopicID
        /// The index is the partition's number.
        var partitions: [Partition]
    }

    private(set) var brokers: [NodeID: BrokerAddress] = [:]
    private(set) var racks: [NodeID: String] = [:]
    private(set) var topics: [String: Topic] = [:]
    /// The error name the last answer gave for a topic, in place of its partitions.
    private(set) var topicErrors: [String: String] = [:]
    /// Why this client may not see a topic, by the last answer.
    private(set) var denials: [String: MillraceError] = [:]

    /// Takes over an answer to a request for `requested` (nothing: brokers only).
    ///
    /// Brokers learn of elections one after another, so an answer may be older than what we know: a
    /// partition's leader epoch never steps back while the topic keeps its id. An answer from a broker that
    /// has lost touch with the controllers may be old: it adds what is not known yet, and replaces nothing
    /// but leaders with an older epoch.
    mutating func merge(_ answer: WireMetadataResponse) {
        let isConfirmed = answer.unconfirmedMs == 0
        var live: [NodeID: BrokerAddress] = [:]
        for broker in answer.brokers where broker.hasID && (1...65535).contains(broker.port) {
            live[NodeID(broker.id)] = BrokerAddress(host: broker.host, port: Int(broker.port))
            racks[NodeID(broker.id)] = broker.rack.isEmpty ? nil : broker.rack
        }
        // An answer without any broker comes from one that has not caught up with the cluster yet.
        if isConfirmed {
            if !live.isEmpty { brokers = live }
        } else {
            brokers.merge(live) { known, _ in known }
        }
        for topic in answer.topics {
            let known = topics[topic.name]
            guard isConfirmed || known == nil || known?.id == TopicID(topic.topicID) else {
                continue
            }
            merge(topic)
        }
    }

    private mutating func merge(_ answer: WireTopicMetadata) {
        denials[answer.name] =
            answer.error == ErrorCode.topicAuthorizationFailed.name
            ? MillraceError(.topicAuthorizationFailed, answer.errorMessage) : nil
        guard answer.error.isEmpty, let id = TopicID(answer.topicID), !answer.partitions.isEmpty
        else {
            let error = answer.error
            topicErrors[answer.name] = error.isEmpty ? ErrorCode.leaderNotAvailable.name : error
            return
        }
        let known = topics[answer.name].flatMap { $0.id == id ? $0.partitions : nil } ?? []
        let count = max(known.count, answer.partitions.count)
        var partitions = (0..<count).map { index in
            index < known.count ? known[index] : Partition(leader: nil, leaderEpoch: .none)
        }
        for described in answer.partitions {
            guard partitions.indices.contains(Int(described.partition)) else { continue }
            let epoch = described.hasLeaderEpoch ? LeaderEpoch(described.leaderEpoch) : .none
            guard epoch >= partitions[Int(described.partition)].leaderEpoch else { continue }
            partitions[Int(described.partition)] = Partition(
                leader: described.hasLeader ? NodeID(described.leader) : nil, leaderEpoch: epoch,
                isr: described.isr.map { NodeID($0) })
        }
        topics[answer.name] = Topic(id: id, partitions: partitions)
        topicErrors[answer.name] = nil
    }

    func partition(_ partition: Int32, of topic: String) -> Partition? {
        guard let partitions = topics[topic]?.partitions,
            partitions.indices.contains(Int(partition))
        else { return nil }
        return partitions[Int(partition)]
    }

    /// The address of the partition's leader; `nil` while it, or its address, is not known.
    func leader(of partition: Int32, in topic: String) -> (
        broker: NodeID, address: BrokerAddress, epoch: LeaderEpoch
    )? {
        guard let state = self.partition(partition, of: topic), let leader = state.leader,
            let address = brokers[leader]
        else { return nil }
        return (leader, address, state.leaderEpoch)
    }

    /// Whether some partition of the topics in use is led by the broker at `address`, as far as is known.
    func leadsAnything(_ address: BrokerAddress) -> Bool {
        guard let broker = brokers.first(where: { $0.value == address })?.key else { return false }
        return topics.values.contains { $0.partitions.contains { $0.leader == broker } }
    }

    /// Takes over whom a refusal names as a partition's leader.
    ///
    /// Two brokers that name each other must not send anybody to and fro: only a newer epoch than the one known counts.
    /// A broker that has yet to hear that the topic was created again names a leader of the old one, whose epoch may
    /// be later than any that the new topic will soon have.
    /// - Returns: whether it does.
    mutating func learn(_ leader: CurrentLeader, of partition: Int32, in topic: String) -> Bool {
        guard let known = self.partition(partition, of: topic), leader.epoch > known.leaderEpoch,
            leader.topic == nil || leader.topic == topics[topic]?.id
        else { return false }
        // Who is in sync has mostly not changed, but for the old leader.
        topics[topic]?.partitions[Int(partition)] = Partition(
            leader: leader.id, leaderEpoch: leader.epoch, isr: known.isr)
        brokers[leader.id] = BrokerAddress(host: leader.host, port: leader.port)
        return true
    }
}
