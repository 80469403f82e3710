package import Essentials

/// A snapshot of the topic metadata that groups need.
package protocol GroupTopics: Sendable {
    func topic(named name: String) -> GroupTopic?
    func topic(_ id: TopicID) -> GroupTopic?
    /// Returns the non-internal topics whose names match.
    func topics(where matches: (String) -> Bool) -> [GroupTopic]
    /// Returns whether the topic is known to be deleted, as opposed to not yet known to this broker.
    func isDeleted(_ id: TopicID) -> Bool
    /// The racks that have a replica of the partition; empty when unknown.
    func racks(of partition: TopicPartition) -> Set<String>
}

package struct GroupTopic: Equatable, Sendable {
    package var id: TopicID
    package var name: String
    package var partitionCount: Int
    /// Internal topics never match a pattern.
    package var isInternal: Bool

    package init(id: TopicID, name: String, partitionCount: Int, isInternal: Bool = false) {
        self.id = id
        self.name = name
        self.partitionCount = partitionCount
        self.isInternal = isInternal
    }

    var partitions: [TopicPartition] { partitions(from: 0) }

    func partitions(from first: Int) -> [TopicPartition] {
        (min(first, partitionCount)..<partitionCount).map {
            TopicPartition(topic: id, partition: Int32(clamping: $0))
        }
    }
}
