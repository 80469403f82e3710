/// One partition of a topic.
public struct TopicPartition: Sendable, Hashable {
    public var topic: String
    public var partition: Int32

    public init(topic: String, partition: Int32) {
        self.topic = topic
        self.partition = partition
    }
}

extension TopicPartition: Comparable, CustomStringConvertible {
    public static func < (left: TopicPartition, right: TopicPartition) -> Bool {
        (left.topic, left.partition) < (right.topic, right.partition)
    }

    public var description: String { "\(topic)-\(partition)" }
}

/// A group's offset in one partition.
public struct GroupOffset: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    /// The next offset to consume: the last processed offset plus one.
    public var offset: Int64
    /// The leader epoch of the last processed record, if known, which lets a consumer detect log truncation.
    public var leaderEpoch: Int32?
    /// Arbitrary text, limited to 4096 bytes by default.
    public var metadata: String

    public init(
        topic: String, partition: Int32, offset: Int64, leaderEpoch: Int32? = nil,
        metadata: String = ""
    ) {
        self.topic = topic
        self.partition = partition
        self.offset = offset
        self.leaderEpoch = leaderEpoch
        self.metadata = metadata
    }

    public var topicPartition: TopicPartition {
        TopicPartition(topic: topic, partition: partition)
    }
}

/// A range of offsets that a consumer skipped, because the records were deleted or never existed.
public struct OffsetGap: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    /// The offset that the consumer expected next.
    public var start: Int64
    /// The offset at which the consumer resumed.
    ///
    /// This is below `start` if the log was truncated below the consumer's position.
    public var end: Int64
}
