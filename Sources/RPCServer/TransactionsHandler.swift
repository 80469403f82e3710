import Access
import BrokerServices
import DataProtos
import Essentials
import Groups
import HashTreeCollections
import Metadata
import NodeCore
import RPC
import Replicas
import StateProtos
import SwiftProtobuf
import Transactions

/// Handles `millrace.v1.Transactions` and, for other brokers, `millrace.internal.v1.Participants`.
struct TransactionsHandler: Sendable {
    let transactions: TransactionService
    let markers: MarkerRoute
    let peers: BrokerPeers

    private var image: MetadataImage { transactions.coordinators.metadata.current }

    func register(in router: inout Router) {
        registerProducers(in: &router)
        registerOperators(in: &router)
        router.serve(MethodPath.participants + "Enlist") { call throws(Failure) in
            let request = try call.decode(WireEnlistRequest.self)
            let entry = TransactionVerificationCache.Entry(
                transactionalID: request.transactionalID,
                producer: try ProducerEpoch(request.producer),
                participant: Participant(request.participant))
            transactions.addOrVerifyParticipant(
                entry, adds: request.addIfMissing,
                call.responding { number in
                    WireEnlistResponse.with { $0.transactionNumber = number }
                })
        }
        router.serve(MethodPath.participants + "WriteMarker") { call throws(Failure) in
            let request = try call.decode(WireWriteMarkerRequest.self)
            let marker = Marker(
                participant: Participant(request.participant),
                decision: try Decision(request.decision),
                number: request.transactionNumber, coordinatorEpoch: request.coordinatorEpoch)
            markers.write(
                marker, in: LeaderEpoch(request.leaderEpoch),
                call.responding { WireWriteMarkerResponse() })
        }
        router.serve(MethodPath.participants + "FenceProducer") { call throws(Failure) in
            let request = try call.decode(WireFenceProducerRequest.self)
            transactions.fence(
                try ProducerEpoch(request.producer), abortsOngoing: request.abortOngoing,
                in: request.coordinatorPartition, call.responding { WireFenceProducerResponse() })
        }
    }

    /// Registers a method that requires write permission on the transactional id and runs on its coordinator.
    private func serve<Request: Message & Sendable, Response: Message & Sendable>(
        _ method: String, in router: inout Router, id: @escaping @Sendable (Request) -> String,
        _ here: @escaping @Sendable (Request, ServiceCall<Response>) throws(Failure) -> Void
    ) {
        CoordinatorMethod<CoordinatedTransactions, Request, Response>(
            path: MethodPath.transactions + method, coordinators: transactions.coordinators,
            peers: peers
        ) { request, caller throws(Failure) in
            try transactions.authorize(.write(id: id(request)), of: caller)
            return id(request)
        } ifLocal: { request, _, call throws(Failure) in
            try here(request, call)
        }.register(in: &router)
    }

    // MARK: Producers

    private func registerProducers(in router: inout Router) {
        serve("Initialize", in: &router, id: { $0.transactionalID }) {
            (request: WireInitializeTransactionsRequest, call: ServiceCall<WireTransactionProducer>)
                throws(Failure) in
            let id = request.transactionalID
            transactions.initialize(
                id, timeout: .milliseconds(request.timeoutMs == 0 ? 60_000 : request.timeoutMs),
                resuming: request.hasProducerID
                    ? try ProducerEpoch(checking: request.producerID, request.producerEpoch) : nil,
                call.converting { WireTransactionProducer($0.producer, of: id) })
        }
        serve("End", in: &router, id: { $0.producer.transactionalID }) {
            (request: WireEndTransactionRequest, call: ServiceCall<WireTransactionProducer>)
                throws(Failure) in
            guard request.outcome == .commit || request.outcome == .abort else {
                throw Failure(
                    .invalidRequest,
                    "`outcome` must be TRANSACTION_OUTCOME_COMMIT or TRANSACTION_OUTCOME_ABORT")
            }
            let id = request.producer.transactionalID
            transactions.end(
                id, commits: request.outcome == .commit, by: try ProducerEpoch(request.producer),
                call.converting { WireTransactionProducer($0.producer, of: id) })
        }
        CoordinatorMethod<
            CoordinatedGroups, WireTransactionOffsetsRequest, WireTransactionOffsetsResponse
        >(
            path: MethodPath.transactions + "CommitOffsets", coordinators: markers.groups,
            peers: peers
        ) { request, caller throws(Failure) in
            try transactions.authorize(
                .commitOffsets(
                    id: request.producer.transactionalID, group: request.commit.group,
                    topics: request.commit.offsets.map(\.topic)), of: caller)
            return request.commit.group
        } ifLocal: { request, _, call throws(Failure) in
            try commit(request, call)
        }.register(in: &router)
    }

    private func commit(
        _ request: WireTransactionOffsetsRequest,
        _ call: ServiceCall<WireTransactionOffsetsResponse>
    ) throws(Failure) {
        let (image, wanted) = (image, request.commit)
        let entries = try wanted.offsets.map { offset throws(Failure) in
            guard let topic = image.topicIDs[offset.topic] else {
                throw PartitionService.unknownTopic(offset.topic)
            }
            return OffsetCommitRequest.Entry(offset, of: topic)
        }
        transactions.commit(
            OffsetCommitRequest(
                group: wanted.group, member: wanted.memberID,
                epoch: wanted.memberID.isEmpty ? -1 : wanted.memberEpoch, entries: entries),
            by: try ProducerEpoch(request.producer), of: request.producer.transactionalID,
            adds: true,
            call.converting { response throws(Failure) in
                // The producer must abort, or some of its input records would be consumed again.
                for case let refusal? in response.failures { throw refusal }
                return WireTransactionOffsetsResponse()
            })
    }

    // MARK: Operators

    private func registerOperators(in router: inout Router) {
        serve("Abort", in: &router, id: { $0.transactionalID }) {
            (request: WireAbortTransactionRequest, call: ServiceCall<WireAbortTransactionResponse>)
            in
            transactions.perform(
                .abort, for: request.transactionalID,
                call.converting { _ in WireAbortTransactionResponse() })
        }
        router.serve(MethodPath.transactions + "List") { call throws(Failure) in
            list(
                try call.decode(WireListTransactionsRequest.self),
                call.responding { all in
                    WireListTransactionsResponse.with {
                        $0.transactions = visible(all, to: call.caller).sorted {
                            $0.producer.transactionalID < $1.producer.transactionalID
                        }
                    }
                })
        }
        router.serve(MethodPath.transactions + "DescribeProducers") { call throws(Failure) in
            let request = try call.decode(WireDescribeProducersRequest.self)
            markers.partitions.perform(
                ProducersRequest(
                    partition: PartitionName(topic: request.topic, partition: request.partition),
                    isOpenOnly: request.openOnly),
                call.responding { producers in
                    WireDescribeProducersResponse.with {
                        $0.producers = producers.map(WirePartitionProducer.init)
                    }
                })
        }
        router.serve(MethodPath.transactions + "AbortInPartition") { call throws(Failure) in
            let request = try call.decode(WireAbortInPartitionRequest.self)
            try transactions.authorize(.abortInPartition, of: call.caller)
            let done: ServiceCall<Void> = call.responding { WireAbortTransactionResponse() }
            // The caller may alter the cluster; the remaining steps run as this broker.
            markers.partitions.perform(
                AbortTransactionRequest(
                    partition: PartitionName(topic: request.topic, partition: request.partition),
                    target: .hanging(start: Offset(request.transactionStart))),
                done.childCall(as: .node(transactions)) { done.complete($0) })
        }
    }

    /// Omits the transactions, topics and groups that the caller may not describe (X8).
    private func visible(
        _ all: [WireTransactionDescription], to caller: Caller
    ) -> [WireTransactionDescription] {
        let visibility = transactions.visibility(for: caller)
        return visibility.filter(all) { .transactionalID($0.producer.transactionalID) }.map {
            var described = $0
            described.partitions = visibility.filter($0.partitions) { .topic($0.topic) }
            described.groups = visibility.filter($0.groups) { .group($0) }
            return described
        }
    }

    private func list(
        _ request: WireListTransactionsRequest, _ call: ServiceCall<[WireTransactionDescription]>
    ) {
        let (names, local) = (TopicNames(image), transactions.coordinators.local)
        transactions.coordinators.collect(
            MethodPath.transactions + "List", request, by: peers, call
        ) { state in
            state.coordinator.transactions.compactMap { id, transaction in
                guard request.transactionalID.isEmpty || request.transactionalID == id,
                    transaction.isUnfinished || !request.openOnly
                else { return nil }
                return WireTransactionDescription(transaction, of: id, at: local, names)
            }
        } items: { (response: WireListTransactionsResponse) in
            response.transactions
        }
    }
}

extension ProducerEpoch {
    fileprivate init(_ wire: WireTransactionProducer) throws(Failure) {
        try self.init(checking: wire.hasProducerID ? wire.producerID : -1, wire.producerEpoch)
    }
}

extension WireTransactionProducer {
    fileprivate init(_ producer: ProducerEpoch, of id: String) {
        self.init()
        (transactionalID, producerID, producerEpoch) = (id, producer.id, Int32(producer.epoch))
    }
}

extension WireTransactionDescription {
    fileprivate init(
        _ transaction: Transaction, of id: String, at broker: NodeID, _ names: TopicNames
    ) {
        self.init()
        producer = WireTransactionProducer(transaction.producer, of: id)
        state = transaction.stateName
        timeoutMs = Int32(clamping: transaction.timeout.milliseconds)
        if transaction.isUnfinished { startedAt = transaction.startedAt }
        coordinator = broker.rawValue
        var written: [TopicPartition] = []
        for participant in transaction.participants.sorted() {
            switch participant {
            case .partition(let partition): written.append(partition)
            case .group(let group): groups.append(group)
            }
        }
        partitions = names.wire(written)
    }
}

extension WirePartitionProducer {
    fileprivate init(_ producer: ProducersRequest.Producer) {
        self.init()
        (producerID, producerEpoch) = (producer.id, Int32(producer.epoch))
        (lastSequence, lastTimestamp) = (producer.lastSequence, producer.lastTimestamp)
        coordinatorEpoch = producer.coordinatorEpoch
        if let start = producer.transactionStart { transactionStart = start.rawValue }
    }
}
