import BrokerServices
import DataProtos
import Essentials
import Metadata
import RPC

/// Handles `millrace.v1.Broker/Metadata`.
enum MetadataHandler {
    static func register(_ metadata: MetadataService, in router: inout Router) {
        router.unary(MethodPath.metadata) {
            (request: WireMetadataRequest, context) -> WireMetadataResponse in
            let topics = request.brokersOnly ? [] : request.topics.isEmpty ? nil : request.topics
            return WireMetadataResponse(
                await metadata.describe(topics: topics, for: context.caller))
        }
    }
}

extension WireMetadataResponse {
    fileprivate init(_ cluster: ClusterDescription) {
        self.init()
        clusterID = cluster.clusterID
        stalenessMs = cluster.stalenessMilliseconds
        if let id = cluster.controller { controllerID = id.rawValue }
        brokers = cluster.brokers.map { WireBrokerNode($0) }
        let live = Set(cluster.brokers.map(\.id))
        topics = cluster.topics.map { name, topic in
            if let topic { return WireTopicMetadata(topic, live: live) }
            var unknown = WireTopicMetadata()
            unknown.name = name
            unknown.error = (cluster.denials[name]?.code ?? .unknownTopicOrPartition).name
            unknown.errorMessage = cluster.denials[name]?.message ?? ""
            return unknown
        }
    }
}

extension WireBrokerNode {
    init(_ broker: BrokerRegistration) {
        self.init()
        id = broker.id.rawValue
        host = broker.host
        port = Int32(broker.port)
        rack = broker.rack ?? ""
    }
}

extension WireTopicMetadata {
    fileprivate init(_ topic: TopicImage, live: Set<NodeID>) {
        self.init()
        name = topic.name
        topicID = topic.id.description
        isInternal = InternalTopics.contains(topic.name)
        partitions = topic.partitions.enumerated().map { index, state in
            var partition = WirePartitionMetadata()
            partition.partition = Int32(index)
            if let leader = state.leader { partition.leader = leader.rawValue }
            partition.leaderEpoch = state.leaderEpoch.rawValue
            partition.replicas = state.replicas.map(\.rawValue)
            partition.isr = state.isr.map(\.rawValue)
            partition.targetReplicas = state.targetReplicas.map(\.rawValue)
            partition.addingReplicas = state.addingReplicas.map(\.rawValue)
            partition.pinned = state.isPinned
            partition.eligibleLeaderReplicas = state.eligibleLeaderReplicas.map(\.rawValue)
            partition.offlineReplicas = state.replicas.compactMap { replica in
                let isOnline = live.contains(replica) && !state.offlineReplicas.contains(replica)
                return isOnline ? nil : replica.rawValue
            }
            return partition
        }
    }
}
