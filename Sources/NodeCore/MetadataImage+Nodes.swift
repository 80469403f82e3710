package import AdminProtos
import Essentials
import HashTreeCollections
import Metadata

extension MetadataImage {
    package var brokerDescriptions: [WireClusterNode] {
        brokers.values.sorted { $0.id < $1.id }.map { broker in
            var node = WireClusterNode()
            node.id = broker.id.rawValue
            node.role = "broker"
            node.host = broker.host
            node.port = Int32(clamping: broker.port)
            node.rack = broker.rack ?? ""
            node.fenced = broker.fenced
            node.brokerEpoch = broker.epoch.rawValue
            node.leaders = Int32(clamping: leaderCount(of: broker.id))
            node.replicas = Int32(clamping: replicaCount(of: broker.id))
            node.offlineReplicas = Int32(clamping: offlineCount(of: broker.id))
            node.cordoned = isCordoned(broker.id)
            return node
        }
    }
}
