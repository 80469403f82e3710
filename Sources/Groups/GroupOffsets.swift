import Essentials

/// The committed offsets of one group.
struct GroupOffsets: Sendable {
    private var byTopic: [TopicID: [Int32: CommittedOffset]] = [:]
    /// Records are keyed by topic name, so each name maps only to its latest topic id.
    private var topicIDsByName: [String: TopicID] = [:]

    /// The sum of the footprints of the offsets.
    private var offsetBytes = 0

    var footprint: Int { offsetBytes + byTopic.count * Footprint.topicOffsetTables }
    var count: Int { byTopic.values.reduce(0) { $0 + $1.count } }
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
        // The topic was recreated: drop the offsets of the old one.
        if let old = topicIDsByName.updateValue(topic, forKey: committed.topicName), old != topic {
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
            topicIDsByName[removed.topicName] = nil
        }
        return removed
    }

    /// Applies a tombstone, which identifies the topic by name.
    mutating func remove(topicName: String, partition: Int32) {
        guard let topic = topicIDsByName[topicName] else { return }
        remove(TopicPartition(topic: topic, partition: partition))
    }

    /// Returns a topic's committed offsets, sorted by partition.
    func offsets(in topic: TopicID) -> [CommittedOffset] {
        (byTopic[topic] ?? [:]).values.sorted { $0.partition < $1.partition }
    }
}
