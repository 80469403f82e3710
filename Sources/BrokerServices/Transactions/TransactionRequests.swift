package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas
import Storage

/// Writes a transaction marker to a partition; only brokers send it.
struct MarkerRequest: PartitionRequest {
    static let isRejectedWhenFenced = false
    static let operation = AccessOperation.write

    var partition: PartitionName
    var marker: Marker
    /// T8: a marker ends only its own transaction.
    ///
    /// A leader tracks open transactions per epoch, so it could not recognize a late marker from an earlier one.
    var leaderEpoch: LeaderEpoch

    func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<Void>) {
        replica.eventLoop.executeInlineOrEnqueue {
            replica.write(marker, in: leaderEpoch) { call.complete($0) }
        }
    }

    func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Void>
    ) {
        peers.write(marker, in: leaderEpoch, at: leader, call)
    }
}

/// Describes the producers of a partition (KIP-664).
package struct ProducersRequest: PartitionRequest {
    package struct Producer: Sendable {
        package var id: Int64
        package var epoch: Int16
        /// -1 if the producer has written nothing in this epoch.
        package var lastSequence: Int32
        package var lastTimestamp: Int64
        package var coordinatorEpoch: Int32
        package var transactionStart: Offset?
    }

    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.read

    package var partition: PartitionName
    package var isOpenOnly = false
    package let allowsFollower: Bool

    package init(partition: PartitionName, isOpenOnly: Bool = false, allowsFollower: Bool = false) {
        self.partition = partition
        self.isOpenOnly = isOpenOnly
        self.allowsFollower = allowsFollower
    }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<[Producer]>
    ) {
        replica.eventLoop.executeInlineOrEnqueue {
            guard let log = replica.log, allowsFollower || replica.leader != nil else {
                return call.fail(replica.unavailable())
            }
            let known = log.producerStates.producers.filter {
                !isOpenOnly || $0.value.transactionStart != nil
            }
            call.succeed(
                known.sorted { $0.key < $1.key }.map { id, state in
                    Producer(
                        id: id, epoch: state.epoch,
                        lastSequence: state.batches.last?.lastSequence ?? -1,
                        lastTimestamp: state.lastTimestamp,
                        coordinatorEpoch: state.coordinatorEpoch,
                        transactionStart: state.transactionStart)
                })
        }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<[Producer]>
    ) {
        peers.describeProducers(self, at: leader, call)
    }
}
