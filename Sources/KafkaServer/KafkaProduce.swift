import Access
import BrokerServices
import Essentials
import KafkaWire
import Metadata
import NIOCore
import NodeCore
import Replicas

/// `Produce`: appends record batches to the partitions that this broker leads.
struct KafkaProduce: Sendable {
    private typealias Response = Kafka.Produce.Response

    let partitions: PartitionService

    /// More than real producers send in one request, since each batch waits for the replication of the previous one.
    private static let partitionsPerBatch = 4_096

    func produce(_ request: Kafka.Produce.Request, for call: KafkaCall<Kafka.Produce>) {
        let acks: Acknowledgement
        switch request.acks {
        case -1: acks = .all
        case 0: acks = .none
        case 1: acks = .leader
        default:
            let failure = Failure(.invalidRequiredAcks, "acks can be 0, 1 or all")
            return answer(request, call) { _ in .failure(failure) }
        }
        // The id is authorized for each partition. One that is too long is still too long when it is shortened.
        let terms = WriteTerms(
            transactionalID: request.transactionalID?.shortened, addsPartition: call.version >= 12)
        let requests = request.topics.flatMap { topic in
            topic.partitions.map { partition in
                ProduceRequest(
                    partition: PartitionName(topic: topic.name, partition: partition.partition),
                    batches: partition.records ?? ByteBuffer(), acks: acks,
                    timeout: .milliseconds(max(0, request.timeoutMilliseconds)), terms: terms)
            }
        }
        // The batches are not kept here until there is an answer.
        let head = request.withoutRecords
        call.exchange.blocksPipeline = requests.count > Self.partitionsPerBatch
        partitions.performAll(
            requests, batchSize: Self.partitionsPerBatch,
            call.forService { result in
                let outcomes = (try? result.get()) ?? []
                guard acks == .none else { return answer(head, call) { outcomes[$0] } }
                for case .failure(let error) in outcomes {
                    // A client that waits for no answer learns by this that it has to look for the leader again.
                    return call.hangUp(because: "\(error)")
                }
                call.endWithoutResponse()
            })
    }

    /// - Parameter outcome: what became of each partition, counted through all topics.
    private func answer(
        _ request: Kafka.Produce.Request, _ call: KafkaCall<Kafka.Produce>,
        _ outcome: (Int) -> Result<ProduceOutcome, Failure>
    ) {
        var hints = KafkaLeaderHints(partitions.metadata.current, for: call.caller)
        var index = 0
        let topics = request.topics.map { topic in
            Response.Topic(
                name: topic.name,
                partitions: topic.partitions.map { partition in
                    defer { index += 1 }
                    let name = PartitionName(topic: topic.name, partition: partition.partition)
                    return Response.Topic.Partition(name, outcome(index), &hints)
                })
        }
        call.respond(
            Response(
                topics: topics, throttleMilliseconds: call.exchange.throttleMilliseconds(),
                nodeEndpoints: hints.brokers.map { broker in
                    Response.Endpoint(
                        nodeID: broker.id.rawValue, host: broker.host,
                        port: Int32(clamping: broker.port), rack: broker.rack)
                }))
    }
}

extension Kafka.Produce.Request {
    fileprivate var withoutRecords: Self {
        var request = self
        for topic in request.topics.indices {
            for partition in request.topics[topic].partitions.indices {
                request.topics[topic].partitions[partition].records = nil
            }
        }
        return request
    }
}

extension Kafka.Produce.Response.Topic.Partition {
    fileprivate init(
        _ name: PartitionName, _ result: Result<ProduceOutcome, Failure>,
        _ hints: inout KafkaLeaderHints
    ) {
        self.init(partition: name.partition)
        switch result {
        case .success(let outcome):
            baseOffset = outcome.baseOffset.rawValue
            logAppendTime = outcome.appendTime ?? -1
        case .failure(let failure):
            error = failure.kafkaCode
            errorMessage = failure.message
            // The client fails these, and is told by them that nothing is wrong with the others of the batch.
            recordErrors = failure.refusedRecords.map { RecordError(batchIndex: $0) }
            baseOffset = -1
            // Without it Java's producer sends the same again until its time is up, rather than begin a new epoch.
            if failure.code == .unknownProducerID { logStartOffset = 0 }
            let leader = hints.leader(of: name, after: failure.kafkaCode)
            currentLeader = Leader(leaderID: leader.id, leaderEpoch: leader.epoch)
        }
    }
}
