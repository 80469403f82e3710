/// The summary of a consumer group.
public struct GroupSummary: Sendable, Hashable {
    public enum State: String, Sendable, Hashable {
        /// The group has offsets but no members.
        case empty
        /// A new assignment is being computed.
        case assigning
        /// Some members have not yet released or taken over their partitions.
        case reconciling
        case stable
        /// A state that this client version does not know.
        case unknown
    }

    public var name: String
    public var state: State
    public var memberCount: Int
    /// "consumer" for server-side assignment, "classic" for client-side assignment, or `nil` without members.
    public var assignmentProtocol: String?
    /// The broker that coordinates the group, if known.
    public var coordinator: Int32?
}

/// The groups of all coordinators that responded.
public struct GroupList: Sendable, Hashable {
    /// Sorted by name.
    public var groups: [GroupSummary]
    /// The partitions of `__consumer_offsets` whose coordinator did not respond, so that their groups are missing.
    public var missingPartitions: [Int32]
}

/// A consumer group's members, assignments and lag.
public struct GroupDescription: Sendable, Hashable {
    public var summary: GroupSummary
    /// The group epoch, which is incremented at each rebalance.
    public var epoch: Int32
    /// The name of the assignor in use.
    public var assignor: String
    public var members: [GroupMemberDescription]
    /// The committed offset and the owner of each partition, sorted by topic and partition.
    public var partitions: [GroupPartitionDescription]

    /// The total lag in records, over the partitions whose leaders responded.
    public var lag: Int64 {
        partitions.reduce(0) { sum, partition in
            let (sum, isTooLarge) = sum.addingReportingOverflow(max(0, partition.lag ?? 0))
            return isTooLarge ? .max : sum
        }
    }
    /// The age of the oldest unconsumed record.
    public var lagTime: Duration? { partitions.compactMap(\.lagTime).max() }
}

/// A member of a group.
public struct GroupMemberDescription: Sendable, Hashable {
    public var id: String
    /// The instance id of a static member.
    public var instanceID: String?
    public var clientID: String
    public var host: String
    public var rack: String?
    public var epoch: Int32
    /// The topics that the member subscribes to.
    public var topics: [String]
    public var topicPattern: String?
    /// The member's current assignment.
    public var assigned: [TopicPartition]
    /// The member's target assignment, which it receives once other members have released those partitions.
    public var target: [TopicPartition]
}

/// A group's position and lag in one partition.
public struct GroupPartitionDescription: Sendable, Hashable {
    public var name: TopicPartition
    /// The committed offset, if any.
    public var offset: Int64?
    /// The metadata that was committed with the offset.
    public var metadata: String
    /// Milliseconds since the Unix epoch.
    public var committedAt: Int64?
    /// The partition's owner; `nil` if it is unassigned.
    public var memberID: String?
    public var logStartOffset: Int64?
    public var highWatermark: Int64?
    /// The number of unconsumed records.
    public var lag: Int64?
    /// The timestamp of the next unconsumed record, if any, in milliseconds since the Unix epoch.
    public var nextTimestamp: Int64?
    /// The age of the next unconsumed record; zero if there is none.
    public var lagTime: Duration?
    /// Why the query to the partition leader failed.
    public var error: String?
}
