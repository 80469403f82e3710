package import Essentials

/// A group's committed offset in one partition.
package struct CommittedOffset: Equatable, Sendable {
    package var partition: TopicPartition
    /// The topic's name at commit time.
    package var topicName: String
    /// The next record to be read.
    package var offset: Offset
    /// The leader epoch of the last consumed record; `nil` if unknown.
    package var leaderEpoch: LeaderEpoch?
    package var metadata: String
    /// Milliseconds since 1970.
    package var committedAt: Int64

    package init(
        partition: TopicPartition, topicName: String, offset: Offset,
        leaderEpoch: LeaderEpoch? = nil, metadata: String = "", committedAt: Int64
    ) {
        self.partition = partition
        self.topicName = topicName
        self.offset = offset
        self.leaderEpoch = leaderEpoch
        self.metadata = metadata
        self.committedAt = committedAt
    }

    /// False for the negative offsets with which Kafka clients reset a group; only they read such offsets back.
    var hasValidOffset: Bool { offset >= 0 }
}

/// A record of `__consumer_offsets`; the latest value of each key wins.
package enum GroupRecord: Equatable, Sendable {
    case offset(group: String, CommittedOffset)
    case offsetRemoved(group: String, topicName: String, partition: Int32)
    /// `nil` once the transaction has ended.
    case pending(group: String, producerID: Int64, PendingOffsets?)
    case group(String, GroupMetadata)
    case groupRemoved(String)
    case member(group: String, id: String, GroupMember)
    case memberRemoved(group: String, id: String)
    /// The group and its members as Kafka's GroupMetadataValue, for monitoring tools; `nil` once the group is removed.
    case snapshot(group: String, [UInt8]?)

    var group: String {
        switch self {
        case .offset(let group, _), .offsetRemoved(let group, _, _), .pending(let group, _, _),
            .group(let group, _), .groupRemoved(let group), .member(let group, _, _),
            .memberRemoved(let group, _), .snapshot(let group, _):
            group
        }
    }
}
