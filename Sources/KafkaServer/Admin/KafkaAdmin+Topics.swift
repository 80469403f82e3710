import Access
import AdminProtos
import BrokerServices
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// `DeleteTopics`, `CreatePartitions`, `DeleteRecords` and `DescribeTopicPartitions`.
extension KafkaAdmin {
    func deleteTopics(
        _ request: Kafka.DeleteTopics.Request, _ context: KafkaContext
    ) async -> Kafka.DeleteTopics.Response {
        let named = request.topicNames.map { Kafka.DeleteTopics.Request.Topic(name: $0) }
        let quota = KafkaMutationQuota(
            Kafka.DeleteTopics.self, context, quotaManager: services.cluster.quotaManager)
        var response = await delete(
            context.version >= 6 ? request.topics : named, within: quota, for: context.caller)
        response.throttleMilliseconds = quota.throttleMilliseconds
        // Clients know this error from version 3 (KIP-322).
        for index in response.topics.indices
        where context.version < 3 && response.topics[index].error == .topicDeletionDisabled {
            response.topics[index].error = .invalidRequest
        }
        return response
    }

    func describeTopicPartitions(
        _ request: Kafka.DescribeTopicPartitions.Request,
        for call: KafkaCall<Kafka.DescribeTopicPartitions>
    ) {
        call.respond(
            .init(to: request, in: metadata) {
                services.cluster.visibility(for: call.caller).operations(on: .topic($0))
            })
    }

    private func delete(
        _ topics: [Kafka.DeleteTopics.Request.Topic], within quota: KafkaMutationQuota,
        for caller: Caller
    ) async -> Kafka.DeleteTopics.Response {
        var response = Kafka.DeleteTopics.Response()
        // C12: topics are their ids. Resolve the names now: while the controller is slow, the client may time out,
        // delete the topic through another broker and recreate it, and the new topic must survive.
        if topics.contains(where: { find($0) == nil }) { await propagation.waitForAllBrokers() }
        let found = topics.map { (topic: $0, known: find($0)) }
        // One topic may be listed by its name and by its id.
        let repeated = found.repeatedKeys { $0.known?.name ?? $0.topic.key }
        for (topic, known) in found.withoutRepetition(by: { $0.topic.key }) where !Task.isCancelled
        {
            var entry = Kafka.DeleteTopics.Response.Topic(name: topic.name, topicID: topic.topicID)
            do throws(Failure) {
                if let name = known?.name ?? topic.name {
                    try services.cluster.authorize(
                        .deleteTopic(name, isNameInRequest: topic.topicID == .zero), of: caller)
                }
                if repeated.contains(known?.name ?? topic.key) { throw Failure.repeatedResource }
                guard topic.topicID == .zero ? topic.name != nil : (topic.name ?? "").isEmpty else {
                    throw Failure(.invalidRequest, "specify either the topic's name or its id")
                }
                guard let known else {
                    if await services.hasStaleMetadata() {
                        throw Failure(
                            .requestTimedOut,
                            "this node has no contact with the active controller, so its metadata may be stale; retry shortly"
                        )
                    }
                    guard topic.topicID == .zero else {
                        throw Failure(.unknownTopicID, "there is no topic \(topic.topicID)")
                    }
                    throw Failure(
                        .unknownTopicOrPartition, "there is no topic '\(topic.name ?? "")'")
                }
                entry.name = known.name
                try quota.check()
                var request = WireDeleteTopicRequest()
                request.name = known.name
                request.topicID = known.id.description
                let deleted: WireDeleteTopicResponse = try await sendToController(
                    "Admin/DeleteTopic", request, for: caller)
                entry.topicID = TopicID(deleted.topicID) ?? topic.topicID
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.topics.append(entry)
        }
        await propagation.waitForAllBrokers()
        return response
    }

    private func find(_ topic: Kafka.DeleteTopics.Request.Topic) -> TopicImage? {
        topic.topicID == .zero
            ? metadata.topic(named: topic.name ?? "") : metadata.topics[topic.topicID]
    }

    func createPartitions(
        _ request: Kafka.CreatePartitions.Request, _ context: KafkaContext
    ) async -> Kafka.CreatePartitions.Response {
        let caller = context.caller
        var response = Kafka.CreatePartitions.Response()
        let image = metadata
        // X8: topics that the caller may not describe are left out, so that the sum reveals nothing about them.
        let added = request.topics.reduce(0) { sum, topic in
            guard let known = image.topic(named: topic.name),
                services.cluster.visibility(for: caller).includes(.topic(topic.name))
            else { return sum }
            return sum + max(0, Int(topic.partitionCount) - known.partitions.count)
        }
        let quota = KafkaMutationQuota(
            Kafka.CreatePartitions.self, context, quotaManager: services.cluster.quotaManager)
        let limitError = Failure(partitionsInRequest: added)
        let repeated = request.topics.repeatedKeys { $0.name }
        for topic in request.topics.withoutRepetition(by: { $0.name }) where !Task.isCancelled {
            var entry = Kafka.CreatePartitions.Response.Result(name: topic.name)
            do throws(Failure) {
                if repeated.contains(topic.name) { throw Failure.repeatedResource }
                if let limitError { throw limitError }
                if !request.validateOnly { try quota.check() }
                var growth = WireCreatePartitionsRequest()
                growth.name = topic.name
                growth.partitions = topic.partitionCount
                growth.validateOnly = request.validateOnly
                growth.assignments = (topic.assignments ?? []).map { assignment in
                    var wire = WireReplicaAssignment()
                    wire.replicas = assignment.brokerIDs
                    return wire
                }
                let grown: WireCreatePartitionsResponse = try await sendToController(
                    "Admin/CreatePartitions", growth, for: caller)
                // Kafka clients expect an error if the partition count does not increase.
                guard grown.created > 0 else {
                    throw Failure(
                        .invalidPartitions,
                        "topic '\(topic.name)' has \(grown.partitions) partitions already")
                }
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.results.append(entry)
        }
        response.throttleMilliseconds = quota.throttleMilliseconds
        await propagation.waitForAllBrokers()
        return response
    }
}

extension KafkaReplicaAdmin {
    func deleteRecords(
        _ request: Kafka.DeleteRecords.Request, for call: KafkaCall<Kafka.DeleteRecords>
    ) {
        typealias Response = Kafka.DeleteRecords.Response
        let timeout = Duration.milliseconds(max(0, request.timeoutMilliseconds))
        // A repeated partition gets one result, and its last entry wins.
        var offsets: [PartitionName: Int64] = [:]
        for topic in request.topics {
            for partition in topic.partitions {
                let name = PartitionName(topic: topic.name, partition: partition.partition)
                offsets[name] = partition.offset
            }
        }
        let partitions = offsets.keys.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
        let deletions = partitions.map { name in
            let offset = offsets[name] ?? -1
            return DeleteRecordsRequest(
                partition: name, before: offset == -1 ? nil : Offset(offset), timeout: timeout)
        }
        services.partitions.performAll(
            deletions,
            call.forService { result in
                var outcomes = ((try? result.get()) ?? []).makeIterator()
                var response = Response()
                for name in partitions {
                    var entry = Response.Topic.Partition(
                        partition: name.partition, lowWatermark: -1)
                    switch outcomes.next() {
                    case .success(let start)?: entry.lowWatermark = start.rawValue
                    case .failure(let failure)?: entry.error = failure.kafkaCode
                    case nil: entry.error = .requestTimedOut
                    }
                    if response.topics.last?.name != name.topic {
                        response.topics.append(Response.Topic(name: name.topic))
                    }
                    response.topics[response.topics.count - 1].partitions.append(entry)
                }
                call.respond(response)
            })
    }
}

extension Kafka.DeleteTopics.Request.Topic {
    /// The name, or the id in a form that is not a valid name.
    fileprivate var key: String { topicID == .zero ? name ?? "" : "#\(topicID)" }
}

extension Kafka.DescribeTopicPartitions.Response {
    private static let maxPartitionsPerPage = 2_000

    /// Creates one page of topics in name order, with the cursor of the next page.
    ///
    /// - Parameter operations: returns the caller's authorized operations on a topic, as `Visibility.operations` does.
    init(
        to request: Kafka.DescribeTopicPartitions.Request, in image: MetadataImage,
        operations: (String) -> Int32
    ) {
        self.init()
        let requested =
            request.topics.isEmpty
            ? Set(image.topicIDs.keys) : Set(request.topics.map(\.name))
        let start = request.cursor
        var remaining = min(max(1, Int(request.responsePartitionLimit)), Self.maxPartitionsPerPage)
        for name in requested.sorted() where name >= start?.name ?? "" {
            let allowed = operations(name)
            guard allowed & 1 << Int32(AccessOperation.describe.rawValue) != 0 else {
                if !request.topics.isEmpty {
                    topics.append(Topic(error: .topicAuthorizationFailed, name: name))
                }
                continue
            }
            guard let topic = image.topic(named: name) else {
                topics.append(Topic(error: ErrorCode(ofUnknownTopic: name), name: name))
                continue
            }
            let first = name == start?.name ? max(0, Int(start?.partition ?? 0)) : 0
            let rest = min(first, topic.partitions.count)..<topic.partitions.count
            let page = rest.prefix(remaining)
            if !page.isEmpty || rest.isEmpty {
                topics.append(Topic(topic, page, in: image, operations: allowed))
            }
            remaining -= page.count
            if page.count < rest.count {
                nextCursor = Cursor(name: name, partition: Int32(page.upperBound))
                return
            }
        }
    }
}

extension Kafka.DescribeTopicPartitions.Response.Topic {
    fileprivate init(
        _ topic: TopicImage, _ numbers: Range<Int>, in image: MetadataImage, operations: Int32
    ) {
        self.init(
            name: topic.name, topicID: topic.id, isInternal: InternalTopics.contains(topic.name),
            partitions: numbers.map { number in
                let state = topic.partitions[number]
                return Partition(
                    error: state.leader == nil ? .leaderNotAvailable : nil,
                    partition: Int32(number), leaderID: state.leader?.rawValue ?? -1,
                    leaderEpoch: state.leaderEpoch.rawValue,
                    replicas: state.replicas.map(\.rawValue),
                    inSyncReplicas: state.isr.map(\.rawValue),
                    eligibleLeaders: state.eligibleLeaderReplicas.map(\.rawValue),
                    lastKnownEligibleLeaders: [],
                    offlineReplicas: image.unusableReplicas(of: state).map(\.rawValue))
            }, topicAuthorizedOperations: operations)
    }
}

extension MetadataImage {
    /// Returns the replicas that are offline or on a fenced or unregistered broker.
    func unusableReplicas(of state: PartitionState) -> [NodeID] {
        state.replicas.filter { brokers[$0]?.fenced ?? true || state.offlineReplicas.contains($0) }
    }
}
