import BrokerServices
import Essentials
import KafkaWire
import NodeCore
import Replicas

/// Handles `ListOffsets` and `OffsetForLeaderEpoch` for partitions that this broker leads.
struct KafkaListOffsets: Sendable {
    let partitions: PartitionService

    func listOffsets(
        _ request: Kafka.ListOffsets.Request, for call: KafkaCall<Kafka.ListOffsets>
    ) {
        typealias Response = Kafka.ListOffsets.Response
        guard call.version > 0 else { return listOffsetsV0(request, for: call) }
        // X4: repeated partitions are rejected, because each lookup may read old records from disk.
        let repeated = request.repeatedPartitions
        let version = call.version
        let requests = request.topics.flatMap { topic in
            topic.partitions.compactMap { partition -> OffsetRequest? in
                let name = PartitionName(topic: topic.name, partition: partition.partition)
                guard !repeated.contains(name),
                    let spec = KafkaOffsetSpec(partition.timestamp, version: version)
                else { return nil }
                return OffsetRequest(
                    partition: name, query: spec.query,
                    currentLeaderEpoch: LeaderEpoch(ifKnown: partition.currentLeaderEpoch),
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
                            var entry = Response.Topic.Partition(partition: partition.partition)
                            let name = PartitionName(
                                topic: topic.name, partition: partition.partition)
                            guard !repeated.contains(name) else {
                                entry.error = .invalidRequest
                                return entry
                            }
                            guard let spec = KafkaOffsetSpec(partition.timestamp, version: version)
                            else {
                                entry.error = .unsupportedVersion
                                return entry
                            }
                            switch outcomes.next() {
                            case .success? where spec == .remote: break
                            case .success(let outcome)?:
                                entry.offset = outcome.offset?.rawValue ?? -1
                                entry.timestamp = outcome.timestamp ?? -1
                                entry.leaderEpoch = outcome.leaderEpoch.rawValue
                            case .failure(let failure)?:
                                entry.error = failure.listOffsetsCode(version: version)
                            case nil: entry.error = .requestTimedOut
                            }
                            return entry
                        })
                }
                call.respond(Response(topics: topics))
            })
    }

    /// Serves version 0, whose result is a descending list: the requested offset, and then the log start offset.
    private func listOffsetsV0(
        _ request: Kafka.ListOffsets.Request, for call: KafkaCall<Kafka.ListOffsets>
    ) {
        typealias Topic = Kafka.ListOffsets.Response.Topic
        let repeated = request.repeatedPartitions
        let requested = request.topics.flatMap { topic in
            topic.partitions.map { (PartitionName(topic: topic.name, partition: $0.partition), $0) }
        }
        let all: ServiceCall<[Result<[Int64], Failure>]> = call.forService { result in
            var outcomes = ((try? result.get()) ?? []).makeIterator()
            let topics = request.topics.map { topic in
                Topic(
                    name: topic.name,
                    partitions: topic.partitions.map { partition in
                        var entry = Topic.Partition(partition: partition.partition)
                        switch outcomes.next() {
                        case .success(let offsets)?: entry.offsets = offsets
                        case .failure(let failure)?:
                            entry.error = failure.listOffsetsCode(version: 0)
                        case nil: entry.error = .requestTimedOut
                        }
                        return entry
                    })
            }
            call.respond(.init(topics: topics))
        }
        all.performParts(count: requested.count) { index, part in
            let (name, partition) = requested[index]
            guard let spec = KafkaOffsetSpec(partition.timestamp, version: 0) else {
                return part.fail(
                    Failure(.unsupportedVersion, "the timestamp needs a later version"))
            }
            // X4: this version allows repetition, but a lookup by timestamp may read old records from disk.
            guard partition.timestamp < 0 || !repeated.contains(name) else {
                return part.fail(Failure(.invalidRequest, "the partition is listed twice"))
            }
            // The high watermark stands in for a timestamp after all records. It is read first, so that no record that
            // arrives meanwhile is skipped.
            let queries: [OffsetQuery] =
                partition.timestamp < 0
                ? [.earliest, spec.query] : [.earliest, .latest, spec.query]
            let lookups: ServiceCall<[Result<OffsetOutcome, Failure>]> = part.converting {
                outcomes throws(Failure) in
                var found: [Int64] = []
                for outcome in outcomes {
                    if let offset = try outcome.get().offset { found.append(offset.rawValue) }
                }
                let offsets = Set(found.prefix(1)).union(found.suffix(1)).sorted(by: >)
                return Array(offsets.prefix(max(0, Int(partition.maxOffsetCount))))
            }
            partitions.performAll(
                queries.map { OffsetRequest(partition: name, query: $0) }, lookups)
        }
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
                    currentLeaderEpoch: LeaderEpoch(ifKnown: partition.currentLeaderEpoch))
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
                            var entry = Response.Topic.Partition(partition: partition.partition)
                            switch outcomes.next() {
                            case .success(let end)?:
                                entry.leaderEpoch = end.epoch.rawValue
                                entry.endOffset = end.offset.rawValue
                            case .failure(let failure)?: entry.error = failure.kafkaCode
                            case nil: entry.error = .requestTimedOut
                            }
                            return entry
                        })
                }
                call.respond(Response(topics: topics))
            })
    }
}

extension Kafka.ListOffsets.Request {
    fileprivate var repeatedPartitions: Set<PartitionName> {
        topics.flatMap { topic in
            topic.partitions.map { PartitionName(topic: topic.name, partition: $0.partition) }
        }.repeatedKeys { $0 }
    }
}

extension Failure {
    /// Clients know `OFFSET_NOT_AVAILABLE` only from version 5 on (KIP-207), and do not retry unknown errors.
    fileprivate func listOffsetsCode(version: Int16) -> ErrorCode {
        code == .offsetNotAvailable && version < 5 ? .leaderNotAvailable : kafkaCode
    }
}

extension LeaderEpoch {
    /// - Parameter rawValue: negative if the client knows no epoch.
    init?(ifKnown rawValue: Int32) {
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
private enum KafkaOffsetSpec: Equatable {
    case local(OffsetQuery)
    /// The latest tiered offset (KIP-1005), which never exists, since Millrace has no tiered storage.
    case remote

    /// Returns `nil` for a sentinel that this version does not define.
    init?(_ timestamp: Int64, version: Int16) {
        switch timestamp {
        case 0...: self = .local(.timestamp(timestamp))
        case -1: self = .local(.latest)
        case -2: self = .local(.earliest)
        case -3 where version >= 7: self = .local(.maxTimestamp)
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
