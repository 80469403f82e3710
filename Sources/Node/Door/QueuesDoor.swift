internal import Access
internal import Coordination
internal import Essentials
internal import HashTreeCollections
internal import Metadata
internal import NIOCore
internal import Protocol
internal import Queues
internal import RPC
internal import SwiftProtobuf

/// `millrace.v1.Queues`: share groups, for this door and for that of Kafka.
struct QueuesDoor: Sendable {
    typealias Method<Request: Message & Sendable, Response: Message & Sendable> = CoordinatorMethod<
        CoordinatedQueues, Request, Response
    >

    static let path = "/millrace.v1.Queues/"

    let service: ShareGroupService
    let peers: BrokerPeers

    /// The most partitions, verdicts or offsets of one call.
    private static let maxCount = 10_000

    init(_ services: Services, peers: BrokerPeers) {
        (service, self.peers) = (services.queues, peers)
    }

    var coordinators: Coordinators<CoordinatedQueues> { service.coordinators }
    var image: MetadataImage { coordinators.metadata.current }

    func register(in router: inout Router) {
        var acquire = self.acquire
        acquire.maxWait = { Self.maxWait(of: $0) }
        acquire.register(in: &router)
        acknowledge.register(in: &router)
        configure.register(in: &router)
        redeliver.register(in: &router)
        describe.register(in: &router)
        delete.register(in: &router)
        router.serve(Self.path + "List") { call throws(Failure) in
            let listed: ServiceCall<[WireQueueDescription]> = call.answering { all in
                let visibility = service.visibility(for: call.caller)
                var response = WireListQueuesResponse()
                response.groups = visibility.filter(all) { .group($0.group) }
                    .sorted { $0.group < $1.group }
                for index in response.groups.indices {
                    response.groups[index].filter(by: visibility)
                }
                return response
            }
            coordinators.collect(Self.path + "List", WireListQueuesRequest(), by: peers, listed) {
                queues in
                queues.coordinator.queues.map { WireQueueDescription($1, named: $0) }
            } items: { (answer: WireListQueuesResponse) in
                answer.groups
            }
        }
    }

    /// - Parameter needs: the group, what the caller does with it, and the topics that it reads.
    private func method<Request, Response>(
        _ name: String,
        needs: @escaping @Sendable (Request) -> (group: String, GroupOperation, topics: [String]),
        also check: @escaping @Sendable (Request, Caller) throws(Failure) -> Void = { _, _ in },
        _ serve:
            @escaping @Sendable (Request, CoordinatedQueues, ServiceCall<Response>) throws(Failure)
            -> Void
    ) -> Method<Request, Response> {
        Method(path: Self.path + name, coordinators: coordinators, peers: peers) {
            request, caller throws(Failure) in
            let (group, operation, topics) = needs(request)
            try Self.check(count: topics.count)
            try service.authorize(GroupAccess(operation, group, topics: topics), of: caller)
            try check(request, caller)
            return group
        } here: { request, partition, call in
            partition.serve(call) { queues throws(Failure) in try serve(request, queues, call) }
        }
    }

    private static func check(count: Int) throws(Failure) {
        guard count <= maxCount else {
            throw Failure(
                .invalidRequest,
                "a call names at most \(maxCount) partitions or records; make several")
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

    // MARK: Workers

    private static func maxWait(of request: WireAcquireRequest) -> Duration {
        .milliseconds(request.hasMaxWaitMs ? min(max(0, request.maxWaitMs), 60_000) : 5_000)
    }

    var acquire: Method<WireAcquireRequest, WireAcquireResponse> {
        method("Acquire", needs: { ($0.group, .consume, $0.topics + $0.partitions.map(\.topic)) }) {
            request, queues, call throws(Failure) in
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
            var acquisition = Acquisition(worker: request.worker, partitions: wanted.sorted())
            acquisition.maxRecords = Int(request.maxRecords)
            acquisition.maxWait = Self.maxWait(of: request)
            acquisition.startsAtEnd = request.start == .latest
            try queues.acquire(
                acquisition, in: request.group,
                call.converting { WireAcquireResponse($0, in: image) })
        }
    }

    var acknowledge: Method<WireAcknowledgeRequest, WireAcknowledgeResponse> {
        method("Acknowledge", needs: { ($0.group, .consume, $0.verdicts.map(\.topic)) }) {
            request, queues, call throws(Failure) in
            let image = image
            try Self.check(
                count: request.verdicts.reduce(request.left.count) { $0 + Int(max(1, $1.count)) })
            let left = Set(
                request.left.compactMap { try? partition($0.partition, of: $0.topic, in: image) })
            let leaves = { (id: TopicPartition) in request.leaves || left.contains(id) }
            let verdicts = try request.verdicts.map { wire throws(Failure) in
                guard (0..<Int64.max / 2).contains(wire.offset), wire.count >= 0 else {
                    throw Failure(.invalidRequest, "offsets and counts begin with 0")
                }
                // Nobody holds a record of a topic that is gone, and the other verdicts count all the same.
                return (
                    partition: TopicPartition(
                        topic: image.topicIDs[wire.topic] ?? .zero, partition: wire.partition),
                    offsets: Offset(wire.offset)..<Offset(wire.offset + Int64(max(1, wire.count))),
                    verdict: try Verdict(wire)
                )
            }
            try queues.change(call) { coordinator, time throws(Failure) in
                let refusals = try coordinator.acknowledge(
                    verdicts, by: request.worker,
                    leaves: request.leaves || !left.isEmpty ? leaves : nil, in: request.group,
                    at: time)
                var response = WireAcknowledgeResponse()
                for case (let index, let refusal?) in refusals.enumerated() {
                    response.refused.append(
                        .with {
                            ($0.index, $0.error, $0.message) = (
                                Int32(index), refusal.kafkaCode.name, refusal.message
                            )
                        })
                }
                return response
            }
        }
    }

    // MARK: Operators

    /// Whoever may delete a group may change it, too.
    var configure: Method<WireConfigureQueueRequest, WireQueueSettings> {
        method(
            "Configure", needs: { ($0.group, .administer, []) },
            also: { request, caller throws(Failure) in
                let topic = request.settings.deadLetterTopic
                guard !topic.isEmpty else { return }
                try service.authorizeDeadLetterTopic(of: caller)
                try InternalTopics.protect(topic, from: "take dead letters")
                _ = try partition(0, of: topic, in: image)
            }
        ) { request, queues, call throws(Failure) in
            try queues.change(call) { coordinator, _ throws(Failure) in
                WireQueueSettings(
                    try coordinator.configure(request.group, by: call.caller.principal) {
                        $0.take(request.settings)
                    }
                )
            }
        }.filtered { settings, caller in settings.filter(by: service.visibility(for: caller)) }
    }

    private var redeliver: Method<WireRedeliverRequest, WireRedeliverResponse> {
        method("Redeliver", needs: { ($0.group, .consume, [$0.topic]) }) {
            request, queues, call throws(Failure) in
            try Self.check(count: request.offsets.count)
            let id = try partition(request.partition, of: request.topic, in: image)
            try queues.change(call) { coordinator, _ throws(Failure) in
                try coordinator.redeliver(
                    request.offsets.map { Offset($0) }, of: id, in: request.group)
                return WireRedeliverResponse()
            }
        }
    }

    var describe: Method<WireDescribeQueueRequest, WireQueueDescription> {
        method("Describe", needs: { ($0.group, .describe, []) }) { request, queues, call in
            queues.log.answer(call) { () throws(Failure) in
                let (queue, image) = (try queues.coordinator.queue(request.group), image)
                var description = WireQueueDescription(queue, named: request.group)
                description.partitions = queue.partitions.compactMap { id, partition in
                    image.topics[id.topic].map {
                        WireQueuePartitionDescription(
                            partition, PartitionName(topic: $0.name, partition: id.partition),
                            at: queues.log.time)
                    }
                }.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
                description.blocked = queues.status(of: request.group).blocked.map { blocked in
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
            description.filter(by: service.visibility(for: caller))
        }
    }

    private var delete: Method<WireDeleteQueueRequest, WireDeleteQueueResponse> {
        method("Delete", needs: { ($0.group, .administer, []) }) {
            request, queues, call throws(Failure) in
            try queues.change(call) { coordinator, _ throws(Failure) in
                try coordinator.delete(request.group)
                return WireDeleteQueueResponse()
            }
        }
    }
}

extension Verdict {
    fileprivate init(_ wire: WireRecordVerdict) throws(Failure) {
        switch wire.verdict {
        case .accept: self = .accept
        case .renew: self = .renew
        case .reject: self = .reject(reason: wire.reason)
        case .release:
            self = .release(
                after: wire.hasDelayMs ? .milliseconds(max(0, wire.delayMs)) : nil,
                reason: wire.reason)
        case .unspecified, .UNRECOGNIZED:
            throw Failure(
                .invalidRequest,
                "`verdict` is VERDICT_ACCEPT, VERDICT_RELEASE, VERDICT_REJECT or VERDICT_RENEW")
        }
    }
}

extension QueueSettings {
    /// Takes the settings that are given.
    fileprivate mutating func take(_ wire: WireQueueSettings) {
        if wire.start != .unspecified { startsAtEnd = wire.start == .latest }
        if wire.hasLockMs { lockDuration = .milliseconds(wire.lockMs) }
        if wire.hasMaxDeliveries { maxDeliveries = wire.maxDeliveries }
        if wire.hasDeadLetterTopic { deadLetterTopic = wire.deadLetterTopic }
        if wire.hasOrderByKey { isOrderedByKey = wire.orderByKey }
        if wire.hasBackoffMs { backoff = .milliseconds(wire.backoffMs) }
    }
}

extension WireQueueSettings {
    fileprivate static let hiddenTopic = "(hidden)"

    /// Hides a dead-letter topic that the caller may not describe; an empty name would say that there is none.
    fileprivate mutating func filter(by visibility: Visibility) {
        guard !deadLetterTopic.isEmpty, !visibility.includes(.topic(deadLetterTopic)) else {
            return
        }
        deadLetterTopic = Self.hiddenTopic
    }

    fileprivate init(_ settings: QueueSettings) {
        self.init()
        start = settings.startsAtEnd.map { $0 ? .latest : .earliest } ?? .unspecified
        lockMs = Int32(clamping: settings.lockDuration.milliseconds)
        maxDeliveries = settings.maxDeliveries
        deadLetterTopic = settings.deadLetterTopic
        orderByKey = settings.isOrderedByKey
        backoffMs = Int32(clamping: settings.backoff.milliseconds)
    }
}

extension WireAcquireResponse {
    fileprivate init(_ acquired: Acquired, in image: MetadataImage) {
        self.init()
        lockMs = Int32(clamping: acquired.lockDuration.milliseconds)
        records = acquired.deliveries.map { delivery in
            .with {
                $0.topic = image.topics[delivery.partition.topic]?.name ?? ""
                $0.partition = delivery.partition.partition
                $0.record = WireRecord(delivery.record)
                $0.deliveryCount = delivery.count
            }
        }
    }
}

extension WireQueueDescription {
    /// Leaves out the topics that the caller may not describe.
    fileprivate mutating func filter(by visibility: Visibility) {
        partitions = visibility.filter(partitions) { .topic($0.topic) }
        blocked = visibility.filter(blocked) { .topic($0.topic) }
        settings.filter(by: visibility)
        // The details of this failure name the dead-letter topic, which may also be an earlier one.
        guard
            !visibility.includes(.cluster)
                || settings.deadLetterTopic == WireQueueSettings.hiddenTopic
        else { return }
        for index in blocked.indices
        where blocked[index].reason == QueueStatus.Reason.deadLetterFailure.rawValue {
            blocked[index].message =
                "dead letters cannot be written; ask an operator to run `millrace cluster health`"
        }
    }

    /// Without its partitions.
    fileprivate init(_ queue: Queue, named name: String) {
        self.init()
        (group, settings, workers) = (name, WireQueueSettings(queue.settings), queue.workers)
    }
}

extension WireQueuePartitionDescription {
    fileprivate init(_ state: QueuePartition, _ name: PartitionName, at time: Moment) {
        self.init()
        (topic, partition) = (name.topic, name.partition)
        (startOffset, nextOffset) = (state.start.rawValue, state.next.rawValue)
        unfinished = Int32(clamping: state.unfinishedCount)
        delayed = Int32(clamping: state.delayedCount(wallClock: time.wallClock))
        behindKey = Int32(clamping: state.behindKeyCount)
        (givenUp, missed) = (state.givenUp, state.missed)
        held = state.held.map { run in
            .with {
                ($0.offset, $0.count) = (run.offset.rawValue, Int32(clamping: run.count))
                ($0.worker, $0.since, $0.deliveryCount) = (run.worker, run.since, run.deliveries)
            }
        }
    }
}
