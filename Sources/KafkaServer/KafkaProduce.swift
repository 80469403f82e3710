import BrokerServices
import Coordination
import Essentials
import KafkaWire
import Metadata
import NIOCore
import NodeCore
import Records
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
            return respond(request, call) { _ in .failure(failure) }
        }
        do throws(Failure) {
            // X4: the id is authorized and verified for each partition.
            try request.transactionalID?.checkRepetitions(
                request.topics.reduce(0) { $0 + $1.partitions.count }, of: "partitions",
                else: .invalidRequest)
        } catch {
            return respond(request, call) { _ in .failure(error) }
        }
        let options = AppendOptions(
            transactionalID: request.transactionalID, addsPartition: call.version >= 12)
        // Kafka's timeout covers only replication, so clients may leave it at 0; here a write also waits for the disk.
        let timeout: Duration =
            acks == .all && request.timeoutMilliseconds > 0
            ? .milliseconds(request.timeoutMilliseconds)
            : max(.milliseconds(request.timeoutMilliseconds), ProduceRequest.defaultTimeout)
        let requests = request.topics.flatMap { topic in
            topic.partitions.map { partition in
                let batches = partition.records ?? ByteBuffer()
                // As in Kafka, the batch decides whether a write is transactional, not the request's id.
                let isTransactional =
                    request.transactionalID != nil
                    && (try? RecordBatchHeader(batches, at: batches.readerIndex))?.isTransactional
                        == true
                // A transaction must not commit records that a failover can lose, so acks=1 is raised.
                return ProduceRequest(
                    partition: PartitionName(topic: topic.name, partition: partition.partition),
                    batches: batches, acks: isTransactional && acks == .leader ? .all : acks,
                    timeout: timeout, options: isTransactional ? options : AppendOptions())
            }
        }
        // Do not retain the batches while waiting for replication.
        let head = request.withoutRecords
        call.exchange.blocksPipeline = requests.count > Self.partitionsPerBatch
        partitions.performAll(
            requests, batchSize: Self.partitionsPerBatch,
            call.forService { result in
                let outcomes = (try? result.get()) ?? []
                guard acks == .none else { return respond(head, call) { outcomes[$0] } }
                for case .failure(let error) in outcomes {
                    // With acks=0, closing the connection is the only way to make the client refresh its metadata.
                    return call.disconnect(reason: "\(error)")
                }
                call.endWithoutResponse()
            })
    }

    /// - Parameter outcome: returns a partition's result by its index across all topics.
    private func respond(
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
            // The client fails these records, and learns that the others in the batch are valid.
            recordErrors = failure.rejectedRecords.map { RecordError(batchIndex: $0) }
            baseOffset = -1
            // Without it the Java producer retries until its timeout, instead of bumping its epoch.
            if failure.code == .unknownProducerID { logStartOffset = 0 }
            let leader = hints.leader(of: name, after: failure.kafkaCode)
            currentLeader = Leader(leaderID: leader.id, leaderEpoch: leader.epoch)
        }
    }
}
