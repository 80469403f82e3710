internal import Essentials

/// How far a group has read, in every partition where it has said so.
struct GroupOffsets: Sendable {
    private var byTopic: [TopicID: [Int32: CommittedOffset]] = [:]
    /// Records have the names of topics as keys: each name stands for its newest topic only.
    private var ids: [String: TopicID] = [:]

    /// The sum of the footprints of the offsets.
    private var offsetBytes = 0

    var footprint: Int { offsetBytes + byTopic.count * Footprint.topicOfOffsets }
    var isEmpty: Bool { byTopic.isEmpty }
    var topics: Dictionary<TopicID, [Int32: CommittedOffset]>.Keys { byTopic.keys }

    subscript(partition: TopicPartition) -> CommittedOffset? {
        byTopic[partition.topic]?[partition.partition]
    }

    /// By topic and partition.
    var sorted: [CommittedOffset] {
        byTopic.values.flatMap(\.values).sorted { $0.partition < $1.partition }
    }

    mutating func set(_ committed: CommittedOffset) {
        let topic = committed.partition.topic
        // A topic that was made again: what the group had read of the old one is void.
        if let old = ids.updateValue(topic, forKey: committed.topicName), old != topic {
            offsetBytes -=
                byTopic.removeValue(forKey: old)?.values.reduce(0) { $0 + $1.footprint } ?? 0
        }
        let replaced = byTopic[topic, default: [:]].updateValue(
            committed, forKey: committed.partition.partition)
        offsetBytes += committed.footprint - (replaced?.footprint ?? 0)
    }

    @discardableResult
    mutating func remove(_ partition: TopicPartition) -> CommittedOffset? {
        guard
            let removed = byTopic[partition.topic]?.removeValue(forKey: partition.partition)
        else { return nil }
        offsetBytes -= removed.footprint
        if byTopic[partition.topic]?.isEmpty == true {
            byTopic[partition.topic] = nil
            ids[removed.topicName] = nil
        }
        return removed
    }

    /// Takes a tombstone into account, which names the topic.
    mutating func remove(topicName: String, partition: Int32) {
        guard let topic = ids[topicName] else { return }
        remove(TopicPartition(topic: topic, partition: partition))
    }

    /// What is committed in a topic, by partition.
    func offsets(in topic: TopicID) -> [CommittedOffset] {
        (byTopic[topic] ?? [:]).values.sorted { $0.partition < $1.partition }
    }
}
