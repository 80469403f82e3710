/// A consumer group in a list.
public struct GroupSummary: Sendable, Hashable {
    public enum State: String, Sendable, Hashable {
        /// No members, only offsets.
        case empty
        /// The partitions are being shared out anew.
        case assigning
        /// Some member has yet to give up, or to take, a partition.
        case reconciling
        case stable
        /// One that this release does not know.
        case unknown
    }

    public var name: String
    public var state: State
    public var memberCount: Int
    /// "consumer" if the brokers share out the partitions, "classic" if a member does; `nil` for offsets without
    /// members.
    public var assignmentProtocol: String?
    /// The broker that coordinates the group, if known.
    public var coordinator: Int32?
}

/// All groups whose coordinators answered.
public struct GroupList: Sendable, Hashable {
    /// By name.
    public var groups: [GroupSummary]
    /// Partitions of `__consumer_offsets` whose coordinator did not answer: their groups are missing.
    public var missingPartitions: [Int32]
}

/// A consumer group: its members, what each has, and how far behind it is.
public struct GroupDescription: Sendable, Hashable {
    public var summary: GroupSummary
    /// Rises whenever partitions have to be shared out anew.
    public var epoch: Int32
    /// How they are shared out.
    public var assignor: String
    public var members: [GroupMemberDescription]
    /// What the group has committed, and what its members have, by topic and partition.
    public var partitions: [GroupPartitionDescription]

    /// Records that the group has yet to read, as far as the partitions' leaders answered.
    public var lag: Int64 {
        partitions.reduce(0) { sum, partition in
            let (sum, isTooLarge) = sum.addingReportingOverflow(max(0, partition.lag ?? 0))
            return isTooLarge ? .max : sum
        }
    }
    /// How long the record that has waited longest has done so.
    public var lagTime: Duration? { partitions.compactMap(\.lagTime).max() }
}

/// A member of a group.
public struct GroupMemberDescription: Sendable, Hashable {
    public var id: String
    /// The name that it keeps when its process is started again.
    public var instanceID: String?
    public var clientID: String
    public var host: String
    public var rack: String?
    public var epoch: Int32
    /// The topics that the member subscribes to.
    public var topics: [String]
    public var topicPattern: String?
    /// The partitions that the member has.
    public var assigned: [TopicPartition]
    /// The partitions that the member will have once other members have given them up.
    public var target: [TopicPartition]
}

/// Where a group stands in a partition.
public struct GroupPartitionDescription: Sendable, Hashable {
    public var name: TopicPartition
    /// The next record that the group reads; `nil` if it has committed nothing.
    public var offset: Int64?
    /// What was committed with the offset.
    public var metadata: String
    /// In milliseconds since 1970.
    public var committedAt: Int64?
    /// Who has the partition; `nil` if nobody does.
    public var memberID: String?
    public var logStartOffset: Int64?
    /// The end, exclusive, of what is committed in the partition.
    public var highWatermark: Int64?
    /// Records that the group has yet to read.
    public var lag: Int64?
    /// When the next record that the group reads was written, in milliseconds since 1970; `nil` if there is none.
    public var nextTimestamp: Int64?
    /// How long that record has waited; zero if there is none.
    public var lagTime: Duration?
    /// Why the partition's leader could not be asked.
    public var error: String?
}
