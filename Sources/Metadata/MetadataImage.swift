package import Access
package import Essentials
package import HashTreeCollections

/// The cluster's metadata after a prefix of the metadata log.
///
/// It is a value built on persistent hash tries, so copies are cheap and share what has not changed.
package struct MetadataImage: Equatable, Sendable {
    /// The end offset, exclusive, of the applied records.
    package private(set) var nextOffset: Offset = 0
    /// Leader epoch of the last batch applied.
    package private(set) var lastEpoch: LeaderEpoch = .none
    package var brokers: TreeDictionary<NodeID, BrokerRegistration> = [:]
    package var topics: TreeDictionary<TopicID, TopicImage> = [:]
    package var topicIDs: TreeDictionary<String, TopicID> = [:]
    package var configs: TreeDictionary<ConfigResource, TreeDictionary<String, String>> = [:]
    /// Finalized feature levels by name.
    package var features: TreeDictionary<String, Int32> = [:]
    /// The first producer id that has not been allocated.
    package internal(set) var nextProducerID: Int64 = 0
    /// The ids of the most recently deleted topics.
    package internal(set) var deletedTopics = DeletedTopics()
    package internal(set) var access = AccessImage()

    // Indexes derived from the fields above, so that a change need not scan the whole image.

    /// What each broker hosts; a broker without replicas has no entry.
    package private(set) var partitionsByBroker: TreeDictionary<NodeID, HostedPartitions> = [:]
    /// Partitions whose preferred replica is in sync but does not lead.
    package private(set) var imbalancedPartitions: TreeSet<TopicPartition> = []

    /// Partitions without a leader, or with eligible leader replicas.
    package private(set) var leaderlessOrWithELR: TreeSet<TopicPartition> = []
    /// Partitions with a reassignment in progress.
    package private(set) var reassigningPartitions: TreeSet<TopicPartition> = []

    /// How many replicas the topics of each principal have.
    package private(set) var ownedReplicas: TreeDictionary<Principal, Int> = [:]

    package init() {}

    /// The finalized level of `millrace.metadata.version`; 0 before one is set.
    package var featureLevel: Int32 { features[MetadataFeatures.metadataVersion] ?? 0 }

    package func topic(named name: String) -> TopicImage? {
        topicIDs[name].flatMap { topics[$0] }
    }

    package func partition(_ id: TopicPartition) -> PartitionState? {
        guard let topic = topics[id.topic], id.partition >= 0,
            Int(id.partition) < topic.partitions.count
        else { return nil }
        return topic.partitions[Int(id.partition)]
    }

    /// The partitions of which `broker` holds a replica, in no order.
    package func partitions(on broker: NodeID) -> TreeSet<TopicPartition> {
        partitionsByBroker[broker]?.partitions ?? []
    }

    /// How many partitions `broker` leads.
    package func leaderCount(of broker: NodeID) -> Int {
        partitionsByBroker[broker]?.leaderCount ?? 0
    }

    /// How many replicas `broker` holds.
    package func replicaCount(of broker: NodeID) -> Int {
        partitionsByBroker[broker]?.partitions.count ?? 0
    }

    /// How many replicas on `broker` are offline.
    package func offlineCount(of broker: NodeID) -> Int {
        partitionsByBroker[broker]?.offlineCount ?? 0
    }

    /// Brokers that may lead and join ISRs, by id.
    package var activeBrokers: [BrokerRegistration] {
        brokers.values.filter(\.isActive).sorted { $0.id < $1.id }
    }

    package func isActive(_ broker: NodeID) -> Bool { brokers[broker]?.isActive ?? false }

    /// Advances to the end of a batch, which may contain only control records.
    package mutating func advance(to offset: Offset, epoch: LeaderEpoch) {
        invariant(offset >= nextOffset, "image moves backward from \(nextOffset) to \(offset)")
        nextOffset = offset
        lastEpoch = epoch
    }

    /// Advances past the record at `offset`, which must not have been applied yet.
    mutating func advance(past offset: Offset) throws(MetadataError) {
        guard offset >= nextOffset else { throw .outOfOrder(offset, expected: nextOffset) }
        nextOffset = offset + 1
    }

    mutating func countReplicas(_ change: Int, of owner: Principal) {
        let count = (ownedReplicas[owner] ?? 0) + change
        ownedReplicas[owner] = count == 0 ? nil : count
    }

    /// Updates the derived indexes for a partition that was created, changed or removed.
    mutating func updateIndexes(
        _ id: TopicPartition, from old: PartitionState?, to new: PartitionState?
    ) {
        if old?.replicas != new?.replicas {
            for broker in old?.replicas ?? [] {
                partitionsByBroker[broker]?.partitions.remove(id)
            }
            for broker in new?.replicas ?? [] {
                partitionsByBroker[broker, default: HostedPartitions()].partitions.insert(id)
            }
            if let leader = old?.preferredLeader { partitionsByBroker[leader]?.preferredCount -= 1 }
            if let leader = new?.preferredLeader { partitionsByBroker[leader]?.preferredCount += 1 }
        }
        if old?.leader != new?.leader {
            if let leader = old?.leader { partitionsByBroker[leader]?.leaderCount -= 1 }
            if let leader = new?.leader { partitionsByBroker[leader]?.leaderCount += 1 }
        }
        if old?.offlineReplicas != new?.offlineReplicas {
            for broker in old?.offlineReplicas ?? [] {
                partitionsByBroker[broker]?.offlineCount -= 1
            }
            for broker in new?.offlineReplicas ?? [] {
                partitionsByBroker[broker]?.offlineCount += 1
            }
        }
        for broker in old?.replicas ?? []
        where partitionsByBroker[broker]?.partitions.isEmpty == true {
            partitionsByBroker[broker] = nil
        }
        if new?.isImbalanced != old?.isImbalanced {
            if new?.isImbalanced == true {
                imbalancedPartitions.insert(id)
            } else {
                imbalancedPartitions.remove(id)
            }
        }
        if new?.isBeingReassigned != old?.isBeingReassigned {
            if new?.isBeingReassigned == true {
                reassigningPartitions.insert(id)
            } else {
                reassigningPartitions.remove(id)
            }
        }
        if new?.isLeaderlessOrHasELR != old?.isLeaderlessOrHasELR {
            if new?.isLeaderlessOrHasELR == true {
                leaderlessOrWithELR.insert(id)
            } else {
                leaderlessOrWithELR.remove(id)
            }
        }
    }
}

/// The partitions that one broker hosts.
package struct HostedPartitions: Equatable, Sendable {
    var partitions: TreeSet<TopicPartition> = []
    var leaderCount = 0
    /// How many of them have the broker as their preferred leader.
    package var preferredCount = 0
    var offlineCount = 0
}
