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
    package static let isRefusedWhenFenced = false
    package static let operation = AccessOperation.write
    package static let defaultTimeout = PendingWrite.defaultTimeout

    package var partition: PartitionName
    /// Complete batches in their on-disk format.
    package var batches: ByteBuffer
    package var acks = Acknowledgement.all
    /// How long to wait for `acks`.
    package var timeout = defaultTimeout
    package var terms = WriteTerms()

    package init(partition: PartitionName, batches: ByteBuffer, acks: Acknowledgement = Acknowledgement.all, timeout: Duration = defaultTimeout, terms: WriteTerms = WriteTerms()) {
        self.partition = partition
        self.batches = batches
        self.acks = acks
        self.timeout = timeout
        self.terms = terms
    }

    package var transactionalID: String? { terms.transactionalID }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<ProduceOutcome>
    ) {
        guard let id = terms.transactionalID else {
            return replica.eventLoop.runNow { append(to: replica, call) }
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
            replica.eventLoop.runNow {
                // T9: append only once the coordinator confirms that the partition is in the open transaction.
                replica.enlist(producer, of: id) { entry, confirmation in
                    transactions.enlist(entry, adds: terms.addsPartition, confirmation)
                } then: { refusal in
                    guard let refusal else { return append(to: replica, call) }
                    replica.producers.refused(batches, of: call.caller.principal, with: refusal)
                    call.fail(refusal)
                }
            }
        } catch {
            call.fail(error)
        }
    }

    /// The producer of the transaction; `nil` unless all batches are transactional and from one producer.
    private var transactionalProducer: ProducerEpoch? {
        get throws(RecordError) {
            if let producer = terms.producer { return producer }
            let headers = try RecordBatches.headers(of: batches)
            let producers = Set(
                headers.map { ProducerEpoch(id: $0.producerID, epoch: $0.producerEpoch) })
            return producers.count == 1 && headers.allSatisfy(\.isTransactional)
                ? producers.first : nil
        }
    }

    private func append(to replica: Replica, _ call: ServiceCall<ProduceOutcome>) {
        var terms = terms
        terms.principal = call.caller.principal
        replica.produce(
            batches, from: call.caller.connection, acks: acks,
            timeout: min(timeout, .maxRequestWait), terms: terms,
            onTicket: { ticket in call.whenCancelled { ticket.cancel() } }
        ) { call.complete($0) }
    }

    package func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<ProduceOutcome>
    ) {
        peers.produce(self, at: leader, call)
    }
}
