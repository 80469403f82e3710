import Access
import Essentials
import Metadata
import NIOCore
import Storage
import Transactions

/// Ends a transaction in a partition; only brokers ask for it.
struct MarkerRequest: PartitionRequest {
    static let isRefusedWhenFenced = false
    static let operation = AccessOperation.write

    var partition: PartitionName
    var marker: Marker
    /// What a leader knows of open transactions lasts for one epoch, so that it could not tell a marker of an earlier
    /// epoch from a late one (T8).
    var leaderEpoch: LeaderEpoch

    func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<Void>) {
        replica.eventLoop.runNow { replica.write(marker, in: leaderEpoch) { call.complete($0) } }
    }

    func pass(to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Void>) {
        peers.write(marker, in: leaderEpoch, at: leader, call)
    }
}

/// Asks what a partition knows of its producers (KIP-664).
struct ProducersRequest: PartitionRequest {
    struct Producer: Sendable {
        var id: Int64
        var epoch: Int16
        /// -1 if it has written nothing in this epoch.
        var lastSequence: Int32
        var lastTimestamp: Int64
        var coordinatorEpoch: Int32
        var transactionStart: Offset?
    }

    static let isRefusedWhenFenced = true
    static let operation = AccessOperation.read

    var partition: PartitionName
    var isOpenOnly = false

    func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<[Producer]>) {
        replica.eventLoop.runNow {
            guard let log = replica.log, replica.leader != nil else {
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

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<[Producer]>
    ) {
        peers.describeProducers(self, at: leader, call)
    }
}
