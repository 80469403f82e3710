import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A request to add partitions to a topic.
package struct TopicGrowth: Equatable, Sendable {
    package var name: String
    /// The total partition count to reach.
    package var partitions: Int
    /// The replicas of each new partition, preferred leader first; empty for automatic placement.
    package var assignments: [[NodeID]]

    package init(name: String, partitions: Int, assignments: [[NodeID]] = []) {
        self.name = name
        self.partitions = partitions
        self.assignments = assignments
    }
}

package struct GrownTopic: Equatable, Sendable {
    package var partitions: Int
    package var created: Int
}

extension ControllerState {
    /// Adds partitions to a topic.
    ///
    /// The count cannot be reduced: moving records to other partitions would change their offsets and order.
    package func createPartitions(
        _ growth: TopicGrowth
    ) throws(Failure) -> ControllerResult<GrownTopic> {
        try InternalTopics.rejectIfInternal(growth.name, action: "get more partitions")
        guard let topic = image.topic(named: growth.name) else {
            throw Failure(
                .unknownTopicOrPartition,
                "there is no topic '\(growth.name)'; list them with: millrace topic list")
        }
        let count = topic.partitions.count
        guard growth.partitions >= count else {
            throw Failure(
                .invalidPartitions,
                "topic '\(topic.name)' has \(count) partitions, and can't have fewer: their records would "
                    + "be lost; create another topic with \(growth.partitions), and copy the records there"
            )
        }
        guard growth.partitions <= Settings.maxPartitions else {
            throw Failure(
                .invalidPartitions,
                "a topic may have at most \(Settings.maxPartitions) partitions, not \(growth.partitions)"
            )
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        for (index, replicas) in try assignments(of: growth, topic).enumerated() {
            builder.append(
                .partition(
                    TopicPartition(topic: topic.id, partition: Int32(count + index)),
                    newPartition(
                        of: topic.name, in: image, on: replicas,
                        isExplicit: !growth.assignments.isEmpty)))
        }
        guard builder.fitsInBatch else {
            throw Failure(
                .recordListTooLarge,
                "\(growth.partitions - count) partitions with their replicas are too many to be created at "
                    + "once; add them in several steps")
        }
        return builder.result(
            GrownTopic(partitions: growth.partitions, created: growth.partitions - count))
    }

    /// Returns the replicas of each new partition.
    private func assignments(
        of growth: TopicGrowth, _ topic: TopicImage
    ) throws(Failure) -> [[NodeID]] {
        let new = growth.partitions - topic.partitions.count
        // All partitions start with the same replication factor, though a reassignment may have changed some.
        let replicas = topic.partitions.first?.finalReplicas.count ?? 1
        guard growth.assignments.isEmpty else {
            guard growth.assignments.count == new else {
                throw Failure(
                    .invalidReplicaAssignment,
                    "\(growth.assignments.count) assignments for \(new) new partitions; give one each"
                )
            }
            try check(
                growth.assignments, firstPartition: topic.partitions.count, replicas: replicas)
            try checkLimits(adding: growth.assignments, to: topic.name, of: topic.owner)
            return growth.assignments
        }
        guard new > 0 else { return [] }
        let brokers = try brokersForReplicas()
        let inactive = try inactiveReplicas(replicationFactor: replicas, brokers)
        try checkLimits(adding: new * replicas, to: topic.name, of: topic.owner)
        var placement = ReplicaPlacement(brokers: brokers, continuing: topic.partitions)
        return (topic.partitions.count..<growth.partitions).map {
            placement.next(replicas: replicas) + inactive($0)
        }
    }
}
