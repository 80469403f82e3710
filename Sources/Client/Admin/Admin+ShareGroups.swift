import DataProtos
import Essentials
import NIOCore
import SwiftProtobuf

/// The settings of a share group, of which `Admin.configureShareGroup` changes only those that are not `nil`.
public struct ShareGroupConfiguration: Sendable, Hashable {
    /// Whether the group starts at the end of a new partition; if unset, the first consumer decides.
    public var startsAtEnd: Bool?
    /// The acquisition lock duration, 30 s by default.
    public var lockDuration: Duration?
    /// The number of deliveries after which a record is discarded, 5 by default.
    public var maxDeliveries: Int32?
    /// The topic that receives a copy of each discarded record, with `dead-letter-*` headers; empty for none.
    public var deadLetterTopic: String?
    /// Whether the records of a partition that have the same key are delivered one at a time, in order.
    public var isOrderedByKey: Bool?
    /// The redelivery delay after the first release, which doubles with each further delivery.
    public var backoff: Duration?

    public init() {}
}

/// The state of a share group: its locks and its unfinished records.
public struct ShareGroupDescription: Sendable, Hashable {
    public struct AcquiredRange: Sendable, Hashable {
        public var offsets: Range<Int64>
        public var consumer: String
        /// Milliseconds since the Unix epoch.
        public var acquiredAt: Int64
        public var deliveryCount: Int32
    }

    public struct Partition: Sendable, Hashable {
        public var name: TopicPartition
        /// All records below this offset are finished.
        public var startOffset: Int64
        /// The coordinator has not read the records from this offset on.
        public var nextOffset: Int64
        /// The number of unfinished records between the two offsets, and how many of them are delayed.
        public var unfinished: Int32
        public var delayed: Int32
        /// The number of unfinished records that are waiting for an earlier record with the same key.
        public var blockedByKey: Int32
        /// The number of records that were rejected or reached the delivery limit.
        public var discarded: Int64
        /// The number of records that were deleted from the topic before they were finished.
        public var expired: Int64
        public var acquired: [AcquiredRange]
    }

    /// A partition in which the group cannot make progress.
    public struct Blocked: Sendable, Hashable {
        public var partition: TopicPartition
        /// A reason code such as `backlog_limit`; queues.proto lists them all.
        public var reason: String
        /// The details and the recommended action.
        public var message: String
    }

    public var name: String
    public var settings: ShareGroupConfiguration
    /// The share consumers that hold locks or are waiting for records.
    public var consumers: [String]
    public var partitions: [Partition]
    public var blocked: [Blocked]
}

/// Share group administration.
extension Admin {
    /// Lists all share groups, without their partitions.
    ///
    /// - Throws: `COORDINATOR_NOT_AVAILABLE`, or a common error (see `Admin`).
    public func listShareGroups() async throws(MillraceError) -> [ShareGroupDescription] {
        let response: WireListQueuesResponse = try await core.callQueues(
            "List", WireListQueuesRequest(), timeout: .seconds(5))
        return response.groups.map(ShareGroupDescription.init)
    }

    /// Returns a share group's settings, consumers and partitions.
    ///
    /// - Throws: `GROUP_ID_NOT_FOUND`, or a common error (see `Admin`).
    public func describeShareGroup(_ group: String) async throws(MillraceError)
        -> ShareGroupDescription
    {
        ShareGroupDescription(
            try await core.callQueues(
                "Describe", WireDescribeQueueRequest.with { $0.group = group }))
    }

    /// Updates a share group's settings, creating the group if necessary, and returns all settings.
    ///
    /// - Throws: `INVALID_CONFIG` for a value that is out of range, or a common error (see `Admin`).
    @discardableResult
    public func configureShareGroup(_ group: String, _ settings: ShareGroupConfiguration)
        async throws(MillraceError) -> ShareGroupConfiguration
    {
        let request = WireConfigureQueueRequest.with {
            ($0.group, $0.settings) = (group, settings.wire)
        }
        return ShareGroupConfiguration(try await core.callQueues("Configure", request))
    }

    /// Deletes a share group that has no consumers.
    ///
    /// - Throws: `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, or a common error (see `Admin`).
    public func deleteShareGroup(_ group: String) async throws(MillraceError) {
        let _: WireDeleteQueueResponse = try await core.callQueues(
            "Delete", WireDeleteQueueRequest.with { $0.group = group })
    }

    /// Redelivers the records that a group has discarded since the last call, without affecting other groups.
    ///
    /// The records are identified by reading the dead-letter topic as the consumer group `<group>.redeliver`.
    /// - Returns: The number of records that will be redelivered, and the number that no longer exist in their topics.
    /// - Throws: `INVALID_ARGUMENT` if the group has no dead-letter topic, or an error of `describeShareGroup` or
    ///   `redeliver`.
    public func redeliverDeadLetters(of group: String) async throws(MillraceError) -> (
        count: Int, missing: Int
    ) {
        guard let topic = try await describeShareGroup(group).settings.deadLetterTopic,
            !topic.isEmpty
        else {
            throw .invalidArgument("group '\(group)' has no dead-letter topic")
        }
        var configuration = ConsumerConfiguration()
        (
            configuration.stopsAtEnd, configuration.autoOffsetReset,
            configuration.autoCommitInterval
        ) = (
            true, .earliest, nil
        )
        let deadLetters = try Consumer(
            client: client, group: group + ".redeliver", topics: [topic],
            configuration: configuration)
        var total = (count: 0, missing: 0)
        do throws(MillraceError) {
            for try await batch in deadLetters {
                let origins = try batch.all().compactMap { $0.origin(in: group) }
                for (partition, offsets) in Dictionary(grouping: origins, by: \.partition) {
                    let count = try await redeliver(offsets.map(\.offset), of: partition, in: group)
                    total = (total.count + count, total.missing + offsets.count - count)
                }
                try await deadLetters.commit()
            }
        } catch {
            await deadLetters.close()
            throw error
        }
        await deadLetters.close()
        return total
    }

    /// Makes finished records available to a share group again.
    ///
    /// - Returns: The number of these records that the partition still contains.
    /// - Throws: `GROUP_ID_NOT_FOUND`, `INVALID_REQUEST`, `THROTTLING_QUOTA_EXCEEDED` if there are too many unfinished
    ///   records, or a common error (see `Admin`).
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
        let retained = offsets.filter { $0 >= start }
        for first in stride(from: 0, to: retained.count, by: 1_000) {
            let _: WireRedeliverResponse = try await core.callQueues(
                "Redeliver",
                WireRedeliverRequest.with {
                    ($0.group, $0.topic, $0.partition) = (
                        group, partition.topic, partition.partition
                    )
                    $0.offsets = Array(retained[first...].prefix(1_000))
                })
        }
        return retained.count
    }
}

extension ConsumedRecord {
    /// Returns the position of the original record, if this is a dead letter of `group`.
    fileprivate func origin(in group: String) -> (partition: TopicPartition, offset: Int64)? {
        func header(_ name: String) -> String {
            headers.last { $0.name == "dead-letter-" + name }?.value.map { String(buffer: $0) }
                ?? ""
        }
        guard header("group") == group, let number = Int32(header("partition")),
            let offset = Int64(header("offset"))
        else {
            return nil
        }
        return (TopicPartition(topic: header("topic"), partition: number), offset)
    }
}

extension ShareGroupConfiguration {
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

extension ShareGroupDescription {
    fileprivate init(_ wire: WireQueueDescription) {
        self.init(
            name: wire.group, settings: ShareGroupConfiguration(wire.settings),
            consumers: wire.workers,
            partitions: wire.partitions.map { wire in
                Partition(
                    name: TopicPartition(topic: wire.topic, partition: wire.partition),
                    startOffset: wire.startOffset,
                    nextOffset: wire.nextOffset, unfinished: wire.unfinished, delayed: wire.delayed,
                    blockedByKey: wire.blockedByKey, discarded: wire.discarded,
                    expired: wire.expired,
                    acquired: wire.acquired.map {
                        AcquiredRange(
                            offsets: $0.offset..<max($0.offset, $0.offset &+ Int64($0.count)),
                            consumer: $0.worker,
                            acquiredAt: $0.acquiredAt, deliveryCount: $0.deliveryCount)
                    })
            },
            blocked: wire.blocked.map {
                Blocked(
                    partition: TopicPartition(topic: $0.topic, partition: $0.partition),
                    reason: $0.reason, message: $0.message)
            })
    }
}
