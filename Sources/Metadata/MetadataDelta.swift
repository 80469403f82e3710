package import Essentials

/// What changed while records were applied to an image.
package struct MetadataDelta: Equatable, Sendable {
    /// Created or changed partitions, excluding those of removed topics.
    package var changedPartitions: Set<TopicPartition> = []
    package var createdTopics: Set<TopicID> = []
    /// The names, by id, of topics that no longer exist for any reason.
    package var removedTopics: [TopicID: String] = [:]
    /// The removed topics that a record deleted, as opposed to those lost when the metadata was replaced.
    package var deletedTopics: Set<TopicID> = []
    package var changedBrokers: Set<NodeID> = []
    package var changedConfigs: Set<ConfigResource> = []
    package var changedFeatures: Set<String> = []

    package init() {}

    package var isEmpty: Bool { self == MetadataDelta() }

    mutating func remove(_ topic: TopicImage) {
        createdTopics.remove(topic.id)
        for partition in topic.partitions.indices {
            changedPartitions.remove(
                TopicPartition(topic: topic.id, partition: Int32(partition)))
        }
        removedTopics[topic.id] = topic.name
        deletedTopics.insert(topic.id)
    }
}
