import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A topic whose logs are on the brokers, but which the metadata has lost in whole or in part.
package struct LostTopic: Equatable, Sendable {
    /// One broker's log of a partition.
    package struct Copy: Equatable, Sendable {
        package var partition: Int32
        package var broker: NodeID
        /// The latest leader epoch in the log.
        package var lastEpoch: LeaderEpoch
        package var endOffset: Offset

        package init(
            partition: Int32, broker: NodeID, lastEpoch: LeaderEpoch, endOffset: Offset
        ) {
            self.partition = partition
            self.broker = broker
            self.lastEpoch = lastEpoch
            self.endOffset = endOffset
        }
    }

    package var id: TopicID
    package var name: String
    package var copies: [Copy]

    package init(id: TopicID, name: String, copies: [Copy]) {
        self.id = id
        self.name = name
        self.copies = copies
    }
}

package struct RestoredTopic: Equatable, Sendable {
    package struct Partition: Equatable, Sendable {
        package var number: Int32
        package var leader: NodeID
        package var replicas: [NodeID]
        package var endOffset: Offset
        /// Whether no log was found, so that the partition starts empty.
        package var isNew: Bool
    }

    package var name: String
    package var partitions: [Partition]
}

/// The state of one partition, derived from the brokers' logs.
private struct RestoredPartition {
    /// Every broker that has a log, the leader first.
    var replicas: [NodeID]
    /// The brokers whose logs end where the leader's does, including the leader.
    var isr: [NodeID]
    /// Above the epoch of every log, because a broker does not serve a log that is newer than its metadata.
    var leaderEpoch: LeaderEpoch
    var endOffset: Offset

    /// Elects the log with the latest epoch, then the longest: it has all committed records.
    ///
    /// Ties rotate by partition number, to spread the leaders.
    init?(_ copies: [LostTopic.Copy], partition: Int32) {
        guard
            let best = copies.max(by: {
                ($0.lastEpoch, $0.endOffset) < ($1.lastEpoch, $1.endOffset)
            })
        else { return nil }
        let equals = copies.filter {
            $0.lastEpoch == best.lastEpoch && $0.endOffset == best.endOffset
        }.map(\.broker).sorted()
        let shift = Int(partition) % equals.count
        isr = Array(equals[shift...] + equals[..<shift])
        replicas = isr + copies.map(\.broker).filter { !equals.contains($0) }.sorted()
        leaderEpoch = best.lastEpoch.next
        endOffset = best.endOffset
    }
}

extension ControllerState {
    /// Recreates a topic, or raises its leader epochs, from the logs that brokers report.
    ///
    /// The original configs are unknown, so retention is disabled until an operator sets it. An internal topic gets its
    /// usual configs (C17).
    package mutating func restoreTopic(
        _ topic: LostTopic
    ) throws(Failure) -> ControllerResult<RestoredTopic> {
        try check(topic)
        let copies = Dictionary(grouping: topic.copies, by: \.partition)
        if let known = image.topics[topic.id] {
            return try restoreEpochs(of: known, copies)
        }
        guard !image.deletedTopics.contains(topic.id) else {
            throw Failure(
                .invalidRequest, "the topic with id \(topic.id) was deleted and cannot be restored")
        }
        try Self.checkName(topic.name)
        guard image.topicIDs[topic.name] == nil else {
            throw Failure(
                .topicAlreadyExists,
                "another topic '\(topic.name)' exists now; restore the old one under another name"
                    + " with --as, or delete the new one first")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(.topic(id: topic.id, name: topic.name))
        var configs = [
            Settings.all.cleanupPolicy.name: "delete", Settings.all.retentionBytes.name: "-1",
            Settings.all.retention.name: "-1",
        ]
        if InternalTopics.contains(topic.name) {
            let minimum = Settings.all.minInSyncReplicas
            configs = internalTopicConfigs
            configs[minimum.name] = minimum.write(options.node.minInSyncReplicas)
        }
        for (name, value) in configs.sorted(by: { $0.key < $1.key }) {
            builder.append(
                .config(
                    ConfigChange(resource: .topic(topic.name), name: name, value: value)))
        }
        if let next = unusedProducerIDs() {
            builder.append(.producerIDs(broker: -1, epoch: .none, next: next))
        }
        var partitions: [RestoredTopic.Partition] = []
        let allBrokers = Array(Set(topic.copies.map(\.broker))).sorted()
        for number in 0...(copies.keys.max() ?? 0) {
            let restored = RestoredPartition(copies[number] ?? [], partition: number)
            let replicas = restored?.replicas ?? allBrokers
            let isr = restored?.isr ?? allBrokers
            builder.append(
                .partition(
                    TopicPartition(topic: topic.id, partition: number),
                    PartitionState(
                        replicas: replicas, isr: isr, leader: isr[0],
                        leaderEpoch: restored?.leaderEpoch ?? 0)))
            partitions.append(
                RestoredTopic.Partition(
                    number: number, leader: isr[0], replicas: replicas,
                    endOffset: restored?.endOffset ?? 0, isNew: restored == nil))
        }
        guard builder.fitsInBatch else {
            throw Failure(
                .recordListTooLarge, "\(partitions.count) partitions are too many to be restored")
        }
        return builder.result(RestoredTopic(name: topic.name, partitions: partitions))
    }

    /// Returns a next producer id that no restored log contains; `nil` if the current one is already safe.
    ///
    /// A producer that reused an id from the old metadata would have its first records dropped as duplicates. New
    /// metadata counts from 0, so a random start far above avoids collisions, even after another loss.
    private mutating func unusedProducerIDs() -> Int64? {
        let first: Int64 = 1 << 40
        guard image.nextProducerID < first else { return nil }
        return Int64.random(in: first..<(1 << 61), using: &generator)
    }

    /// Validates the reported logs, which are relayed by a client and untrusted.
    private func check(_ topic: LostTopic) throws(Failure) {
        func fail(_ reason: String) -> Failure { Failure(.invalidRequest, reason) }
        guard !topic.copies.isEmpty else { throw fail("no broker has a log of topic \(topic.id)") }
        var seen: Set<[Int32]> = []
        for copy in topic.copies {
            guard (0..<Int32(Settings.maxPartitions)).contains(copy.partition),
                copy.lastEpoch >= .none, copy.lastEpoch.rawValue < .max - 1, copy.endOffset >= 0
            else {
                throw fail(
                    "a log of partition \(copy.partition) has an invalid partition, epoch or offset"
                )
            }
            guard seen.insert([copy.partition, copy.broker.rawValue]).inserted else {
                throw fail("broker \(copy.broker) is listed twice for partition \(copy.partition)")
            }
            guard image.isActive(copy.broker) else {
                throw fail(
                    "broker \(copy.broker) has a log of partition \(copy.partition) but is not active;"
                        + " start it first")
            }
        }
    }

    /// Elects the best logs where the metadata is older than the logs, as after restoring a backup, or lists no leader
    /// candidate.
    private func restoreEpochs(
        of topic: TopicImage, _ copies: [Int32: [LostTopic.Copy]]
    ) throws(Failure) -> ControllerResult<RestoredTopic> {
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.maySplit = true
        var partitions: [RestoredTopic.Partition] = []
        for (number, copies) in copies.sorted(by: { $0.key < $1.key }) {
            let id = TopicPartition(topic: topic.id, partition: number)
            guard let state = image.partition(id),
                let restored = RestoredPartition(copies, partition: number),
                restored.leaderEpoch > state.leaderEpoch.next
                    || state.leader == nil && state.isr.isEmpty
                        && state.eligibleLeaderReplicas.isEmpty
            else { continue }
            let replicas =
                state.replicas + restored.replicas.filter { !state.replicas.contains($0) }
            builder.append(
                .partitionChange(
                    PartitionChange(
                        id: id, replicas: replicas, isr: restored.isr, eligibleLeaderReplicas: [],
                        leader: .broker(restored.isr[0]),
                        offlineReplicas: state.offlineReplicas.filter {
                            !restored.replicas.contains($0)
                        }, leaderEpoch: max(restored.leaderEpoch, state.leaderEpoch.next),
                        electionReason: .restored)))
            // The new ISR may complete a reassignment, and nothing else would trigger that.
            builder.reconcile(id) { $0.mayLeaderLackRecords = true }
            let reconciled = builder.image.partition(id)
            partitions.append(
                RestoredTopic.Partition(
                    number: number, leader: reconciled?.leader ?? restored.isr[0],
                    replicas: reconciled?.replicas ?? replicas, endOffset: restored.endOffset,
                    isNew: false))
        }
        return builder.result(RestoredTopic(name: topic.name, partitions: partitions))
    }
}
