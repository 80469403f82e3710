import Essentials
import Groups

/// One version of the topic metadata.
struct SimulatedTopics: GroupTopics {
    private(set) var topics: [String: GroupTopic] = [:]
    private var deleted: Set<TopicID> = []

    /// Creates a topic, or adds partitions to it.
    mutating func set(_ name: String, partitionCount: Int, id: TopicID) {
        topics[name] = GroupTopic(id: id, name: name, partitionCount: partitionCount)
    }

    mutating func delete(_ name: String) {
        if let topic = topics.removeValue(forKey: name) { deleted.insert(topic.id) }
    }

    func topic(named name: String) -> GroupTopic? { topics[name] }
    func topic(_ id: TopicID) -> GroupTopic? { topics.values.first { $0.id == id } }
    func topics(where matches: (String) -> Bool) -> [GroupTopic] {
        topics.values.filter { matches($0.name) }.sorted { $0.name < $1.name }
    }
    func isDeleted(_ id: TopicID) -> Bool { deleted.contains(id) }
    func racks(of partition: TopicPartition) -> Set<String> {
        [["north", "south"][Int(partition.partition) % 2]]
    }

    var partitions: [TopicPartition] {
        topics.values.sorted { $0.name < $1.name }.flatMap { topic in
            (0..<topic.partitionCount).map {
                TopicPartition(topic: topic.id, partition: Int32($0))
            }
        }
    }
}
