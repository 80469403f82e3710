extension NodeConfiguration {
    /// The role of a process.
    package enum Role: String, Hashable, Sendable, CaseIterable {
        case broker
        case controller
    }

    /// The format of log messages.
    package enum LogFormat: String, Hashable, Sendable, CaseIterable {
        /// One human-readable line per message.
        case text
        /// One JSON object per line.
        case json
    }
}

/// When appended records are synced to disk.
package enum FlushPolicy: String, Hashable, Sendable, CaseIterable {
    /// Before they are acknowledged, with one fdatasync for all waiting appends (group commit).
    case commit
    /// Every `flush.ms`, and after `flush.messages` records.
    case interval
    /// Left to the operating system, as in Kafka by default.
    case os
}

/// How a leader selects the preferred read replica for a consumer with a rack (KIP-392).
package enum ReplicaSelectorPolicy: String, Hashable, Sendable, CaseIterable {
    /// Always the leader.
    case leader
    /// A replica in the consumer's rack.
    case rackAware = "rack-aware"
    /// A replica in the consumer's rack, or elsewhere if the leader is much busier, weighted by load.
    case adaptive
}

/// How old records are removed from a topic.
package enum CleanupPolicy: String, Hashable, Sendable, CaseIterable {
    case delete
    case compact
}

/// The source of a topic's record timestamps.
package enum TopicTimestampType: String, Hashable, Sendable, CaseIterable {
    /// Set by the producer.
    case create = "CreateTime"
    /// Set by the broker on append.
    case append = "LogAppendTime"
}
