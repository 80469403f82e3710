internal import Essentials
internal import NIOCore
internal import Protocol
internal import SwiftProtobuf

/// How a share group hands out records; what is `nil` stays as it is.
public struct QueueSettings: Sendable, Hashable {
    /// Whether it leaves out what is in a partition that is new to it; unless set, the first worker says.
    public var startsAtEnd: Bool?
    /// For how long a record is a worker's; 30 s by default.
    public var lockDuration: Duration?
    /// After so many deliveries a record is given up; 5 by default.
    public var maxDeliveries: Int32?
    /// Gets a copy of each record that is given up, with headers that begin with `dead-letter-`; empty for none.
    public var deadLetterTopic: String?
    /// Of the records with the same key in a partition, one at a time is handed out, in their order.
    public var isOrderedByKey: Bool?
    /// How long a released record waits after its first delivery; twice as long after each further one.
    public var backoff: Duration?

    public init() {}
}

/// A share group: who holds what, and what is not done.
public struct QueueDescription: Sendable, Hashable {
    public struct Held: Sendable, Hashable {
        public var offsets: Range<Int64>
        public var worker: String
        /// Milliseconds since 1970.
        public var since: Int64
        public var deliveryCount: Int32
    }

    public struct Partition: Sendable, Hashable {
        public var name: TopicPartition
        /// All below is done.
        public var startOffset: Int64
        /// Nothing from here on has been looked at.
        public var nextOffset: Int64
        /// Of the records in between, how many are not done, and how many of these wait for their time.
        public var unfinished: Int32
        public var delayed: Int32
        /// How many of the unfinished records wait for an earlier record with their key.
        public var behindKey: Int32
        /// How many were rejected or delivered too often.
        public var givenUp: Int64
        /// How many were deleted from the topic before they were done.
        public var missed: Int64
        public var held: [Held]
    }

    /// A partition in which the group does not make progress.
    public struct Blocked: Sendable, Hashable {
        public var partition: TopicPartition
        /// Such as `backlog_limit`; queues.proto lists the reasons.
        public var reason: String
        /// The details, and what to do next.
        public var message: String
    }

    public var name: String
    public var settings: QueueSettings
    /// Those that hold records or wait for some.
    public var workers: [String]
    public var partitions: [Partition]
    public var blocked: [Blocked]
}

/// Share groups from outside.
extension Admin {
    /// All share groups, without their partitions.
    public func listQueues() async throws(MillraceError) -> [QueueDescription] {
        let answer: WireListQueuesResponse = try await core.callQueues(
            "List", WireListQueuesRequest(), timeout: .seconds(5))
        return answer.groups.map(QueueDescription.init)
    }

    /// - Throws: `GROUP_ID_NOT_FOUND`.
    public func describeQueue(_ group: String) async throws(MillraceError) -> QueueDescription {
        QueueDescription(
            try await core.callQueues(
                "Describe", WireDescribeQueueRequest.with { $0.group = group }))
    }

    /// Changes the settings that are given, and returns all; a group that does not exist is made by that.
    @discardableResult
    public func configureQueue(_ group: String, _ settings: QueueSettings)
        async throws(MillraceError) -> QueueSettings
    {
        let request = WireConfigureQueueRequest.with {
            ($0.group, $0.settings) = (group, settings.wire)
        }
        return QueueSettings(try await core.callQueues("Configure", request))
    }

    /// Forgets a share group without workers.
    public func deleteQueue(_ group: String) async throws(MillraceError) {
        let _: WireDeleteQueueResponse = try await core.callQueues(
            "Delete", WireDeleteQueueRequest.with { $0.group = group })
    }

    /// Has the records delivered again that a group has given up since this was last done; no other group gets them twice.
    ///
    /// The dead letters say which they are. They are read by the consumer group whose name is this one's and `.redeliver`.
    /// - Returns: how many are going to be delivered, and how many are no longer in their topics, but only dead letters.
    public func redeliverDeadLetters(of group: String) async throws(MillraceError) -> (
        count: Int, gone: Int
    ) {
        guard let topic = try await describeQueue(group).settings.deadLetterTopic, !topic.isEmpty
        else {
            throw .invalidArgument("group '\(group)' has no dead-letter topic")
        }
        var configuration = ConsumerConfiguration()
        (configuration.stopsAtEnd, configuration.reset, configuration.autoCommitInterval) = (
            true, .earliest, nil
        )
        let letters = try Consumer(
            client: client, group: group + ".redeliver", topics: [topic],
            configuration: configuration)
        var total = (count: 0, gone: 0)
        do throws(MillraceError) {
            for try await batch in letters {
                let origins = try batch.all().compactMap { $0.origin(in: group) }
                for (partition, offsets) in Dictionary(grouping: origins, by: \.partition) {
                    let count = try await redeliver(offsets.map(\.offset), of: partition, in: group)
                    total = (total.count + count, total.gone + offsets.count - count)
                }
                try await letters.commit()
            }
        } catch {
            await letters.close()
            throw error
        }
        await letters.close()
        return total
    }

    /// Has records that a group is done with delivered again.
    ///
    /// - Returns: how many of them the partition still has.
    @discardableResult
    public func redeliver(
        _ offsets: [Int64], of partition: TopicPartition, in group: String
    ) async throws(MillraceError) -> Int {
        let start: Int64
        do throws(MillraceError) {
            start =
                try await offset(
                    of: .earliest, topic: partition.topic, partition: partition.partition
                ).offset ?? 0
        } catch {
            guard error.code == .unknownTopicOrPartition else { throw error }
            return 0
        }
        let left = offsets.filter { $0 >= start }
        for first in stride(from: 0, to: left.count, by: 1_000) {
            let _: WireRedeliverResponse = try await core.callQueues(
                "Redeliver",
                WireRedeliverRequest.with {
                    ($0.group, $0.topic, $0.partition) = (
                        group, partition.topic, partition.partition
                    )
                    $0.offsets = Array(left[first...].prefix(1_000))
                })
        }
        return left.count
    }
}

extension ConsumedRecord {
    /// Where the record is that this is a dead letter of, if the group has given it up.
    fileprivate func origin(in group: String) -> (partition: TopicPartition, offset: Int64)? {
        func fact(_ name: String) -> String {
            headers.last { $0.name == "dead-letter-" + name }?.value.map { String(buffer: $0) }
                ?? ""
        }
        guard fact("group") == group, let number = Int32(fact("partition")),
            let offset = Int64(fact("offset"))
        else {
            return nil
        }
        return (TopicPartition(topic: fact("topic"), partition: number), offset)
    }
}

extension QueueSettings {
    fileprivate init(_ wire: WireQueueSettings) {
        self.init()
        startsAtEnd = wire.start == .unspecified ? nil : wire.start == .latest
        (lockDuration, backoff) = (.milliseconds(wire.lockMs), .milliseconds(wire.backoffMs))
        (maxDeliveries, deadLetterTopic, isOrderedByKey) = (
            wire.maxDeliveries, wire.deadLetterTopic, wire.orderByKey
        )
    }

    fileprivate var wire: WireQueueSettings {
        .with {
            if let startsAtEnd { $0.start = startsAtEnd ? .latest : .earliest }
            if let lockDuration { $0.lockMs = Int32(clamping: lockDuration.milliseconds) }
            if let maxDeliveries { $0.maxDeliveries = maxDeliveries }
            if let deadLetterTopic { $0.deadLetterTopic = deadLetterTopic }
            if let isOrderedByKey { $0.orderByKey = isOrderedByKey }
            if let backoff { $0.backoffMs = Int32(clamping: backoff.milliseconds) }
        }
    }
}

extension QueueDescription {
    fileprivate init(_ wire: WireQueueDescription) {
        self.init(
            name: wire.group, settings: QueueSettings(wire.settings), workers: wire.workers,
            partitions: wire.partitions.map { wire in
                Partition(
                    name: TopicPartition(topic: wire.topic, partition: wire.partition),
                    startOffset: wire.startOffset,
                    nextOffset: wire.nextOffset, unfinished: wire.unfinished, delayed: wire.delayed,
                    behindKey: wire.behindKey, givenUp: wire.givenUp, missed: wire.missed,
                    held: wire.held.map {
                        Held(
                            offsets: $0.offset..<max($0.offset, $0.offset &+ Int64($0.count)),
                            worker: $0.worker,
                            since: $0.since, deliveryCount: $0.deliveryCount)
                    })
            },
            blocked: wire.blocked.map {
                Blocked(
                    partition: TopicPartition(topic: $0.topic, partition: $0.partition),
                    reason: $0.reason, message: $0.message)
            })
    }
}
