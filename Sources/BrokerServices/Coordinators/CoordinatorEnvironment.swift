package import Configuration
package import Essentials
import Groups
import HashTreeCollections
import Metadata
package import NodeCore
import Synchronization

/// The cluster state that all coordinators of a broker share.
package final class CoordinatorEnvironment: Sendable {
    private struct State {
        var topics = ClusterTopics(image: MetadataImage())
        var settings: GroupSettings
    }

    /// How long the other replicas may take to confirm an uncertain leadership.
    let confirmationTimeout: Duration
    let nodeID: NodeID
    let node: NodeConfiguration
    private let brokerStatus: @Sendable () -> BrokerSessionStatus
    // Written by the control loop, and read by the partitions' event loops.
    private let state: Mutex<State>

    package init(
        nodeID: NodeID, node: NodeConfiguration, confirmationTimeout: Duration = .seconds(1),
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus
    ) {
        self.confirmationTimeout = confirmationTimeout
        self.nodeID = nodeID
        self.node = node
        self.brokerStatus = brokerStatus
        state = Mutex(State(settings: GroupSettings(MetadataImage(), node, nodeID)))
    }

    var topics: ClusterTopics { state.withLock { $0.topics } }
    var settings: GroupSettings { state.withLock { $0.settings } }

    /// Whether this broker may have been replaced as leader, or soon will be, as after a pause or a network partition.
    var isLeadershipUncertain: Bool {
        let brokerStatus = brokerStatus()
        return brokerStatus.isFenced || brokerStatus.mayBeStale
    }

    /// Applies new metadata, and returns the created, resized or deleted topics and whether the settings changed.
    func update(
        _ image: MetadataImage, _ delta: MetadataDelta
    ) -> (topics: Set<TopicID>, settings: Bool) {
        let settings = GroupSettings(image, node, nodeID)
        let (old, hasNewSettings) = state.withLock { state in
            defer {
                state.topics = ClusterTopics(image: image)
                state.settings = settings
            }
            return (state.topics.image, state.settings != settings)
        }
        var changed = delta.createdTopics.union(delta.removedTopics.keys)
        for id in Set(delta.changedPartitions.map(\.topic))
        where old.topics[id]?.partitions.count != image.topics[id]?.partitions.count {
            changed.insert(id)
        }
        return (changed, hasNewSettings)
    }
}

extension GroupSettings {
    fileprivate init(_ image: MetadataImage, _ node: NodeConfiguration, _ id: NodeID) {
        self.init()
        let settings = image.settings(of: .broker(id), node: node)
        sessionTimeout = settings.groupSessionTimeout
        heartbeatInterval = settings.groupHeartbeatInterval
        let shortest = settings.groupMinSessionTimeout
        sessionTimeouts = shortest...max(shortest, settings.groupMaxSessionTimeout)
        initialRebalanceDelay = settings.groupInitialRebalanceDelay
        maxGroupSize = settings.groupMaxSize
        offsetsRetention = .seconds(settings.offsetsRetentionMinutes * 60)
        retentionCheckInterval = settings.offsetsRetentionCheckInterval
        maxMetadataBytes = settings.offsetMetadataMaxBytes
        storesKafkaRecords =
            image.features[MetadataFeatures.metadataVersion] ?? 0
            >= MetadataFeatures.kafkaGroupRecords
        #if DEBUG
            brokenRule = PlantedBug.rule()
        #endif
    }
}
