package import Access
import Essentials
package import Metadata
package import NIOCore
package import NodeCore
import Records
package import Replicas
import Transactions

/// Appends record batches to a partition.
package struct ProduceRequest: PartitionRequest {
    package static let isRejectedWhenFenced = false
    package static let operation = AccessOperation.write
    package static let defaultTimeout = PendingWrite.defaultTimeout

    package var partition: PartitionName
    /// Complete batches in their on-disk format.
    package var batches: ByteBuffer
    package var acks = Acknowledgement.all
    /// How long to wait for `acks`.
    package var timeout = defaultTimeout
    package var options = AppendOptions()

    package init(
        partition: PartitionName, batches: ByteBuffer, acks: Acknowledgement = Acknowledgement.all,
        timeout: Duration = defaultTimeout, options: AppendOptions = AppendOptions()
    ) {
        self.partition = partition
        self.batches = batches
        self.acks = acks
        self.timeout = timeout
        self.options = options
    }

    package var transactionalID: String? { options.transactionalID }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<ProduceOutcome>
    ) {
        guard let id = options.transactionalID else {
            return replica.eventLoop.executeInlineOrEnqueue { append(to: replica, call) }
        }
        do throws(Failure) {
            guard acks == .all else {
                throw Failure(.invalidRequiredAcks, "records of a transaction need acks=all")
            }
            guard let transactions = service.transactions, let producer = try? transactionalProducer
            else {
                throw Failure(
                    .invalidRecord,
                    "records of a transaction need `producer_id` and `producer_epoch`, or batches that have"
                        + " both and are marked as transactional")
            }
            replica.eventLoop.executeInlineOrEnqueue {
                // T9: append only once the coordinator confirms that the partition is in the open transaction.
                replica.verifyTransaction(producer, of: id) { entry, confirmation in
                    transactions.addOrVerifyParticipant(
                        entry, adds: options.addsPartition, confirmation)
                } then: { rejection in
                    guard let rejection else { return append(to: replica, call) }
                    replica.producers.rejected(batches, of: call.caller.principal, with: rejection)
                    call.fail(rejection)
                }
            }
        } catch {
            call.fail(error)
        }
    }

    /// The producer of the transaction; `nil` unless all batches are transactional and from one producer.
    private var transactionalProducer: ProducerEpoch? {
        get throws(RecordError) {
            if let producer = options.producer { return producer }
            let headers = try RecordBatches.headers(of: batches)
            let producers = Set(
                headers.map { ProducerEpoch(id: $0.producerID, epoch: $0.producerEpoch) })
            return producers.count == 1 && headers.allSatisfy(\.isTransactional)
                ? producers.first : nil
        }
    }

    private func append(to replica: Replica, _ call: ServiceCall<ProduceOutcome>) {
        var options = options
        options.principal = call.caller.principal
        replica.produce(
            batches, from: call.caller.connection, acks: acks,
            timeout: min(timeout, .maxRequestWait), options: options,
            onTicket: { ticket in call.whenCancelled { ticket.cancel() } }
        ) { call.complete($0) }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<ProduceOutcome>
    ) {
        peers.produce(self, at: leader, call)
    }
}
