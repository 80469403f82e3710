import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Replicas

/// `ListOffsets` and `OffsetForLeaderEpoch`: finds offsets in partitions that this broker leads.
struct KafkaOffsets: Sendable {
    let partitions: PartitionService

    func listOffsets(
        _ request: Kafka.ListOffsets.Request, for call: KafkaCall<Kafka.ListOffsets>
    ) {
        typealias Response = Kafka.ListOffsets.Response
        // Each may have old records read, and nobody needs more than one answer.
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
    /// What is asked for more than once.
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
    /// - Parameter rawValue: below 0 when the client knows none.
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

/// What `ListOffsets` asks for: a time, or with a number below 0 a place.
private enum KafkaPlace: Equatable {
    case local(OffsetQuery)
    /// The end of what has been moved to a remote store (KIP-1005). There is none, so that nothing ever has.
    case remote

    /// `nil` for a place that this version does not have.
    init?(_ timestamp: Int64, version: Int16) {
        switch timestamp {
        case 0...: self = .local(.timestamp(timestamp))
        case -1: self = .local(.latest)
        case -2: self = .local(.earliest)
        case -3 where version >= 7: self = .local(.newest)
        // The first record on this broker's own disks, on which all are.
        case -4 where version >= 8: self = .local(.earliest)
        case -5 where version >= 9: self = .remote
        default: return nil
        }
    }

    /// For a place in the remote store this finds out whether the partition is led here.
    var query: OffsetQuery {
        switch self {
        case .local(let query): query
        case .remote: .earliest
        }
    }
}
