import Access
import Coordination
import DataProtos
import Essentials
import HashTreeCollections
import Metadata
import NodeCore
import ShareGroups
import SwiftProtobuf

extension AcknowledgeType {
    init(_ wire: WireAcknowledgement) throws(Failure) {
        switch wire.type {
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
                "`type` must be ACKNOWLEDGE_TYPE_ACCEPT, _RELEASE, _REJECT or _RENEW")
        }
    }
}

extension ShareGroupSettings {
    /// Applies the settings that are present in `wire`.
    mutating func apply(_ wire: WireQueueSettings) {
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

    /// X8: hides a dead-letter topic that the caller may not describe; an empty name would mean that there is none.
    mutating func filter(by visibility: Visibility) {
        guard !deadLetterTopic.isEmpty, !visibility.includes(.topic(deadLetterTopic)) else {
            return
        }
        deadLetterTopic = Self.hiddenTopic
    }

    init(_ settings: ShareGroupSettings) {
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
    init(_ acquired: AcquireResponse, in image: MetadataImage) {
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
    /// X8: omits the topics that the caller may not describe.
    mutating func filter(by visibility: Visibility) {
        partitions = visibility.filter(partitions) { .topic($0.topic) }
        blocked = visibility.filter(blocked) { .topic($0.topic) }
        settings.filter(by: visibility)
        // The details of this failure name the dead-letter topic, possibly an earlier one.
        guard
            !visibility.includes(.cluster)
                || settings.deadLetterTopic == WireQueueSettings.hiddenTopic
        else { return }
        for index in blocked.indices
        where blocked[index].reason == ShareGroupStatus.Reason.deadLetterFailure.rawValue {
            blocked[index].message =
                "dead letters cannot be written; ask an operator to run `millrace cluster health`"
        }
    }

    /// Omits the partitions.
    init(_ shareGroup: ShareGroup, named name: String) {
        self.init()
        (group, settings, workers) = (
            name, WireQueueSettings(shareGroup.settings), shareGroup.consumers
        )
    }
}

extension WireQueuePartitionDescription {
    init(_ state: SharePartition, _ name: PartitionName, at time: CoordinatorTime) {
        self.init()
        (topic, partition) = (name.topic, name.partition)
        (startOffset, nextOffset) = (state.start.rawValue, state.next.rawValue)
        unfinished = Int32(clamping: state.unfinishedCount)
        delayed = Int32(clamping: state.delayedCount(wallClock: time.wallClock))
        blockedByKey = Int32(clamping: state.blockedByKeyCount)
        (discarded, expired) = (state.discarded, state.expired)
        acquired = state.acquired.map { run in
            .with {
                ($0.offset, $0.count) = (run.offset.rawValue, Int32(clamping: run.count))
                ($0.worker, $0.acquiredAt, $0.deliveryCount) = (
                    run.consumer, run.since, run.deliveries
                )
            }
        }
    }
}
