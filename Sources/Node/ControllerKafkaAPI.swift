import Configuration
import Essentials
import KafkaServer
import Logging
import Metadata
import NIOCore
import NodeCore
import Quorum
import Raft
import Synchronization

/// Connects the Kafka protocol's admin handlers to a controller (KIP-919).
///
/// As on a broker, the handlers send changes to the active controller as RPCs, even if that is this node. So one path
/// validates, retries and audits them.
final class ControllerKafkaAPI: Sendable {
    private let quorum: QuorumNode
    private let eventLoop: any EventLoop
    private let security: NodeSecurity
    private let forwarder: ActiveControllerForwarder
    private let brokers: BrokerPeers
    // A lock, because handlers run in tasks.
    private let image = Mutex(MetadataImage())

    init(quorum: QuorumNode, eventLoop: any EventLoop, security: NodeSecurity, logger: Logger) {
        self.quorum = quorum
        self.eventLoop = eventLoop
        self.security = security
        forwarder = ActiveControllerForwarder(
            eventLoop: eventLoop, credentials: security.credentials, logger: logger
        ) {
            quorum.leader.flatMap { quorum.address(of: $0) }
        }
        brokers = BrokerPeers(
            eventLoop: eventLoop, credentials: security.credentials, logger: logger)
    }

    func routes(clusterID: String, configuration: NodeConfiguration) -> KafkaRoutes {
        let local = configuration.nodeID
        let cluster = ClusterService(
            metadata: { self.image.withLock { $0 } }, forwarder: forwarder, security: security)
        let propagation = MetadataPropagation(
            local: local, metadata: cluster.metadata, peers: brokers, forwarder: forwarder)
        return KafkaRoutes(
            clusterID: clusterID, cluster: cluster, propagation: propagation,
            configuration: configuration
        ) {
            (try? await self.eventLoop.submit { self.endpoints(including: local) }.get())
                ?? ControllerEndpoints()
        }
    }

    // MARK: On the event loop

    private func endpoints(including local: NodeID) -> ControllerEndpoints {
        var addresses: [NodeID: Endpoint] = [:]
        // A leader that is removing itself is no longer a voter.
        for id in quorum.voters.map(\.id) + [local, quorum.leader ?? local] {
            addresses[id] = quorum.address(of: id)
        }
        return ControllerEndpoints(
            leader: quorum.leader.flatMap { addresses[$0] == nil ? nil : $0 }, addresses: addresses)
    }

    func publish(_ committed: MetadataImage) { image.withLock { $0 = committed } }

    func leaderChanged() { forwarder.leaderChanged() }

    func stop() {
        forwarder.stop()
        brokers.close()
    }
}
