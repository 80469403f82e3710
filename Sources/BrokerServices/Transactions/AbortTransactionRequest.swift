package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas
import Storage
package import Transactions

/// An operator's request to abort a transaction that is open in a partition (KIP-664).
///
/// T7: all partitions get the same outcome. The leader first has the coordinators fence the transaction's producer
/// epoch, which completes any transaction that they know of. If it is still open in the partition after that, it is
/// hanging and can never commit, so the leader writes an abort marker itself.
///
/// The caller must have authorized `TransactionOperation.abortInPartition`, and sends the request as this broker.
package struct AbortTransactionRequest: PartitionRequest {
    package enum Target: Sendable {
        /// The transaction that starts at an offset; it is an error if there is none, or if it is not hanging.
        case hanging(start: Offset)
        /// A producer's transaction, if it has one; one that is not hanging is aborted in all of its partitions.
        ///
        /// A negative coordinator epoch is not checked.
        case producer(ProducerEpoch, coordinatorEpoch: Int32)
    }

    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.write

    package let partition: PartitionName
    private let target: Target

    package init(partition: PartitionName, target: Target) {
        self.partition = partition
        self.target = target
    }

    package func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<Void>)
    {
        let found: ServiceCall<OpenTransaction?> = call.chainedCall { open throws(Failure) in
            guard let open else { return call.succeed(()) }
            guard let transactions = service.transactions else {
                throw Failure(.invalidRequest, "this broker does not support transactions")
            }
            let fenced: ServiceCall<Void> = call.chainedCall { _ in
                replica.eventLoop.executeInlineOrEnqueue {
                    replica.abortTransaction(ofFenced: open.producer, start: open.start) {
                        call.complete($0)
                    }
                }
            }
            transactions.fence(open.producer, abortsOngoing: abortsOngoing, fenced)
        }
        replica.eventLoop.executeInlineOrEnqueue {
            found.complete(Result { () throws(Failure) in try find(in: replica) })
        }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Void>
    ) {
        switch target {
        case .hanging(let start):
            peers.abortTransaction(in: partition, start: start, at: leader, call)
        case .producer:
            call.fail(
                Failure(.notLeaderOrFollower, "broker \(leader.id) leads \(partition); retry there")
            )
        }
    }

    private typealias OpenTransaction = (producer: ProducerEpoch, start: Offset)

    private var abortsOngoing: Bool {
        if case .producer = target { true } else { false }
    }

    /// Returns `nil` if there is nothing to abort; on the replica's event loop.
    private func find(in replica: Replica) throws(Failure) -> OpenTransaction? {
        guard let log = replica.log, replica.leader != nil else { throw replica.unavailable() }
        let producers = log.producerStates.producers
        switch target {
        case .hanging(let start):
            guard let open = producers.first(where: { $0.value.transactionStart == start }) else {
                throw Failure(
                    .invalidTransactionState,
                    "no open transaction begins at offset \(start) of \(partition)")
            }
            return (ProducerEpoch(id: open.key, epoch: open.value.epoch), start)
        case .producer(let producer, let coordinatorEpoch):
            guard let state = producers[producer.id], let start = state.transactionStart else {
                return nil
            }
            guard producer.epoch == state.epoch else {
                throw Failure(
                    .invalidProducerEpoch, "the open transaction has producer epoch \(state.epoch)")
            }
            // The request's coordinator epoch is never stored: a mistyped one would fence the real coordinator (T11).
            guard coordinatorEpoch < 0 || coordinatorEpoch >= state.coordinatorEpoch else {
                throw Failure(
                    .transactionCoordinatorFenced,
                    "the producer's coordinator epoch is \(state.coordinatorEpoch)")
            }
            return (producer, start)
        }
    }
}
