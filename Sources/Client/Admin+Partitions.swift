internal import Essentials
internal import Protocol

/// The brokers that a partition is to have.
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

/// A partition that was not changed as it was asked for, and why.
public struct PartitionRefusal: Sendable, Hashable {
    public var partition: TopicPartition
    public var error: MillraceError
}

/// Who is to lead a partition.
public enum LeaderElection: Sendable, Hashable {
    /// The first of its replicas, if it is in sync.
    case preferred
    /// Where no replica is left that certainly has all committed records, the one with the best log: what others
    /// had more than it is lost.
    case unclean
}

/// A partition that another broker leads now.
public struct ElectedLeader: Sendable, Hashable {
    public var partition: TopicPartition
    public var leader: Int32
    /// After an unclean election the offset from which on committed records are lost; `nil` if that is not known.
    public var lostFrom: Int64?
}

/// Where partitions are, and who leads them.
extension Admin {
    /// How many partitions go into one request.
    private static let partitionsPerCall = 1_000

    /// Gives partitions other brokers, while they are in use.
    ///
    /// Returns when it has begun. Replicas are added first; those that are to go stay until all that are to remain
    /// are in sync. `listTopics` and `describeLogs` show how far it has come.
    /// With `pin` the cluster leaves the partitions there until `releasePartitions`; otherwise they stay pinned or
    /// unpinned.
    /// - Returns: what was refused; everything else has begun.
    public func reassignPartitions(
        _ reassignments: [PartitionReassignment], pin: Bool = true, validateOnly: Bool = false
    ) async throws(MillraceError) -> [PartitionRefusal] {
        try await reassign(reassignments, pinning: pin ? .pin : .keep, validateOnly: validateOnly)
    }

    /// Lets the cluster move pinned partitions again.
    ///
    /// Name only partitions that `listTopics` shows as pinned: a controller of a release without pinning takes the
    /// request for a cancellation.
    /// - Returns: what was refused.
    public func releasePartitions(
        _ partitions: [TopicPartition]
    ) async throws(MillraceError) -> [PartitionRefusal] {
        try await reassign(
            partitions.map {
                PartitionReassignment(topic: $0.topic, partition: $0.partition, replicas: [])
            }, pinning: .release, validateOnly: false)
    }

    private func reassign(
        _ reassignments: [PartitionReassignment],
        pinning: WireAlterPartitionReassignmentsRequest.Pinning, validateOnly: Bool
    ) async throws(MillraceError) -> [PartitionRefusal] {
        var refusals: [PartitionRefusal] = []
        for start in stride(from: 0, to: reassignments.count, by: Self.partitionsPerCall) {
            var request = WireAlterPartitionReassignmentsRequest()
            request.validateOnly = validateOnly
            request.reassignments = reassignments[start...].prefix(Self.partitionsPerCall).map {
                var wire = WireAlterPartitionReassignmentsRequest.Reassignment()
                wire.topic = $0.topic
                wire.partition = $0.partition
                wire.replicas = $0.replicas
                wire.pinning = pinning
                return wire
            }
            let answer: WireAlterPartitionReassignmentsResponse = try await core.callAny(
                Self.service + "AlterPartitionReassignments", request)
            for result in answer.results where !result.error.isEmpty {
                refusals.append(
                    PartitionRefusal(
                        partition: TopicPartition(topic: result.topic, partition: result.partition),
                        error: MillraceError(
                            code: .init(rawValue: result.error), message: result.errorMessage)))
            }
        }
        return refusals
    }

    /// Gives partitions back the brokers that they had before the reassignment that is under way.
    ///
    /// - Returns: what was refused, as where too few of these brokers are in sync by now.
    public func cancelReassignments(
        of partitions: [TopicPartition]
    ) async throws(MillraceError) -> [PartitionRefusal] {
        try await reassignPartitions(
            partitions.map {
                PartitionReassignment(topic: $0.topic, partition: $0.partition, replicas: [])
            })
    }

    /// Has partitions led by others.
    ///
    /// - Parameter partitions: for `preferred` all that another replica leads if there are none.
    /// - Returns: who leads now, and where there was no election.
    public func electLeaders(
        _ election: LeaderElection, of partitions: [TopicPartition] = []
    ) async throws(MillraceError) -> (elected: [ElectedLeader], refused: [PartitionRefusal]) {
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
        let answer: WireElectLeadersResponse = try await core.callAny(
            Self.service + "ElectLeaders", request)
        var elected: [ElectedLeader] = []
        var refused: [PartitionRefusal] = []
        for result in answer.results {
            let name = TopicPartition(topic: result.topic, partition: result.partition)
            if result.error.isEmpty {
                // The end of its log, which has not changed since, as nobody led the partition.
                let end = request.logEnds.first {
                    $0.topic == name.topic && $0.partition == name.partition
                        && $0.brokerID == result.leader
                }
                elected.append(
                    ElectedLeader(
                        partition: name, leader: result.leader, lostFrom: end?.logEndOffset))
            } else {
                refused.append(
                    PartitionRefusal(
                        partition: name,
                        error: MillraceError(
                            code: .init(rawValue: result.error), message: result.errorMessage)))
            }
        }
        return (elected, refused)
    }

    /// Where the logs of these partitions end, on the brokers that serve.
    private func logEnds(
        of partitions: Set<TopicPartition>
    ) async throws(MillraceError) -> [WireElectLeadersRequest.LogEnd] {
        var request = WireDescribeLogDirsRequest()
        request.topics = Set(partitions.map(\.topic)).sorted()
        var ends: [WireElectLeadersRequest.LogEnd] = []
        for broker in try await describeCluster().nodes
        where broker.role == .broker && broker.isFenced != true {
            let answer: WireDescribeLogDirsResponse = try await core.callAddress(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DescribeLogDirs", request)
            for replica in answer.logDirs.flatMap(\.replicas)
            where !replica.isFuture
                && partitions.contains(
                    TopicPartition(topic: replica.topic, partition: replica.partition))
            {
                var end = WireElectLeadersRequest.LogEnd()
                end.topic = replica.topic
                end.partition = replica.partition
                end.brokerID = answer.brokerID
                end.lastLeaderEpoch = replica.lastLeaderEpoch
                end.logEndOffset = replica.logEndOffset
                ends.append(end)
            }
        }
        return ends
    }
}
