import DataProtos
import Essentials
import RPC

/// Consumer group administration.
extension Admin {
    private static let groups = MethodPath.groups
    /// Longer than the default, because the broker queries other brokers before it responds.
    private static let groupAttemptTimeout = Duration.seconds(5)

    /// Lists the consumer groups of all reachable coordinators.
    ///
    /// - Throws: `NETWORK_EXCEPTION`, or another common error (see `Admin`).
    public func listGroups() async throws(MillraceError) -> GroupList {
        let response: WireListGroupsResponse = try await core.callAnyBroker(
            Self.groups + "ListGroups", WireListGroupsRequest(),
            attemptTimeout: Self.groupAttemptTimeout)
        return GroupList(
            groups: response.groups.map(GroupSummary.init).sorted { $0.name < $1.name },
            missingPartitions: response.missingPartitions)
    }

    /// Returns a group's members, offsets and lag.
    ///
    /// - Throws: `GROUP_ID_NOT_FOUND`, or a common error (see `Admin`).
    public func describeGroup(_ name: String) async throws(MillraceError) -> GroupDescription {
        var request = WireDescribeGroupRequest()
        request.group = name
        request.withLag = true
        let response: WireDescribeGroupResponse = try await core.callAnyBroker(
            Self.groups + "DescribeGroup", request, attemptTimeout: Self.groupAttemptTimeout)
        return GroupDescription(response)
    }

    /// Sets the committed offsets of an empty group, creating the group if necessary.
    ///
    /// - Returns: The errors of the partitions that failed. All other offsets were set.
    /// - Throws: `UNKNOWN_MEMBER_ID` if the group has members, or a common error (see `Admin`).
    public func alterOffsets(
        _ offsets: [GroupOffset], of group: String
    ) async throws(MillraceError) -> [TopicPartition: MillraceError] {
        var request = WireCommitOffsetsRequest()
        request.group = group
        request.offsets = offsets.map(WireOffsetCommit.init)
        let response: WireCommitOffsetsResponse = try await core.callAnyBroker(
            Self.groups + "CommitOffsets", request, attemptTimeout: Self.groupAttemptTimeout)
        return response.results.errors
    }

    /// Deletes a group's committed offsets for partitions of topics that no member subscribes to.
    ///
    /// - Returns: The errors of the partitions that failed. All other offsets were deleted.
    /// - Throws: `GROUP_ID_NOT_FOUND`, or a common error (see `Admin`).
    public func deleteOffsets(
        of group: String, in partitions: [TopicPartition]
    ) async throws(MillraceError) -> [TopicPartition: MillraceError] {
        var request = WireDeleteOffsetsRequest()
        request.group = group
        request.partitions = partitions.byTopic
        let response: WireDeleteOffsetsResponse = try await core.callAnyBroker(
            Self.groups + "DeleteOffsets", request, attemptTimeout: Self.groupAttemptTimeout)
        return response.results.errors
    }

    /// Deletes an empty group and its offsets.
    ///
    /// - Throws: `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, or a common error (see `Admin`).
    public func deleteGroup(_ name: String) async throws(MillraceError) {
        var request = WireDeleteGroupRequest()
        request.group = name
        let _: WireDeleteGroupResponse = try await core.callAnyBroker(
            Self.groups + "DeleteGroup", request, attemptTimeout: Self.groupAttemptTimeout
        ) { error in
            // An earlier attempt, whose response was lost, deleted the group.
            error.code == .groupIDNotFound ? .init() : nil
        }
    }
}

// MARK: Wire conversion

extension Sequence<TopicPartition> {
    /// The partitions, grouped by topic.
    var byTopic: [WireTopicPartitions] {
        Dictionary(grouping: self, by: \.topic).sorted { $0.key < $1.key }.map { topic, names in
            var partitions = WireTopicPartitions()
            partitions.topic = topic
            partitions.partitions = names.map(\.partition).sorted()
            return partitions
        }
    }
}

extension Sequence<WireTopicPartitions> {
    var names: [TopicPartition] {
        flatMap { topic in
            topic.partitions.map { TopicPartition(topic: topic.topic, partition: $0) }
        }
    }
}

extension Sequence<WireOffsetCommitResult> {
    /// The errors of the partitions that failed.
    var errors: [TopicPartition: MillraceError] {
        var errors: [TopicPartition: MillraceError] = [:]
        for result in self where !result.error.isEmpty {
            let name = TopicPartition(topic: result.topic, partition: result.partition)
            errors[name] = MillraceError(
                ErrorCode(name: result.error) ?? .unknownServerError, result.message)
        }
        return errors
    }
}

extension GroupSummary {
    init(_ group: WireGroupSummary) {
        let state: State =
            switch group.state {
            case .empty: .empty
            case .assigning: .assigning
            case .reconciling: .reconciling
            case .stable: .stable
            case .unspecified, .UNRECOGNIZED: .unknown
            }
        self.init(
            name: group.group, state: state, memberCount: Int(group.members),
            assignmentProtocol: group.protocol.isEmpty ? nil : group.protocol,
            coordinator: group.hasCoordinator ? group.coordinator : nil)
    }
}

extension GroupDescription {
    init(_ group: WireDescribeGroupResponse) {
        self.init(
            summary: GroupSummary(group.summary), epoch: group.epoch, assignor: group.assignor,
            members: group.members.map(GroupMemberDescription.init).sorted { $0.id < $1.id },
            partitions: group.partitions.map(GroupPartitionDescription.init)
                .sorted { $0.name < $1.name })
    }
}

extension GroupMemberDescription {
    init(_ member: WireGroupMember) {
        self.init(
            id: member.memberID, instanceID: member.instanceID.isEmpty ? nil : member.instanceID,
            clientID: member.clientID, host: member.host,
            rack: member.rack.isEmpty ? nil : member.rack, epoch: member.memberEpoch,
            topics: member.topics,
            topicPattern: member.topicPattern.isEmpty ? nil : member.topicPattern,
            assigned: member.assigned.names.sorted(), target: member.target.names.sorted())
    }
}

extension GroupPartitionDescription {
    init(_ partition: WireGroupPartition) {
        self.init(
            name: TopicPartition(topic: partition.topic, partition: partition.partition),
            offset: partition.hasCommittedOffset ? partition.committedOffset : nil,
            metadata: partition.metadata,
            committedAt: partition.hasCommittedOffset ? partition.committedAt : nil,
            memberID: partition.memberID.isEmpty ? nil : partition.memberID,
            logStartOffset: partition.hasLogStartOffset ? partition.logStartOffset : nil,
            highWatermark: partition.hasHighWatermark ? partition.highWatermark : nil,
            lag: partition.hasLag ? partition.lag : nil,
            nextTimestamp: partition.hasNextTimestamp ? partition.nextTimestamp : nil,
            lagTime: partition.hasLagMs ? .milliseconds(partition.lagMs) : nil,
            error: partition.error.isEmpty ? nil : partition.error)
    }
}
