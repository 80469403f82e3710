package import Essentials
internal import HashTreeCollections

/// What is to become of a log on a broker's disk.
package enum LogFate: Equatable, Sendable {
    /// It is the log of a replica that the broker holds.
    case assigned
    /// Its topic was deleted, or its replica was taken from this broker, and it goes too.
    case deleted
    /// Nothing is known that would allow to delete it: it is set aside, and can be brought back.
    ///
    /// The metadata may have been lost, or be older than the log, or another cluster's.
    case unknown
}

/// What a broker knows about the logs on its disks.
package struct LogFates: Sendable {
    package let broker: NodeID
    package var image: MetadataImage
    /// Whether the image may be older than the logs, since nothing shows that it continues what this broker went by
    /// when it last ran.
    ///
    /// A replica that it calls a former one may have come back since. Its log need not show that: of a leader epoch
    /// without records a follower's log knows nothing.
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

    /// - Parameter lastEpoch: the newest leader epoch that the log knows of; asked for only where that decides.
    package func fate(of id: TopicPartition, lastEpoch: () -> LeaderEpoch) -> LogFate {
        guard image.topics[id.topic] == nil else {
            // A topic that is there was not deleted, whatever was known before the metadata were replaced.
            guard let partition = image.partition(id) else { return .unknown }
            if partition.replicas.contains(broker) { return .assigned }
            guard !mayBeOlder,
                let former = partition.formerReplicas.first(where: { $0.broker == broker })
            else { return .unknown }
            // What was noted of the metadata may be some seconds older than the log.
            return lastEpoch() < former.leaderEpoch ? .deleted : .unknown
        }
        let isDeleted = deletedTopics.contains(id.topic) || image.deletedTopics.contains(id.topic)
        return isDeleted ? .deleted : .unknown
    }
}
