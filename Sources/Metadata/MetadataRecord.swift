package import Access
package import Essentials

/// One record of the metadata log: the only way the cluster's state changes.
package enum MetadataRecord: Equatable, Sendable {
    case featureLevel(name: String, level: Int32)
    case registerBroker(BrokerRegistration)
    case unregisterBroker(NodeID, epoch: BrokerEpoch)
    case brokerChange(BrokerChange)
    /// `request` is the id of the creating request, if it had one and the metadata level stores it. `owner` is the
    /// principal that the partitions count against.
    case topic(id: TopicID, name: String, request: UniqueID? = nil, owner: Principal = .anonymous)
    /// Also removes the topic's partitions and configs.
    case removeTopic(TopicID)
    case partition(TopicPartition, PartitionState)
    case partitionChange(PartitionChange)
    case config(ConfigChange)
    case noOp
    /// Allocates the block of producer ids that ends at `next`.
    case producerIDs(broker: NodeID, epoch: BrokerEpoch, next: Int64)
    /// Deleted topics in order of deletion, numbered from `first`; in snapshots only.
    case deletedTopics(first: Int64, ids: [TopicID])
    case access(AccessChange)
}

/// A change to a registered broker; `nil` leaves a field as it is.
package struct BrokerChange: Equatable, Sendable {
    package var id: NodeID
    package var epoch: BrokerEpoch
    package var fenced: Bool?
    package var inControlledShutdown: Bool?

    package init(
        id: NodeID, epoch: BrokerEpoch, fenced: Bool? = nil, inControlledShutdown: Bool? = nil
    ) {
        self.id = id
        self.epoch = epoch
        self.fenced = fenced
        self.inControlledShutdown = inControlledShutdown
    }
}

/// A change to one partition; `nil` leaves a field as it is.
///
/// The partition epoch rises by one.
package struct PartitionChange: Equatable, Sendable {
    /// Setting a leader starts a new leader epoch, even if the leader is unchanged.
    package enum NewLeader: Equatable, Sendable {
        case none
        case broker(NodeID)
    }

    package var id: TopicPartition
    package var replicas: [NodeID]?
    package var isr: [NodeID]?
    package var eligibleLeaderReplicas: [NodeID]?
    /// Added to `PartitionState.unprovenReplicas`, where it stays until it leaves the ELR.
    package var unprovenReplica: NodeID?
    package var leader: NewLeader?
    package var offlineReplicas: [NodeID]?
    /// The epoch that starts when `leader` is set; `nil` for the next one.
    package var leaderEpoch: LeaderEpoch?
    /// Empty to end a reassignment.
    package var targetReplicas: [NodeID]?
    package var addingReplicas: [NodeID]?
    /// With `targetReplicas`: whether the load balancer started the reassignment.
    package var isBalancing = false
    package var isPinned: Bool?
    /// Why `leader` is set.
    package var electionReason: ElectionReason?

    package init(
        id: TopicPartition, replicas: [NodeID]? = nil, isr: [NodeID]? = nil,
        eligibleLeaderReplicas: [NodeID]? = nil, leader: NewLeader? = nil,
        offlineReplicas: [NodeID]? = nil, leaderEpoch: LeaderEpoch? = nil,
        targetReplicas: [NodeID]? = nil, addingReplicas: [NodeID]? = nil,
        electionReason: ElectionReason? = nil
    ) {
        self.id = id
        self.replicas = replicas
        self.isr = isr
        self.eligibleLeaderReplicas = eligibleLeaderReplicas
        self.leader = leader
        self.offlineReplicas = offlineReplicas
        self.leaderEpoch = leaderEpoch
        self.targetReplicas = targetReplicas
        self.addingReplicas = addingReplicas
        self.electionReason = electionReason
    }
}

/// What a config belongs to.
package enum ConfigResource: Hashable, Sendable {
    case topic(String)
    case broker(NodeID)
    /// The defaults for all brokers and topics.
    case clusterDefault
    /// A group, which need not exist.
    case group(String)
}

/// Sets one config, or removes it where `value` is `nil`.
package struct ConfigChange: Equatable, Sendable {
    package var resource: ConfigResource
    package var name: String
    package var value: String?

    package init(resource: ConfigResource, name: String, value: String?) {
        self.resource = resource
        self.name = name
        self.value = value
    }
}
