import BrokerServices
import DataProtos
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore
import Replicas
import SwiftProtobuf

/// `DescribeShareGroupOffsets`, `AlterShareGroupOffsets` and `DeleteShareGroupOffsets`.
extension KafkaShareGroupAdmin {
    private typealias Offsets = Kafka.DescribeShareGroupOffsets.Response.Group
    private typealias RequestedTopic = Kafka.DescribeShareGroupOffsets.Request.Group.Topic

    /// Returns start offsets and lag (KIP-1226); an unknown group or partition has none, which is not an error.
    func describeOffsets(
        _ request: Kafka.DescribeShareGroupOffsets.Request,
        for call: KafkaCall<Kafka.DescribeShareGroupOffsets>
    ) {
        let requested = request.groups.withoutRepetition { $0.groupID }
        let budget = GroupResponseBudget(call.exchange.memory)
        let parts: ServiceCall<[Result<[Offsets.Topic], Failure>]> = call.forService { result in
            budget.release()
            let described = zip(requested, (try? result.get()) ?? []).map {
                group, result -> Offsets in
                switch result {
                case .success(let topics): Offsets(groupID: group.groupID, topics: topics)
                case .failure(let error):
                    Offsets(
                        groupID: group.groupID, error: error.groupCode, errorMessage: error.message)
                }
            }
            call.respond(.init(groups: described))
        }
        parts.performParts(count: requested.count, batchSize: Self.groupsPerBatch) { index, part in
            fetchState(of: requested[index].groupID, for: part) { state throws(Failure) in
                let partitionStates = state?.partitions ?? []
                try budget.admit(partitionStates.count * RequestCost.bytesPerElement)
                describeOffsets(partitionStates, of: requested[index].topics, part)
            }
        }
    }

    /// - Parameter requested: `nil` for all of `partitionStates`.
    private func describeOffsets(
        _ partitionStates: [WireQueuePartitionDescription], of requested: [RequestedTopic]?,
        _ call: ServiceCall<[Offsets.Topic]>
    ) {
        let names = partitionStates.map { PartitionName(topic: $0.topic, partition: $0.partition) }
        let all = Dictionary(grouping: names, by: \.topic).sorted { $0.key < $1.key }
            .map { RequestedTopic(name: $0.key, partitions: $0.value.map(\.partition)) }
        let ends: ServiceCall<[Result<OffsetOutcome, Failure>]> = call.childCall(
            mayBeForwarded: true
        ) {
            result in
            let image = service.image
            var found: [PartitionName: Offsets.Topic.Partition] = [:]
            for (index, end) in ((try? result.get()) ?? []).enumerated() {
                found[names[index]] = Offsets.Topic.Partition(
                    partitionStates[index], end: try? end.get().offset, in: image)
            }
            let topics = (requested ?? all).map { topic -> Offsets.Topic in
                let id = groups.topic(
                    TopicReference(name: topic.name), in: image, for: .describe, of: call.caller)
                let error = id.errorCode == .unknownTopicOrPartition ? nil : id.errorCode
                return Offsets.Topic(
                    name: topic.name, topicID: (try? id.get()) ?? .zero,
                    partitions: topic.partitions.map {
                        found[PartitionName(topic: topic.name, partition: $0)]
                            ?? Offsets.Topic.Partition(
                                partition: $0, startOffset: -1, leaderEpoch: -1, error: error)
                    })
            }
            call.succeed(topics)
        }
        partitions.performAll(names.map { OffsetRequest(partition: $0, query: .latest) }, ends)
    }

    func alterOffsets(
        _ request: Kafka.AlterShareGroupOffsets.Request,
        for call: KafkaCall<Kafka.AlterShareGroupOffsets>
    ) {
        typealias Topic = Kafka.AlterShareGroupOffsets.Response.Topic
        let whole: ServiceCall<[Topic]> = call.forService { result in
            switch result {
            case .success(let topics): call.respond(.init(topics: topics))
            case .failure(let error):
                call.respond(.init(error: error.groupCode, errorMessage: error.message))
            }
        }
        do throws(Failure) {
            try authorizeEmptyGroupChange(.consume, of: request.groupID, whole)
        } catch {
            return whole.fail(error)
        }
        let image = service.image
        var change = WireAlterQueueOffsetsRequest.with { $0.group = request.groupID }
        let topics = request.topics.map { topic -> Topic in
            let found = groups.topic(
                TopicReference(name: topic.name), in: image, for: .consume, of: call.caller)
            var result = Topic(name: topic.name, topicID: (try? found.get()) ?? .zero)
            for requested in topic.partitions {
                let id = TopicPartition(topic: result.topicID, partition: requested.partition)
                let error =
                    found.errorCode ?? (image.partition(id) == nil ? .unknownTopicOrPartition : nil)
                result.partitions.append(.init(partition: requested.partition, error: error))
                guard error == nil else { continue }
                change.offsets.append(
                    .with {
                        ($0.topic, $0.partition, $0.startOffset) = (
                            topic.name, requested.partition, requested.startOffset
                        )
                    })
            }
            return result
        }
        guard !change.offsets.isEmpty else { return whole.succeed(topics) }
        service.alterOffsets(
            change,
            whole.childCall(mayBeForwarded: true) { result in
                whole.complete(result.map { _ in topics })
            })
    }

    func deleteOffsets(
        _ request: Kafka.DeleteShareGroupOffsets.Request,
        for call: KafkaCall<Kafka.DeleteShareGroupOffsets>
    ) {
        typealias Topic = Kafka.DeleteShareGroupOffsets.Response.Topic
        let whole: ServiceCall<[Topic]> = call.forService { result in
            switch result {
            case .success(let topics): call.respond(.init(topics: topics))
            case .failure(let error):
                call.respond(.init(error: error.groupCode, errorMessage: error.message))
            }
        }
        do throws(Failure) {
            try authorizeEmptyGroupChange(.administer, of: request.groupID, whole)
        } catch {
            return whole.fail(error)
        }
        let image = service.image
        let topics = request.topics.map { topic -> Topic in
            let id = groups.topic(
                TopicReference(name: topic.name), in: image, for: .administer, of: call.caller)
            return Topic(name: topic.name, topicID: (try? id.get()) ?? .zero, error: id.errorCode)
        }
        var change = WireDeleteQueueOffsetsRequest.with { $0.group = request.groupID }
        change.topics = topics.filter { $0.error == nil }.map(\.name)
        service.deleteOffsets(
            change,
            whole.childCall(mayBeForwarded: true) { result in
                whole.complete(result.map { _ in topics })
            })
    }
}

extension Result<TopicID, Failure> {
    fileprivate var errorCode: ErrorCode? {
        if case .failure(let failure) = self { failure.kafkaCode } else { nil }
    }
}

extension Kafka.DescribeShareGroupOffsets.Response.Group.Topic.Partition {
    /// - Parameter end: the high watermark; `nil` leaves the lag unknown.
    fileprivate init(_ state: WireQueuePartitionDescription, end: Offset?, in image: MetadataImage)
    {
        let epoch = image.topic(named: state.topic)?.partitions[checked: state.partition]?
            .leaderEpoch
        self.init(
            partition: state.partition, startOffset: state.startOffset,
            leaderEpoch: epoch?.rawValue ?? -1)
        if let end { lag = max(0, end.rawValue &- state.nextOffset) &+ Int64(state.unfinished) }
    }
}
