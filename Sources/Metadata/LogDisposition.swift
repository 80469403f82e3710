package import Essentials
import HashTreeCollections

/// What a broker does with a log that it finds on its disk.
package enum LogDisposition: Equatable, Sendable {
    /// The log belongs to a replica of this broker.
    case assigned
    /// The topic was deleted or the replica was reassigned, so the log is deleted.
    case deleted
    /// Nothing justifies deleting the log, so it is quarantined as a stray and can be restored.
    ///
    /// The metadata may have been lost, be older than the log, or belong to another cluster.
    case unknown
}

/// Decides the disposition of each log on a broker's disks.
package struct LogDispositions: Sendable {
    package let broker: NodeID
    package var image: MetadataImage
    /// Whether the image may be older than the logs: nothing shows that it continues the metadata of the last run.
    ///
    /// A former replica in such an image may have been added again since. Its log need not show that, because a
    /// follower's log does not record a leader epoch without records.
    package var mayBeOlder = false
    /// Topics whose deletion this broker has applied as a record.
    ///
    /// The image remembers only a limited number of deletions, and none from below metadata level 4.
    package var deletedTopics: Set<TopicID>

    package init(
        broker: NodeID, image: MetadataImage = MetadataImage(), deletedTopics: Set<TopicID> = []
    ) {
        self.broker = broker
        self.image = image
        self.deletedTopics = deletedTopics
    }

    /// Whether the broker holds a replica of a partition of this name.
    package func isAssigned(_ topic: String, _ partition: Int32) -> Bool {
        guard let id = image.topicIDs[topic] else { return false }
        return image.partition(TopicPartition(topic: id, partition: partition))?
            .replicas.contains(broker) == true
    }

    /// - Parameter lastEpoch: the latest leader epoch in the log; evaluated only if needed.
    package func disposition(of id: TopicPartition, lastEpoch: () -> LeaderEpoch) -> LogDisposition
    {
        guard image.topics[id.topic] == nil else {
            // The topic exists, whatever deletions were seen before the metadata was replaced.
            guard let partition = image.partition(id) else { return .unknown }
            if partition.replicas.contains(broker) { return .assigned }
            guard !mayBeOlder,
                let former = partition.formerReplicas.first(where: { $0.broker == broker })
            else { return .unknown }
            // The metadata checkpoint may be a few seconds older than the log.
            return lastEpoch() < former.leaderEpoch ? .deleted : .unknown
        }
        let isDeleted = deletedTopics.contains(id.topic) || image.deletedTopics.contains(id.topic)
        return isDeleted ? .deleted : .unknown
    }
}
