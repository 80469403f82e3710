import Access
import BrokerServices
import Essentials
import Groups
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore
import Transactions

/// `OffsetCommit`, `TxnOffsetCommit`, `OffsetFetch` and `OffsetDelete`.
extension KafkaGroups {
    // MARK: Commit

    func offsetCommit(
        _ request: Kafka.OffsetCommit.Request, for call: KafkaCall<Kafka.OffsetCommit>
    ) {
        typealias Response = Kafka.OffsetCommit.Response
        let image = metadata
        let topicIDs = request.topics.map {
            groups.topic(
                TopicReference(name: $0.name, id: $0.topicID), in: image, for: .consume,
                of: call.caller)
        }
        var entries: [OffsetCommitRequest.Entry] = []
        for (topic, id) in zip(request.topics, topicIDs) {
            guard case .success(let id) = id else { continue }
            entries += topic.partitions.map { OffsetCommitRequest.Entry($0, of: id) }
        }
        // KIP-848 clients generate their own member ids, and send them even if they never join.
        let member = request.memberEpoch < 0 ? "" : request.memberID
        let commit = OffsetCommitRequest(
            group: request.groupID, member: member, instance: request.groupInstanceID,
            epoch: request.memberEpoch, entries: entries, followsKafkaRules: true)
        perform(call, in: request.groupID, as: .consume) {
            .commit(commit, $0)
        } completion: { result in
            var errors = PartitionErrors(result)
            call.respond(
                Response(
                    topics: zip(request.topics, topicIDs).map { topic, id in
                        Response.Topic(
                            name: topic.name, topicID: topic.topicID,
                            partitions: topic.partitions.map { partition in
                                Response.Topic.Partition(
                                    partition: partition.partition,
                                    error: errors.next(of: id))
                            })
                    }))
        }
    }

    func txnOffsetCommit(
        _ request: Kafka.TxnOffsetCommit.Request, for call: KafkaCall<Kafka.TxnOffsetCommit>
    ) {
        typealias Response = Kafka.TxnOffsetCommit.Response
        let image = metadata
        let topicIDs = request.topics.map {
            groups.topic(TopicReference(name: $0.name), in: image, for: .consume, of: call.caller)
        }
        var entries: [OffsetCommitRequest.Entry] = []
        for (topic, id) in zip(request.topics, topicIDs) {
            guard case .success(let id) = id else { continue }
            entries += topic.partitions.map {
                OffsetCommitRequest.Entry(
                    partition: TopicPartition(topic: id, partition: $0.partition),
                    offset: Offset($0.offset),
                    leaderEpoch: LeaderEpoch(ifKnown: $0.leaderEpoch), metadata: $0.metadata ?? "")
            }
        }
        let serviceCall: ServiceCall<GroupResponse> = call.forService { result in
            var errors = PartitionErrors(result)
            let topics = zip(request.topics, topicIDs).map { topic, id in
                Response.Topic(
                    name: topic.name,
                    partitions: topic.partitions.map { partition in
                        // Producers know only the errors of the classic protocol, and abort for this one.
                        let error: ErrorCode? =
                            switch errors.next(of: id) {
                            case .staleMemberEpoch, .rebalanceInProgress: .illegalGeneration
                            case .producerFenced: .invalidProducerEpoch
                            case let error: error
                            }
                        return Response.Topic.Partition(
                            partition: partition.partition, error: error)
                    })
            }
            call.respond(Response(topics: topics))
        }
        transactions.commit(
            OffsetCommitRequest(
                group: request.groupID, member: request.generationID < 0 ? "" : request.memberID,
                instance: request.groupInstanceID, epoch: request.generationID, entries: entries,
                followsKafkaRules: true),
            by: ProducerEpoch(id: request.producerID, epoch: request.producerEpoch),
            of: request.transactionalID, adds: call.version >= 5, serviceCall)
    }

    // MARK: Delete

    func offsetDelete(
        _ request: Kafka.OffsetDelete.Request, for call: KafkaCall<Kafka.OffsetDelete>
    ) {
        typealias Response = Kafka.OffsetDelete.Response
        let image = metadata
        let topicIDs = request.topics.map {
            groups.topic(
                TopicReference(name: $0.name), in: image, for: .administer, of: call.caller)
        }
        var partitions: [TopicPartition] = []
        for (topic, id) in zip(request.topics, topicIDs) {
            guard case .success(let id) = id else { continue }
            partitions += topic.partitions.map {
                TopicPartition(topic: id, partition: $0.partition)
            }
        }
        perform(call, in: request.groupID, as: .administer) { [partitions] in
            .deleteOffsets(group: request.groupID, partitions, $0)
        } completion: { result in
            if let error = result.groupError { return call.respond(Response(error: error)) }
            var errors = PartitionErrors(result)
            call.respond(
                Response(
                    topics: zip(request.topics, topicIDs).map { topic, id in
                        Response.Topic(
                            name: topic.name,
                            partitions: topic.partitions.map { partition in
                                Response.Topic.Partition(
                                    partition: partition.partition,
                                    error: errors.next(of: id))
                            })
                    }))
        }
    }

    // MARK: Fetch

    /// Returns committed offsets; an unknown group has none, which is not an error.
    func offsetFetch(
        _ request: Kafka.OffsetFetch.Request, for call: KafkaCall<Kafka.OffsetFetch>
    ) {
        typealias Response = Kafka.OffsetFetch.Response
        let isSingle = call.version < 8
        let requested =
            isSingle
            ? [Kafka.OffsetFetch.Request.Group(legacy: request)]
            : request.groups.withoutRepetition { $0.groupID }
        let image = metadata
        let budget = GroupResponseBudget(call.exchange.memory)
        let parts: ServiceCall<[Result<GroupPositions, Failure>]> = call.forService { result in
            budget.release()
            let results = zip(requested, (try? result.get()) ?? []).map {
                Response.Group(to: $0, $1, visibility: groups.visibility(for: call.caller)) {
                    groups.topic($0, in: image, for: .describe, of: call.caller)
                }
            }
            guard isSingle else { return call.respond(Response(groups: results)) }
            call.respond(
                Response(
                    topics: results.flatMap(\.topics).map { Response.Topic(legacy: $0) },
                    error: results.first?.error))
        }
        groups.serveAllLocally(.describe, requested.map(\.groupID), parts) {
            index, partition, part in
            let group = requested[index]
            partition.read(part) { coordinator throws(Failure) in
                // Only KIP-848 members send a member id and epoch.
                if let member = group.memberID, group.memberEpoch >= 0 {
                    try coordinator.checkOffsetFetch(
                        of: group.groupID, member: member, epoch: group.memberEpoch)
                }
                let committed = coordinator.offsets(of: group.groupID, includingNegative: true)
                try budget.admit(
                    committed.reduce(0) {
                        $0 + MemoryLayout<CommittedOffset>.stride + $1.metadata.utf8.count
                    })
                return GroupPositions(
                    committed: committed,
                    unstable: request.requireStable
                        ? coordinator.unstablePartitions(of: group.groupID) : [])
            }
        }
    }
}

private struct GroupPositions: Sendable {
    var committed: [CommittedOffset]
    /// G5: the partitions with pending transactional offsets, for which the client must retry (KIP-447).
    var unstable: Set<TopicPartition>
}

/// Iterates over the errors of a request's partitions, in request order.
private struct PartitionErrors {
    private let requestError: ErrorCode?
    private var rest: ArraySlice<Failure?> = []

    init(_ result: Result<GroupResponse, Failure>) {
        requestError = result.groupError
        if case .success(.committed(let errors)) = result { rest = errors[...] }
    }

    /// - Parameter topic: a failure if the topic's partitions were not sent to the coordinator.
    mutating func next(of topic: Result<TopicID, Failure>) -> ErrorCode? {
        if let requestError { return requestError }
        if case .failure(let failure) = topic { return failure.kafkaCode }
        return (rest.popFirst() ?? nil)?.groupCode
    }
}

extension OffsetCommitRequest.Entry {
    fileprivate init(_ partition: Kafka.OffsetCommit.Request.Topic.Partition, of topic: TopicID) {
        self.init(
            partition: TopicPartition(topic: topic, partition: partition.partition),
            offset: Offset(partition.offset),
            leaderEpoch: LeaderEpoch(ifKnown: partition.leaderEpoch),
            metadata: partition.metadata ?? "")
    }
}

extension Kafka.OffsetFetch.Request.Group {
    /// The only group of a request before version 8.
    fileprivate init(legacy request: Kafka.OffsetFetch.Request) {
        self.init(
            groupID: request.groupID,
            topics: request.topics?.map { Topic(name: $0.name, partitions: $0.partitions) })
    }
}

extension Kafka.OffsetFetch.Response.Group {
    /// - Parameter lookUp: authorizes a topic that the request names, and returns its id.
    fileprivate init(
        to requested: Kafka.OffsetFetch.Request.Group, _ result: Result<GroupPositions, Failure>,
        visibility: Visibility, lookUp: (TopicReference) -> Result<TopicID, Failure>
    ) {
        self.init(groupID: requested.groupID)
        switch result {
        case .failure(let failure):
            error = failure.groupCode
            // Version 1 has no top-level error field.
            topics = (requested.topics ?? []).map { topic in
                Topic(
                    name: topic.name, topicID: topic.topicID,
                    partitions: topic.partitions.map {
                        Topic.Partition(uncommitted: $0, error: failure.groupCode)
                    })
            }
        case .success(let positions):
            let (committed, unstable) = (positions.committed, positions.unstable)
            let known = Dictionary(
                committed.map { ($0.partition, $0) }, uniquingKeysWith: { $1 })
            guard let topics = requested.topics else {
                let visible = visibility.filter(committed) { .topic($0.topicName) }
                self.topics = visible.map(\.partition).byTopic.map { id, partitions in
                    let all = partitions.compactMap {
                        known[TopicPartition(topic: id, partition: $0)]
                    }
                    return Topic(
                        name: all.first?.topicName ?? "", topicID: id,
                        partitions: all.map {
                            unstable.contains($0.partition)
                                ? Topic.Partition(
                                    uncommitted: $0.partition.partition,
                                    error: .unstableOffsetCommit)
                                : Topic.Partition($0)
                        })
                }
                return
            }
            var reported: Set<TopicPartition> = []
            self.topics = topics.map { topic in
                let found = lookUp(TopicReference(name: topic.name, id: topic.topicID))
                let id = try? found.get()
                var error: ErrorCode?
                // An unknown topic name has no offsets, which is not an error.
                if case .failure(let failure) = found, failure.code != .unknownTopicOrPartition {
                    error = failure.kafkaCode
                }
                return Topic(
                    name: topic.name, topicID: topic.topicID,
                    partitions: topic.partitions.compactMap { number -> Topic.Partition? in
                        if let id, unstable.contains(TopicPartition(topic: id, partition: number)) {
                            return Topic.Partition(
                                uncommitted: number, error: .unstableOffsetCommit)
                        }
                        guard let id,
                            let offset = known[TopicPartition(topic: id, partition: number)]
                        else { return Topic.Partition(uncommitted: number, error: error) }
                        // X4: a repeated partition gets one result, because its metadata may be long.
                        guard reported.insert(offset.partition).inserted else { return nil }
                        return Topic.Partition(offset)
                    })
            }
        }
    }
}

extension Kafka.OffsetFetch.Response.Group.Topic.Partition {
    fileprivate init(_ committed: CommittedOffset) {
        self.init(
            partition: committed.partition.partition, offset: committed.offset.rawValue,
            leaderEpoch: committed.leaderEpoch?.rawValue ?? -1, metadata: committed.metadata)
    }

    /// A partition without a committed offset.
    fileprivate init(uncommitted partition: Int32, error: ErrorCode?) {
        self.init(
            partition: partition, offset: -1, leaderEpoch: -1, metadata: "", error: error)
    }
}

extension Kafka.OffsetFetch.Response.Topic {
    /// Converts a topic to the layout before version 8.
    fileprivate init(legacy topic: Kafka.OffsetFetch.Response.Group.Topic) {
        self.init(
            name: topic.name,
            partitions: topic.partitions.map {
                Partition(
                    partition: $0.partition, offset: $0.offset, leaderEpoch: $0.leaderEpoch,
                    metadata: $0.metadata, error: $0.error)
            })
    }
}
