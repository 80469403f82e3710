import Access
import Coordination
package import DataProtos
package import Essentials
import HashTreeCollections
package import Metadata
package import NodeCore
import ShareGroups
import RPC
package import SwiftProtobuf

/// Authorizes and validates share group requests of both protocols, and serves them at the group's coordinator.
///
/// Requests and responses are the messages of `millrace.v1.Queues`, because brokers forward them in that form.
package struct ShareGroupService: Sendable {
    package typealias Method<Request: Message & Sendable, Response: Message & Sendable> =
        CoordinatorMethod<
            CoordinatedShareGroups, Request, Response
        >

    /// The most partitions, acknowledgements or offsets in one request.
    package static let maxCount = 10_000

    package let coordinators: Coordinators<CoordinatedShareGroups>
    package let peers: BrokerPeers
    package let authorizer: Authorizer

    package init(
        coordinators: Coordinators<CoordinatedShareGroups>, peers: BrokerPeers,
        authorizer: Authorizer
    ) {
        self.coordinators = coordinators
        self.peers = peers
        self.authorizer = authorizer
    }

    package var image: MetadataImage { coordinators.metadata.current }

    package func authorize(_ access: GroupAccess, of caller: Caller) throws(Failure) {
        try authorizer.require(access, in: image, of: caller)
    }

    /// Looks up a topic whose records a consumer wants to acquire or acknowledge.
    package func topic(_ id: TopicID, in image: MetadataImage, for caller: Caller)
        -> Result<TopicImage, Failure>
    {
        // Without an id, the reference would be to the topic with the empty name.
        guard id != .zero else {
            return .failure(Failure(.unknownTopicID, "the topic id is missing"))
        }
        return authorizer.topic(
            TopicReference(id: id), in: image, for: GroupOperation.consume, of: caller)
    }

    package func visibility(for caller: Caller) -> Visibility {
        Visibility(authorizer, for: caller)
    }

    /// Returns a method that authorizes a request for what `requiredAccess` returns, and serves it at the group's coordinator.
    private func method<Request, Response>(
        _ name: String,
        requiredAccess:
            @escaping @Sendable (Request) -> (group: String, GroupOperation, topics: [String]),
        extraCheck check: @escaping @Sendable (Request, Caller) throws(Failure) -> Void = { _, _ in
        },
        _ serve:
            @escaping @Sendable (Request, CoordinatedShareGroups, ServiceCall<Response>)
            throws(Failure)
            -> Void
    ) -> Method<Request, Response> {
        Method(path: MethodPath.queues + name, coordinators: coordinators, peers: peers) {
            request, caller throws(Failure) in
            let (group, operation, topics) = requiredAccess(request)
            try Self.check(count: topics.count)
            try authorize(GroupAccess(operation, group, topics: topics), of: caller)
            try check(request, caller)
            return group
        } ifLocal: { request, partition, call in
            partition.serve(call) { shareGroups throws(Failure) in
                try serve(request, shareGroups, call)
            }
        }
    }

    private static func check(count: Int) throws(Failure) {
        guard count <= maxCount else {
            throw Failure(
                .invalidRequest,
                "a request may name at most \(maxCount) partitions or records; split it")
        }
    }

    private func partition(_ number: Int32, of topic: String, in image: MetadataImage)
        throws(Failure) -> TopicPartition
    {
        guard let found = image.topic(named: topic) else {
            throw PartitionService.unknownTopic(topic)
        }
        guard found.partitions[checked: number] != nil else {
            throw Failure(.unknownTopicOrPartition, "topic '\(topic)' has no partition \(number)")
        }
        return TopicPartition(topic: found.id, partition: number)
    }

    // MARK: Consumers

    package static func maxWait(of request: WireAcquireRequest) -> Duration {
        .milliseconds(request.hasMaxWaitMs ? min(max(0, request.maxWaitMs), 60_000) : 5_000)
    }

    package var acquire: Method<WireAcquireRequest, WireAcquireResponse> {
        method(
            "Acquire",
            requiredAccess: { ($0.group, .consume, $0.topics + $0.partitions.map(\.topic)) }
        ) {
            request, shareGroups, call throws(Failure) in
            let image = image
            var wanted = Set(
                try request.partitions.map { name throws(Failure) in
                    try partition(name.partition, of: name.topic, in: image)
                })
            for topic in Set(request.topics) {
                guard let found = image.topic(named: topic) else {
                    throw PartitionService.unknownTopic(topic)
                }
                wanted.formUnion(
                    found.partitions.indices.map {
                        TopicPartition(topic: found.id, partition: Int32($0))
                    })
                try Self.check(count: wanted.count)
            }
            guard !wanted.isEmpty else { throw Failure(.invalidRequest, "name at least one topic") }
            var acquisition = AcquireRequest(consumer: request.worker, partitions: wanted.sorted())
            acquisition.maxRecords = Int(request.maxRecords)
            acquisition.maxWait = Self.maxWait(of: request)
            acquisition.startsAtEnd = request.start == .latest
            try shareGroups.acquire(
                acquisition, in: request.group,
                call.converting { WireAcquireResponse($0, in: image) })
        }
    }

    package var acknowledge: Method<WireAcknowledgeRequest, WireAcknowledgeResponse> {
        method(
            "Acknowledge",
            requiredAccess: { ($0.group, .consume, $0.acknowledgements.map(\.topic)) }
        ) {
            request, shareGroups, call throws(Failure) in
            let image = image
            try Self.check(
                count: request.acknowledgements.reduce(request.releasePartitions.count) {
                    $0 + Int(max(1, $1.count))
                })
            let left = Set(
                request.releasePartitions.compactMap {
                    try? partition($0.partition, of: $0.topic, in: image)
                })
            let isLeaving = { (id: TopicPartition) in request.releaseAll || left.contains(id) }
            let acknowledgements = try request.acknowledgements.map { wire throws(Failure) in
                guard (0..<Int64.max / 2).contains(wire.offset), wire.count >= 0 else {
                    throw Failure(.invalidRequest, "offsets and counts must not be negative")
                }
                // No record of a deleted topic is acquired, and the other acknowledgements still apply.
                return (
                    partition: TopicPartition(
                        topic: image.topicIDs[wire.topic] ?? .zero, partition: wire.partition),
                    offsets: Offset(wire.offset)..<Offset(wire.offset + Int64(max(1, wire.count))),
                    type: try AcknowledgeType(wire)
                )
            }
            try shareGroups.applyChange(call) { coordinator, time throws(Failure) in
                let errors = try coordinator.acknowledge(
                    acknowledgements, by: request.worker,
                    isLeaving: request.releaseAll || !left.isEmpty ? isLeaving : nil,
                    in: request.group,
                    at: time)
                var response = WireAcknowledgeResponse()
                for case (let index, let failure?) in errors.enumerated() {
                    response.errors.append(
                        .with {
                            ($0.index, $0.error, $0.message) = (
                                Int32(index), failure.kafkaCode.name, failure.message
                            )
                        })
                }
                return response
            }
        }
    }

    // MARK: Operators

    /// Changes a group's settings, which needs the same permission as deleting the group.
    package var configure: Method<WireConfigureQueueRequest, WireQueueSettings> {
        method(
            "Configure", requiredAccess: { ($0.group, .administer, []) },
            extraCheck: { request, caller throws(Failure) in
                let topic = request.settings.deadLetterTopic
                guard !topic.isEmpty else { return }
                // Brokers copy the group's records to this topic, which the caller may not be allowed to read or write.
                try authorizer.require(.alterCluster, of: caller)
                try InternalTopics.rejectIfInternal(topic, action: "take dead letters")
                _ = try partition(0, of: topic, in: image)
            }
        ) { request, shareGroups, call throws(Failure) in
            try shareGroups.applyChange(call) { coordinator, _ throws(Failure) in
                WireQueueSettings(
                    try coordinator.configure(request.group, by: call.caller.principal) {
                        $0.apply(request.settings)
                    }
                )
            }
        }.filtered { settings, caller in settings.filter(by: visibility(for: caller)) }
    }

    /// `configure` with the permissions of Kafka's group configs, which include no dead-letter topic.
    package var alterConfigs: Method<WireConfigureQueueRequest, WireQueueSettings> {
        var method = configure
        method.authorize = { request, caller throws(Failure) in
            try authorizer.require(.alterGroupConfigs(request.group), of: caller)
            return request.group
        }
        return method
    }

    /// `describe` with the permissions of Kafka's group configs.
    package var describeConfigs: Method<WireDescribeQueueRequest, WireQueueDescription> {
        var method = describe
        method.authorize = { request, caller throws(Failure) in
            try authorizer.require(.describeGroupConfigs(request.group), of: caller)
            return request.group
        }
        return method
    }

    /// The settings of a group that has not been configured.
    package static var defaultSettings: WireQueueSettings {
        WireQueueSettings(ShareGroupSettings())
    }

    /// Checks changes to a group's settings without applying them.
    ///
    /// - Throws: `INVALID_CONFIG`.
    package static func validate(_ changes: WireQueueSettings) throws(Failure) {
        var settings = ShareGroupSettings()
        settings.apply(changes)
        try settings.validate()
    }

    package var redeliver: Method<WireRedeliverRequest, WireRedeliverResponse> {
        method("Redeliver", requiredAccess: { ($0.group, .consume, [$0.topic]) }) {
            request, shareGroups, call throws(Failure) in
            try Self.check(count: request.offsets.count)
            let id = try partition(request.partition, of: request.topic, in: image)
            try shareGroups.applyChange(call) { coordinator, _ throws(Failure) in
                try coordinator.redeliver(
                    request.offsets.map { Offset($0) }, of: id, in: request.group)
                return WireRedeliverResponse()
            }
        }
    }

    package var alterOffsets: Method<WireAlterQueueOffsetsRequest, WireAlterQueueOffsetsResponse> {
        method("AlterOffsets", requiredAccess: { ($0.group, .consume, $0.offsets.map(\.topic)) }) {
            request, shareGroups, call throws(Failure) in
            let image = image
            var starts: [TopicPartition: Offset] = [:]
            for wanted in request.offsets {
                let id = try partition(wanted.partition, of: wanted.topic, in: image)
                starts[id] = Offset(wanted.startOffset)
            }
            try shareGroups.applyChange(call) { coordinator, _ throws(Failure) in
                try coordinator.alterOffsets(starts, of: request.group, by: call.caller.principal)
                return WireAlterQueueOffsetsResponse()
            }
        }
    }

    package var deleteOffsets: Method<WireDeleteQueueOffsetsRequest, WireDeleteQueueOffsetsResponse>
    {
        method("DeleteOffsets", requiredAccess: { ($0.group, .administer, $0.topics) }) {
            request, shareGroups, call throws(Failure) in
            let image = image
            let topics = try request.topics.map { name throws(Failure) in
                try partition(0, of: name, in: image).topic
            }
            try shareGroups.applyChange(call) { coordinator, _ throws(Failure) in
                try coordinator.deleteOffsets(in: Set(topics), of: request.group)
                return WireDeleteQueueOffsetsResponse()
            }
        }
    }

    package var describe: Method<WireDescribeQueueRequest, WireQueueDescription> {
        method("Describe", requiredAccess: { ($0.group, .describe, []) }) {
            request, shareGroups, call in
            shareGroups.log.respond(call) { () throws(Failure) in
                let (shareGroup, image) = (
                    try shareGroups.coordinator.shareGroup(request.group), image
                )
                var description = WireQueueDescription(shareGroup, named: request.group)
                description.partitions = shareGroup.partitions.compactMap { id, partition in
                    image.topics[id.topic].map {
                        WireQueuePartitionDescription(
                            partition, PartitionName(topic: $0.name, partition: id.partition),
                            at: shareGroups.log.time)
                    }
                }.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
                description.blocked = shareGroups.status(of: request.group).blocked.map { blocked in
                    WireBlockedQueuePartition.with {
                        ($0.topic, $0.partition) = (
                            blocked.partition.topic, blocked.partition.partition
                        )
                        ($0.reason, $0.message) = (blocked.reason.rawValue, blocked.message)
                    }
                }
                return description
            }
        }.filtered { description, caller in
            description.filter(by: visibility(for: caller))
        }
    }

    package var delete: Method<WireDeleteQueueRequest, WireDeleteQueueResponse> {
        method("Delete", requiredAccess: { ($0.group, .administer, []) }) {
            request, shareGroups, call throws(Failure) in
            try shareGroups.applyChange(call) { coordinator, _ throws(Failure) in
                try coordinator.delete(request.group)
                return WireDeleteQueueResponse()
            }
        }
    }

    /// Responds with the groups that this broker coordinates, without their partitions and without authorization.
    package func listLocal(_ call: ServiceCall<[WireQueueDescription]>) {
        coordinators.readLocal(call) { shareGroups in
            shareGroups.coordinator.groups.map { WireQueueDescription($1, named: $0) }
        }
    }

    /// Responds with the groups of all coordinators that the caller may describe, ordered by name.
    package func list(_ call: ServiceCall<[WireQueueDescription]>) {
        let listed: ServiceCall<[WireQueueDescription]> = call.converting { all in
            let visibility = self.visibility(for: call.caller)
            var groups = visibility.filter(all) { .group($0.group) }.sorted { $0.group < $1.group }
            for index in groups.indices { groups[index].filter(by: visibility) }
            return groups
        }
        coordinators.collect(MethodPath.queues + "List", WireListQueuesRequest(), by: peers, listed)
        {
            shareGroups in
            shareGroups.coordinator.groups.map { WireQueueDescription($1, named: $0) }
        } items: { (response: WireListQueuesResponse) in
            response.groups
        }
    }
}
