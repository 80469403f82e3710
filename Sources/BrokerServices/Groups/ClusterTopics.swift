import Essentials
import Groups
import HashTreeCollections
import Metadata

/// Presents the topics of a metadata image to group coordinators.
struct ClusterTopics: GroupTopics {
    let image: MetadataImage

    func topic(named name: String) -> GroupTopic? { image.topic(named: name).map(GroupTopic.init) }

    func topic(_ id: TopicID) -> GroupTopic? { image.topics[id].map(GroupTopic.init) }

    func topics(where matches: (String) -> Bool) -> [GroupTopic] {
        image.topicIDs.compactMap { name, id in
            matches(name) && !InternalTopics.contains(name) ? topic(id) : nil
        }
    }

    func isDeleted(_ id: TopicID) -> Bool { image.deletedTopics.contains(id) }

    func racks(of partition: TopicPartition) -> Set<String> {
        Set((image.partition(partition)?.replicas ?? []).compactMap { image.brokers[$0]?.rack })
    }
}

extension GroupTopic {
    fileprivate init(_ topic: TopicImage) {
        self.init(
            id: topic.id, name: topic.name, partitionCount: topic.partitions.count,
            isInternal: InternalTopics.contains(topic.name))
    }
}
