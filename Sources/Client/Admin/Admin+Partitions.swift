import AdminProtos

/// The target replicas of a partition.
public struct PartitionReassignment: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    /// The preferred leader first.
    public var replicas: [Int32]

    public init(topic: String, partition: Int32, replicas: [Int32]) {
        self.topic = topic
        self.partition = partition
        self.replicas = replicas
    }
}

/// The error for one partition of a request.
public struct PartitionError: Sendable, Hashable {
    public var partition: TopicPartition
    public var error: MillraceError
}

/// The kind of leader election (KIP-460).
public enum ElectionType: Sendable, Hashable {
    /// Elects the first replica of the assignment, if it is in sync.
    case preferred
    /// Elects the replica with the most complete log if none is known to have all committed records, which may lose
    /// data.
    case unclean
}

/// The result of a successful leader election.
public struct ElectedLeader: Sendable, Hashable {
    public var partition: TopicPartition
    public var leader: Int32
    /// After an unclean election, the offset from which committed records are lost; `nil` if unknown.
    public var firstLostOffset: Int64?
}

/// Partition reassignment and leader election.
extension Admin {
    private static let maxPartitionsPerRequest = 1_000

    /// Starts reassigning partitions to other brokers, online.
    ///
    /// New replicas are added first, and old replicas are removed once all target replicas are in sync. `listTopics`
    /// and `describeLogs` show the progress. With `pin`, the cluster does not move the partitions again until
    /// `unpinPartitions`; otherwise their pinning is unchanged.
    /// - Returns: The partitions that failed. All other reassignments have started.
    /// - Throws: `INVALID_REQUEST`, `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func reassignPartitions(
        _ reassignments: [PartitionReassignment], pin: Bool = true, validateOnly: Bool = false
    ) async throws(MillraceError) -> [PartitionError] {
        try await reassign(reassignments, pinning: pin ? .pin : .keep, validateOnly: validateOnly)
    }

    /// Allows the cluster to move pinned partitions again.
    ///
    /// Pass only partitions that `listTopics` shows as pinned: a controller without pinning support treats the request
    /// as a cancellation.
    /// - Returns: The partitions that failed.
    /// - Throws: `INVALID_REQUEST`, `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func unpinPartitions(
        _ partitions: [TopicPartition]
    ) async throws(MillraceError) -> [PartitionError] {
        try await reassign(
            partitions.map {
                PartitionReassignment(topic: $0.topic, partition: $0.partition, replicas: [])
            }, pinning: .unpin, validateOnly: false)
    }

    private func reassign(
        _ reassignments: [PartitionReassignment],
        pinning: WireAlterPartitionReassignmentsRequest.Pinning, validateOnly: Bool
    ) async throws(MillraceError) -> [PartitionError] {
        var errors: [PartitionError] = []
        for start in stride(from: 0, to: reassignments.count, by: Self.maxPartitionsPerRequest) {
            var request = WireAlterPartitionReassignmentsRequest()
            request.validateOnly = validateOnly
            request.reassignments = reassignments[start...].prefix(Self.maxPartitionsPerRequest).map
            {
                var wire = WireAlterPartitionReassignmentsRequest.Reassignment()
                wire.topic = $0.topic
                wire.partition = $0.partition
                wire.replicas = $0.replicas
                wire.pinning = pinning
                return wire
            }
            let response: WireAlterPartitionReassignmentsResponse = try await core.callAnyBroker(
                Self.service + "AlterPartitionReassignments", request)
            for result in response.results where !result.error.isEmpty {
                errors.append(
                    PartitionError(
                        partition: TopicPartition(topic: result.topic, partition: result.partition),
                        error: MillraceError(
                            code: .init(rawValue: result.error), message: result.errorMessage)))
            }
        }
        return errors
    }

    /// Cancels reassignments in progress and restores the original replicas.
    ///
    /// - Returns: The partitions that failed, for example because too few of the original replicas are in sync.
    /// - Throws: `INVALID_REQUEST`, `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func cancelReassignments(
        of partitions: [TopicPartition]
    ) async throws(MillraceError) -> [PartitionError] {
        try await reassignPartitions(
            partitions.map {
                PartitionReassignment(topic: $0.topic, partition: $0.partition, replicas: [])
            })
    }

    /// Triggers leader elections.
    ///
    /// - Parameter partitions: For `preferred`, empty means all partitions not led by their preferred replica.
    /// - Returns: The new leaders, and the partitions for which no election took place.
    /// - Throws: `INVALID_REQUEST` for an unclean election without partitions, or a common error (see `Admin`).
    public func electLeaders(
        _ election: ElectionType, of partitions: [TopicPartition] = []
    ) async throws(MillraceError) -> (elected: [ElectedLeader], failed: [PartitionError]) {
        var request = WireElectLeadersRequest()
        for (topic, names) in Dictionary(grouping: partitions, by: \.topic)
            .sorted(by: { $0.key < $1.key })
        {
            var wire = WireElectLeadersRequest.Partitions()
            wire.topic = topic
            wire.partitions = names.map(\.partition)
            request.topics.append(wire)
        }
        if election == .unclean {
            request.electionType = .unclean
            request.logEnds = try await logEnds(of: Set(partitions))
        }
        let response: WireElectLeadersResponse = try await core.callAnyBroker(
            Self.service + "ElectLeaders", request)
        var elected: [ElectedLeader] = []
        var failed: [PartitionError] = []
        for result in response.results {
            let name = TopicPartition(topic: result.topic, partition: result.partition)
            if result.error.isEmpty {
                // The log end offset cannot have changed since the query, because the partition had no leader.
                let end = request.logEnds.first {
                    $0.topic == name.topic && $0.partition == name.partition
                        && $0.brokerID == result.leader
                }
                elected.append(
                    ElectedLeader(
                        partition: name, leader: result.leader, firstLostOffset: end?.logEndOffset))
            } else {
                failed.append(
                    PartitionError(
                        partition: name,
                        error: MillraceError(
                            code: .init(rawValue: result.error), message: result.errorMessage)))
            }
        }
        return (elected, failed)
    }

    /// Returns the log ends of these partitions on all unfenced brokers.
    private func logEnds(
        of partitions: Set<TopicPartition>
    ) async throws(MillraceError) -> [WireElectLeadersRequest.LogEnd] {
        var request = WireDescribeLogDirsRequest()
        request.topics = Set(partitions.map(\.topic)).sorted()
        var ends: [WireElectLeadersRequest.LogEnd] = []
        for broker in try await describeCluster().nodes
        where broker.role == .broker && broker.isFenced != true {
            let response: WireDescribeLogDirsResponse = try await core.callNode(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DescribeLogDirs", request)
            for replica in response.logDirs.flatMap(\.replicas)
            where !replica.isFuture
                && partitions.contains(
                    TopicPartition(topic: replica.topic, partition: replica.partition))
            {
                var end = WireElectLeadersRequest.LogEnd()
                end.topic = replica.topic
                end.partition = replica.partition
                end.brokerID = response.brokerID
                end.lastLeaderEpoch = replica.lastLeaderEpoch
                end.logEndOffset = replica.logEndOffset
                ends.append(end)
            }
        }
        return ends
    }
}
