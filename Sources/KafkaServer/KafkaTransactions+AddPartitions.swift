import BrokerServices
import Essentials
import KafkaWire
import Metadata
import NodeCore
import Transactions

/// `AddPartitionsToTxn`: for one transaction up to version 3, and batched from version 4 on (KIP-890).
extension KafkaTransactions {
    private typealias Request = Kafka.AddPartitionsToTxn.Request
    private typealias Response = Kafka.AddPartitionsToTxn.Response

    func addPartitionsToTxn(
        _ request: Kafka.AddPartitionsToTxn.Request, for call: KafkaCall<Kafka.AddPartitionsToTxn>
    ) {
        guard call.version >= 4 else {
            let only = Request.Transaction(
                transactionalID: request.transactionalID, producerID: request.producerID,
                producerEpoch: request.producerEpoch, topics: request.topics)
            return add(
                only, version: call.version,
                call.forService { call.respond(Response(topics: (try? $0.get()) ?? [])) })
        }
        do throws(Failure) {
            try transactions.authorize(.actAsBroker, of: call.caller)
        } catch {
            return call.respond(Response(error: error.kafkaCode))
        }
        let all: ServiceCall<[Response.Transaction]> = call.forService {
            call.respond(Response(error: $0.code(), transactions: (try? $0.get()) ?? []))
        }
        all.gather(request.transactions) { transaction, part in
            let topics: ServiceCall<[Response.Topic]> = part.converting {
                [Response.Transaction(transactionalID: transaction.transactionalID, topics: $0)]
            }
            add(transaction, version: call.version, topics)
        }
    }

    private func add(
        _ request: Request.Transaction, version: Int16, _ call: ServiceCall<[Response.Topic]>
    ) {
        let asBroker = version >= 4
        let (added, errors) = resolve(request.topics, for: asBroker ? nil : call.caller)
        func respond(_ errorOfValidPartition: () -> ErrorCode?) {
            call.succeed(
                zip(request.topics, errors).map { topic, errors in
                    Response.Topic(
                        name: topic.name,
                        partitions: zip(topic.partitions, errors).map {
                            Response.Topic.Partition(
                                partition: $0, error: $1 ?? errorOfValidPartition())
                        })
                })
        }
        // All are added, or none.
        guard !added.isEmpty, errors.joined().allSatisfy({ $0 == nil }) else {
            return respond { .operationNotAttempted }
        }
        let id = request.transactionalID
        let producer = ProducerEpoch(id: request.producerID, epoch: request.producerEpoch)
        guard request.verifyOnly else {
            let addition: ServiceCall<TransactionResponse> = call.childCall { result in
                respond { result.code(supportsProducerFenced: version >= 2) }
            }
            return transactions.perform(
                .add(added, by: producer), for: id, asBroker: asBroker, addition)
        }
        // X4: each check hashes the id, which may be long, so a repeated partition is checked once.
        let distinct = added.withoutRepetition { $0 }
        let checks: ServiceCall<[Result<TransactionResponse, Failure>]> = call.chainedCall {
            results in
            let outcomes = Dictionary(uniqueKeysWithValues: zip(distinct, results))
            var rest = added.makeIterator()
            respond { rest.next().flatMap { outcomes[$0]?.code() } }
        }
        checks.performParts(count: distinct.count) { index, part in
            transactions.perform(
                .verify(distinct[index], by: producer), for: id, asBroker: asBroker, part)
        }
    }

    /// Returns the valid partitions, and for each topic the errors of its partitions.
    ///
    /// - Parameter producer: the caller that must be allowed to write to the topics, if any.
    private func resolve(_ topics: [Request.Topic], for producer: Caller?) -> (
        valid: [Participant], errors: [[ErrorCode?]]
    ) {
        let image = partitions.metadata.current
        var valid: [Participant] = []
        let errors = topics.map { topic -> [ErrorCode?] in
            let found = image.topic(named: topic.name)
            var topicError: ErrorCode? =
                InternalTopics.contains(topic.name) ? .topicAuthorizationFailed : nil
            do throws(Failure) {
                if let producer {
                    try partitions.authorize(ProduceRequest.self, on: topic.name, of: producer)
                }
            } catch {
                topicError = error.kafkaCode
            }
            return topic.partitions.map { number in
                if let topicError { return topicError }
                guard let found, found.partitions[checked: number] != nil else {
                    return .unknownTopicOrPartition
                }
                valid.append(.partition(TopicPartition(topic: found.id, partition: number)))
                return nil
            }
        }
        return (valid, errors)
    }
}
