package import Essentials

/// How far a group has read in one partition.
package struct CommittedOffset: Equatable, Sendable {
    package var partition: TopicPartition
    /// The name that the topic had.
    package var topicName: String
    /// The next record to be read.
    package var offset: Offset
    /// Of the last record that was read; `nil` if its reader did not say.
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
}

/// One record of `__consumer_offsets`: the newest of each key counts.
package enum GroupRecord: Equatable, Sendable {
    case offset(group: String, CommittedOffset)
    case offsetRemoved(group: String, topicName: String, partition: Int32)
    /// `nil` once the transaction has ended.
    case pending(group: String, producerID: Int64, PendingOffsets?)
    case group(String, GroupHead)
    case groupRemoved(String)
    case member(group: String, id: String, GroupMember)
    case memberRemoved(group: String, id: String)

    var group: String {
        switch self {
        case .offset(let group, _), .offsetRemoved(let group, _, _), .pending(let group, _, _),
            .group(let group, _), .groupRemoved(let group), .member(let group, _, _),
            .memberRemoved(let group, _):
            group
        }
    }
}
