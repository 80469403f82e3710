import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Replicas

/// Handles `ListOffsets` and `OffsetForLeaderEpoch` for partitions that this broker leads.
struct KafkaOffsets: Sendable {
    let partitions: PartitionService

    func listOffsets(
        _ request: Kafka.ListOffsets.Request, for call: KafkaCall<Kafka.ListOffsets>
    ) {
        typealias Response = Kafka.ListOffsets.Response
        // X4: repeated partitions are rejected, because each lookup may read old records from disk.
        let repeated = request.repeatedPartitions
        let version = call.version
        let requests = request.topics.flatMap { topic in
            topic.partitions.compactMap { partition -> OffsetRequest? in
                let name = PartitionName(topic: topic.name, partition: partition.partition)
                guard !repeated.contains(name),
                    let place = KafkaPlace(partition.timestamp, version: version)
                else { return nil }
                return OffsetRequest(
                    partition: name, query: place.query,
                    currentLeaderEpoch: LeaderEpoch(known: partition.currentLeaderEpoch),
                    isolation: ReadIsolation(kafka: request.isolationLevel))
            }
        }
        partitions.performAll(
            requests,
            call.forService { result in
                var outcomes = ((try? result.get()) ?? []).makeIterator()
                let topics = request.topics.map { topic in
                    Response.Topic(
                        name: topic.name,
                        partitions: topic.partitions.map { partition in
                            var answer = Response.Topic.Partition(partition: partition.partition)
                            let name = PartitionName(
                                topic: topic.name, partition: partition.partition)
                            guard !repeated.contains(name) else {
                                answer.error = .invalidRequest
                                return answer
                            }
                            guard let place = KafkaPlace(partition.timestamp, version: version)
                            else {
                                answer.error = .unsupportedVersion
                                return answer
                            }
                            switch outcomes.next() {
                            case .success? where place == .remote: break
                            case .success(let outcome)?:
                                answer.offset = outcome.offset?.rawValue ?? -1
                                answer.timestamp = outcome.timestamp ?? -1
                                answer.leaderEpoch = outcome.leaderEpoch.rawValue
                            case .failure(let failure)?: answer.error = failure.kafkaCode
                            case nil: answer.error = .requestTimedOut
                            }
                            return answer
                        })
                }
                call.respond(Response(topics: topics))
            })
    }

    func offsetForLeaderEpoch(
        _ request: Kafka.OffsetForLeaderEpoch.Request,
        for call: KafkaCall<Kafka.OffsetForLeaderEpoch>
    ) {
        typealias Response = Kafka.OffsetForLeaderEpoch.Response
        let requests = request.topics.flatMap { topic in
            topic.partitions.map { partition in
                EpochEndRequest(
                    partition: PartitionName(topic: topic.name, partition: partition.partition),
                    epoch: LeaderEpoch(partition.leaderEpoch),
                    currentLeaderEpoch: LeaderEpoch(known: partition.currentLeaderEpoch))
            }
        }
        partitions.performAll(
            requests,
            call.forService { result in
                var outcomes = ((try? result.get()) ?? []).makeIterator()
                let topics = request.topics.map { topic in
                    Response.Topic(
                        name: topic.name,
                        partitions: topic.partitions.map { partition in
                            var answer = Response.Topic.Partition(partition: partition.partition)
                            switch outcomes.next() {
                            case .success(let end)?:
                                answer.leaderEpoch = end.epoch.rawValue
                                answer.endOffset = end.offset.rawValue
                            case .failure(let failure)?: answer.error = failure.kafkaCode
                            case nil: answer.error = .requestTimedOut
                            }
                            return answer
                        })
                }
                call.respond(Response(topics: topics))
            })
    }
}

extension Kafka.ListOffsets.Request {
    fileprivate var repeatedPartitions: Set<PartitionName> {
        var known: Set<PartitionName> = []
        var repeated: Set<PartitionName> = []
        for topic in topics {
            for partition in topic.partitions {
                let name = PartitionName(topic: topic.name, partition: partition.partition)
                if !known.insert(name).inserted { repeated.insert(name) }
            }
        }
        return repeated
    }
}

extension LeaderEpoch {
    /// - Parameter rawValue: negative if the client knows no epoch.
    init?(known rawValue: Int32) {
        guard rawValue >= 0 else { return nil }
        self.init(rawValue)
    }
}

extension ReadIsolation {
    init(kafka level: Int8) {
        self = level == 1 ? .committed : .uncommitted
    }
}

/// The target of a `ListOffsets` lookup: a timestamp, or a negative sentinel value.
private enum KafkaPlace: Equatable {
    case local(OffsetQuery)
    /// The latest tiered offset (KIP-1005), which never exists, since Millrace has no tiered storage.
    case remote

    /// Returns `nil` for a sentinel that this version does not define.
    init?(_ timestamp: Int64, version: Int16) {
        switch timestamp {
        case 0...: self = .local(.timestamp(timestamp))
        case -1: self = .local(.latest)
        case -2: self = .local(.earliest)
        case -3 where version >= 7: self = .local(.newest)
        // The earliest local offset; all records are local.
        case -4 where version >= 8: self = .local(.earliest)
        case -5 where version >= 9: self = .remote
        default: return nil
        }
    }

    /// For `remote`, the query only checks that this broker leads the partition.
    var query: OffsetQuery {
        switch self {
        case .local(let query): query
        case .remote: .earliest
        }
    }
}
