package import Essentials
import Groups
import HashTreeCollections
package import Metadata
package import NodeCore
package import Replicas
package import Transactions

/// Sends transaction requests to other brokers.
package protocol TransactionPeers: Sendable {
    /// Responds with the number of the open transaction.
    func addOrVerifyParticipant(
        _ entry: TransactionVerificationCache.Entry, adds: Bool, at coordinator: BrokerRegistration,
        _ call: ServiceCall<Int64>)
    func fence(
        _ producer: ProducerEpoch, abortsOngoing: Bool, in partition: Int32,
        at coordinator: BrokerRegistration, _ call: ServiceCall<Void>)
    func write(
        _ marker: Marker, in leaderEpoch: LeaderEpoch, at broker: BrokerRegistration,
        _ call: ServiceCall<Void>)
}

/// Delivers transaction markers to partition leaders and group coordinators, local or remote.
package struct MarkerRoute: Sendable {
    package let partitions: PartitionService
    package let groups: Coordinators<CoordinatedGroups>
    package let peers: any TransactionPeers

    package init(
        partitions: PartitionService, groups: Coordinators<CoordinatedGroups>,
        peers: any TransactionPeers
    ) {
        self.partitions = partitions
        self.groups = groups
        self.peers = peers
    }

    /// Responds when the marker is committed or not needed; on the caller's event loop.
    ///
    /// - Parameter leaderEpoch: the epoch that a remote transaction coordinator knows.
    package func write(
        _ marker: Marker, in leaderEpoch: LeaderEpoch? = nil, _ call: ServiceCall<Void>
    ) {
        switch marker.participant {
        case .partition(let id):
            let image = partitions.metadata.current
            if image.deletedTopics.contains(id.topic) { return call.succeed(()) }
            guard let topic = image.topics[id.topic], let state = image.partition(id) else {
                return call.fail(
                    Failure(.unknownTopicID, "broker \(partitions.local) does not know \(id) yet"))
            }
            partitions.perform(
                MarkerRequest(
                    partition: PartitionName(topic: topic.name, partition: id.partition),
                    marker: marker,
                    leaderEpoch: leaderEpoch ?? state.leaderEpoch), call)
        case .group(let group):
            groups.serve(group, call) { groups throws(Failure) in
                let producerID = marker.decision.producer.id
                guard
                    groups.verificationQueue.cache.end(
                        producerID: producerID, in: marker.participant, number: marker.number)
                else { return call.succeed(()) }
                try groups.perform(call.converting { _ in }) {
                    .endTransaction(
                        group: group, producerID: producerID, number: marker.number,
                        commits: marker.decision.commits, $0)
                }
            } ifRemote: { broker, call in
                peers.write(marker, in: .none, at: broker, call)
            }
        }
    }
}
