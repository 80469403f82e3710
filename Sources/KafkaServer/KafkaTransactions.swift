import Access
import BrokerServices
import Coordination
import Essentials
import Groups
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore
import Transactions

/// Handles producer ids and both versions of Kafka's transaction protocol.
///
/// In version 1 a producer adds partitions and groups explicitly, and keeps its epoch. In version 2 (KIP-890) its
/// writes add them, and each `EndTxn` bumps the epoch.
struct KafkaTransactions: Sendable {
    let transactions: TransactionService
    let partitions: PartitionService

    func addOffsetsToTxn(
        _ request: Kafka.AddOffsetsToTxn.Request, for call: KafkaCall<Kafka.AddOffsetsToTxn>
    ) {
        let serviceCall: ServiceCall<TransactionResponse> = call.forService { result in
            call.respond(.init(error: result.code(supportsProducerFenced: call.version >= 2)))
        }
        transactions.add(
            group: request.groupID,
            by: ProducerEpoch(id: request.producerID, epoch: request.producerEpoch),
            for: request.transactionalID, serviceCall)
    }

    // MARK: Producers

    func initProducerId(
        _ request: Kafka.InitProducerId.Request, for call: KafkaCall<Kafka.InitProducerId>
    ) {
        let serviceCall: ServiceCall<ProducerEpoch> = call.forService { result in
            let producer = try? result.get()
            call.respond(
                .init(
                    error: result.code(supportsProducerFenced: call.version >= 4),
                    producerID: producer?.id ?? -1,
                    producerEpoch: producer?.epoch ?? -1))
        }
        if let id = request.transactionalID {
            return transactions.initialize(
                id, timeout: .milliseconds(request.transactionTimeoutMilliseconds),
                resuming: request.producerID < 0 || request.producerEpoch < 0
                    ? nil : ProducerEpoch(id: request.producerID, epoch: request.producerEpoch),
                serviceCall.converting { $0.producer })
        }
        Task {
            do {
                let id = try await transactions.newProducerID(for: serviceCall.caller)
                serviceCall.succeed(ProducerEpoch(id: id, epoch: 0))
            } catch {
                serviceCall.fail(Failure(error))
            }
        }
    }

    func endTxn(_ request: Kafka.EndTxn.Request, for call: KafkaCall<Kafka.EndTxn>) {
        let serviceCall: ServiceCall<TransactionResponse> = call.forService { result in
            let next = try? result.get().producer
            call.respond(
                .init(
                    error: result.code(supportsProducerFenced: call.version >= 2),
                    producerID: next?.id ?? -1,
                    producerEpoch: next?.epoch ?? -1))
        }
        let (id, producer) = (
            request.transactionalID,
            ProducerEpoch(id: request.producerID, epoch: request.producerEpoch)
        )
        if call.version >= 5 {
            transactions.end(id, commits: request.committed, by: producer, serviceCall)
        } else {
            transactions.perform(
                .endInSameEpoch(commits: request.committed, by: producer), for: id, serviceCall)
        }
    }

    // MARK: Admin APIs

    /// Lists the transactions that this broker coordinates; clients query every broker.
    func listTransactions(
        _ request: Kafka.ListTransactions.Request, for call: KafkaCall<Kafka.ListTransactions>
    ) {
        typealias Listed = Kafka.ListTransactions.Response.Transaction
        let (states, ids) = (Set(request.stateFilters), Set(request.producerIDFilters))
        let pattern: TopicPattern?
        do throws(Failure) {
            pattern = try request.transactionalIDPattern.flatMap { text throws(Failure) in
                text.isEmpty ? nil : try TopicPattern(text)
            }
        } catch {
            return call.respond(.init(error: error.kafkaCode))
        }
        let visibility = transactions.visibility(for: call.caller)
        let serviceCall: ServiceCall<[Listed]> = call.forService { result in
            call.respond(
                .init(
                    error: result.code(),
                    unknownStateFilters: states.subtracting(Transaction.stateNames).sorted(),
                    transactionStates: ((try? result.get()) ?? []).filter {
                        visibility.includes(.transactionalID($0.transactionalID))
                            && pattern?.matches($0.transactionalID) != false
                    }))
        }
        transactions.coordinators.readLocal(serviceCall) { state in
            let now = state.log.time.wallClock
            return state.coordinator.transactions.compactMap { id, transaction in
                guard states.isEmpty || states.contains(transaction.stateName),
                    ids.isEmpty || ids.contains(transaction.producer.id),
                    request.durationFilter < 0
                        || transaction.isUnfinished
                            && now - transaction.startedAt > request.durationFilter
                else { return nil }
                return Listed(
                    transactionalID: id, producerID: transaction.producer.id,
                    transactionState: transaction.stateName)
            }
        }
    }

    func describeTransactions(
        _ request: Kafka.DescribeTransactions.Request,
        for call: KafkaCall<Kafka.DescribeTransactions>
    ) {
        typealias Described = Kafka.DescribeTransactions.Response.Transaction
        let image = partitions.metadata.current
        let serviceCall: ServiceCall<[Described]> = call.forService {
            call.respond(.init(transactionStates: (try? $0.get()) ?? []))
        }
        serviceCall.gather(request.transactionalIDs.withoutRepetition { $0 }) { id, part in
            let found: ServiceCall<Transaction> = part.childCall { result in
                guard case .success(let known) = result else {
                    return part.succeed([Described(error: result.code(), transactionalID: id)])
                }
                var written: [TopicPartition] = []
                for case .partition(let added) in known.participants { written.append(added) }
                let topics = written.byTopic.compactMap { topic, numbers in
                    image.topics[topic].map { Described.Topic(name: $0.name, partitions: numbers) }
                }
                let visibility = transactions.visibility(for: call.caller)
                part.succeed([
                    Described(
                        transactionalID: id, transactionState: known.stateName,
                        transactionTimeoutMilliseconds: Int32(clamping: known.timeout.milliseconds),
                        transactionStartTime: known.isUnfinished ? known.startedAt : -1,
                        producerID: known.producer.id, producerEpoch: known.producer.epoch,
                        topics: visibility.filter(topics) { .topic($0.name) })
                ])
            }
            transactions.describe(id, found)
        }
    }

    func describeProducers(
        _ request: Kafka.DescribeProducers.Request, for call: KafkaCall<Kafka.DescribeProducers>
    ) {
        typealias Topic = Kafka.DescribeProducers.Response.Topic
        let topics = request.topics.withoutRepetition { $0.name }.map {
            (name: $0.name, numbers: $0.partitions.withoutRepetition { $0 })
        }
        let requests = topics.flatMap { topic in
            topic.numbers.map {
                ProducersRequest(
                    partition: PartitionName(topic: topic.name, partition: $0), allowsFollower: true
                )
            }
        }
        partitions.performAll(
            requests,
            call.forService { result in
                var rest = ((try? result.get()) ?? [])[...]
                let results = topics.map { topic in
                    Topic(
                        name: topic.name,
                        partitions: topic.numbers.map { number in
                            var entry = Topic.Partition(partition: number)
                            switch rest.popFirst() {
                            case .success(let known)?:
                                entry.activeProducers = known.map(Topic.Partition.Producer.init)
                            case .failure(let error)?:
                                (entry.error, entry.errorMessage) = error.kafkaError
                            case nil: break
                            }
                            return entry
                        })
                }
                call.respond(.init(topics: results))
            })
    }

    /// Aborts transactions for an operator (KIP-664); commit markers are rejected, because only coordinators commit.
    func writeTxnMarkers(
        _ request: Kafka.WriteTxnMarkers.Request, for call: KafkaCall<Kafka.WriteTxnMarkers>
    ) {
        typealias Written = Kafka.WriteTxnMarkers.Response.Marker
        let serviceCall: ServiceCall<[Result<Void, Failure>]> = call.forService { result in
            var rest = ((try? result.get()) ?? [])[...]
            func nextError(commits: Bool) -> ErrorCode? {
                if case .failure(let error) = result { return error.kafkaCode }
                if commits { return .invalidRequest }
                guard case .failure(let error)? = rest.popFirst() else { return nil }
                // Admin clients retry this error, but not those of coordinators.
                let isTransient =
                    error.groupCode.isCoordinatorError || error.code == .concurrentTransactions
                return isTransient ? .notLeaderOrFollower : error.kafkaCode
            }
            let markers = request.markers.map { marker in
                let topics = marker.topics.map { topic in
                    Written.Topic(
                        name: topic.name,
                        partitions: topic.partitions.map {
                            Written.Topic.Partition(
                                partition: $0, error: nextError(commits: marker.committed))
                        })
                }
                return Written(producerID: marker.producerID, topics: topics)
            }
            call.respond(.init(markers: markers))
        }
        do throws(Failure) {
            try transactions.authorize(.abortInPartition, of: call.caller)
        } catch {
            return serviceCall.fail(error)
        }
        var aborts: [AbortTransactionRequest] = []
        for marker in request.markers where !marker.committed {
            let target = AbortTransactionRequest.Target.producer(
                ProducerEpoch(id: marker.producerID, epoch: marker.producerEpoch),
                coordinatorEpoch: marker.coordinatorEpoch)
            for topic in marker.topics {
                aborts += topic.partitions.map {
                    AbortTransactionRequest(
                        partition: PartitionName(topic: topic.name, partition: $0), target: target)
                }
            }
        }
        // Few at a time, because each may call every transaction coordinator.
        partitions.performAll(
            aborts, batchSize: 16,
            serviceCall.childCall(as: .node(transactions)) { serviceCall.complete($0) })
    }
}

extension Kafka.DescribeProducers.Response.Topic.Partition.Producer {
    fileprivate init(_ known: ProducersRequest.Producer) {
        self.init(
            producerID: known.id, producerEpoch: Int32(known.epoch),
            lastSequence: known.lastSequence,
            lastTimestamp: known.lastTimestamp, coordinatorEpoch: known.coordinatorEpoch,
            currentTransactionStartOffset: known.transactionStart?.rawValue ?? -1)
    }
}

extension Result where Failure == Essentials.Failure {
    /// The error code for transaction APIs; `nil` for success.
    ///
    /// - Parameter supportsProducerFenced: whether the request's version supports `PRODUCER_FENCED`.
    func code(supportsProducerFenced: Bool = true) -> ErrorCode? {
        guard case .failure(let error) = self else { return nil }
        return error.code == .producerFenced && !supportsProducerFenced
            ? .invalidProducerEpoch : error.groupCode
    }
}
