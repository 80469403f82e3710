package import Configuration
package import Essentials
import Groups
import HashTreeCollections
import Metadata
package import NodeCore
import Synchronization

/// What all coordinators of a broker know of the cluster.
package final class CoordinatorEnvironment: Sendable {
    private struct State {
        var topics = ClusterTopics(image: MetadataImage())
        var settings: GroupSettings
    }

    /// How long the other replicas may take to confirm that this broker leads, when that is in doubt.
    let proofTimeout: Duration
    let nodeID: NodeID
    let node: NodeConfiguration
    private let standing: @Sendable () -> BrokerStanding
    // A lock, because the control loop writes what the partitions' loops read; held for that only.
    private let state: Mutex<State>

    /// - Parameter standing: what this broker knows of its own place, at any time.
    package init(
        nodeID: NodeID, node: NodeConfiguration, proofTimeout: Duration = .seconds(1),
        standing: @escaping @Sendable () -> BrokerStanding
    ) {
        self.proofTimeout = proofTimeout
        self.nodeID = nodeID
        self.node = node
        self.standing = standing
        state = Mutex(State(settings: GroupSettings(MetadataImage(), node, nodeID)))
    }

    var topics: ClusterTopics { state.withLock { $0.topics } }
    var settings: GroupSettings { state.withLock { $0.settings } }

    /// Whether another broker may lead in this one's place, or do so soon, without its knowledge: as after a pause of
    /// the process, or cut off from the controllers.
    var isInDoubt: Bool {
        let standing = standing()
        return standing.isFenced || standing.isInDoubt
    }

    /// Takes the newest metadata.
    ///
    /// - Returns: the topics that were made, changed or deleted, and whether the settings are others.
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
        #if DEBUG
            brokenRule = PlantedBug.rule()
        #endif
    }
}
