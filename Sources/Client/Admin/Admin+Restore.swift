import AdminProtos

/// A log that a broker quarantined because it is unreadable, or its topic is unknown but not known to be deleted.
public struct StrayLogDescription: Sendable, Hashable {
    public var broker: Int32
    /// The log directory that contains the log.
    public var directory: String
    /// The current name of the log's own directory.
    public var name: String
    public var topic: String
    public var partition: Int32
    /// `nil` if the topic id is unreadable.
    public var topicID: String?
    /// The total size of all segments, in bytes.
    public var size: Int64
    /// The latest leader epoch in the log; -1 for none.
    public var lastLeaderEpoch: Int32
    public var logEndOffset: Int64
}

/// A topic whose logs exist on brokers, but which is wholly or partly missing from the metadata.
public struct RecoverableTopic: Sendable, Hashable {
    /// One broker's log of a partition.
    public struct ReplicaLog: Sendable, Hashable {
        public var partition: Int32
        public var broker: Int32
        public var lastLeaderEpoch: Int32
        public var logEndOffset: Int64
    }

    public var id: String
    public var name: String
    /// Sorted by partition and broker.
    public var logs: [ReplicaLog]
}

/// The logs that are quarantined, or unusable because they are newer than the metadata.
public struct RecoverableLogs: Sendable, Hashable {
    /// The topics that can be restored, sorted by name.
    public var topics: [RecoverableTopic] = []
    /// All quarantined logs.
    public var strays: [StrayLogDescription] = []
    /// The registered brokers that did not respond, which may have additional or newer logs.
    public var unreachableBrokers: [Int32] = []
}

/// A partition of a restored topic.
public struct RestoredPartition: Sendable, Hashable {
    public var partition: Int32
    public var leader: Int32
    public var replicas: [Int32]
    public var logEndOffset: Int64
    /// Whether the partition starts empty, because no broker has a log for it.
    public var isEmpty: Bool
}

extension Admin {
    /// Queries all brokers for logs that can be restored.
    ///
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeRecoverableLogs() async throws(MillraceError) -> RecoverableLogs {
        var found = RecoverableLogs()
        var logs = LogsByTopic()
        for broker in try await describeCluster().nodes where broker.role == .broker {
            let response: WireDescribeLogDirsResponse? = try? await core.callNode(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DescribeLogDirs", WireDescribeLogDirsRequest())
            guard broker.isFenced != true, let response else {
                found.unreachableBrokers.append(broker.id)
                continue
            }
            found.strays += response.strays
            logs.add(response)
        }
        var known: [String: TopicDescription] = [:]
        for topic in try await listTopics() { known[topic.id] = topic }
        found.topics = logs.topics.filter { id, topic in
            known[id].map { topic.isAheadOfMetadata || $0.hasNoCandidates } ?? topic.hasStrayLogs
        }.map { id, topic in
            RecoverableTopic(
                id: id, name: topic.name,
                logs: topic.logs.values.sorted {
                    ($0.partition, $0.broker) < ($1.partition, $1.broker)
                })
        }.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
        return found
    }

    /// Recreates a topic with its original id and elects the most complete log of each partition.
    ///
    /// The topic's configs are not restored, and no records are deleted until configs are set.
    /// - Parameter name: A new name for the topic; `nil` keeps the original name.
    /// - Throws: `TOPIC_ALREADY_EXISTS` if the name is now taken, `INVALID_REQUEST`, or a common error (see `Admin`).
    public func restoreTopic(
        _ topic: RecoverableTopic, as name: String? = nil, validateOnly: Bool = false
    ) async throws(MillraceError) -> [RestoredPartition] {
        var request = WireRestoreTopicRequest()
        request.topicID = topic.id
        request.name = name ?? topic.name
        request.validateOnly = validateOnly
        request.logs = topic.logs.map { copy in
            var wire = WireRestoreTopicRequest.ReplicaLog()
            wire.partition = copy.partition
            wire.brokerID = copy.broker
            wire.lastLeaderEpoch = copy.lastLeaderEpoch
            wire.logEndOffset = copy.logEndOffset
            return wire
        }
        let response: WireRestoreTopicResponse = try await core.callAnyBroker(
            Self.service + "RestoreTopic", request)
        return response.partitions.map {
            RestoredPartition(
                partition: $0.partition, leader: $0.leader, replicas: $0.replicas,
                logEndOffset: $0.logEndOffset, isEmpty: $0.isEmpty)
        }
    }

    /// Replaces the log of a replica that has lost its records with a stray log on the same broker.
    ///
    /// Use this if no other replica has the records and the broker cannot read the log's topic id.
    /// - Throws: `INVALID_REQUEST` if the replica has records, `INVALID_ARGUMENT` for an unknown broker, or a common
    ///   error (see `Admin`).
    public func useStrayLog(_ log: StrayLogDescription) async throws(MillraceError) {
        let broker = try await describeCluster().nodes.first {
            $0.role == .broker && $0.id == log.broker
        }
        guard let broker else {
            throw .invalidArgument("the cluster has no broker \(log.broker)")
        }
        var request = WireUseStrayLogRequest()
        request.name = log.name
        let _: WireUseStrayLogResponse = try await core.callNode(
            BrokerAddress(host: broker.host, port: broker.port), Self.service + "UseStrayLog",
            request)
    }

    /// Permanently deletes stray logs and returns how many were found.
    ///
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func deleteStrayLogs(
        _ logs: [StrayLogDescription]
    ) async throws(MillraceError) -> Int {
        var count = 0
        for broker in try await describeCluster().nodes where broker.role == .broker {
            var request = WireDeleteStrayLogsRequest()
            request.names = logs.filter { $0.broker == broker.id }.map(\.name)
            guard !request.names.isEmpty else { continue }
            let response: WireDeleteStrayLogsResponse = try await core.callNode(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DeleteStrayLogs", request)
            count += response.names.count
        }
        return count
    }
}

/// The active and stray logs of all brokers, grouped by topic.
private struct LogsByTopic {
    struct Topic {
        var name: String
        var hasStrayLogs = false
        var isAheadOfMetadata = false
        /// Keyed by partition and broker.
        var logs: [[Int32]: RecoverableTopic.ReplicaLog] = [:]

        /// Adds a log, keeping only the most complete one per partition and broker, as the broker will.
        mutating func add(_ copy: RecoverableTopic.ReplicaLog) {
            let key = [copy.partition, copy.broker]
            if let other = logs[key],
                (other.lastLeaderEpoch, other.logEndOffset)
                    >= (copy.lastLeaderEpoch, copy.logEndOffset)
            {
                return
            }
            logs[key] = copy
        }
    }

    /// Keyed by topic id.
    private(set) var topics: [String: Topic] = [:]

    mutating func add(_ response: WireDescribeLogDirsResponse) {
        for directory in response.logDirs {
            for stray in directory.strays where !stray.topicID.isEmpty {
                topics[stray.topicID, default: Topic(name: stray.topic)].hasStrayLogs = true
                topics[stray.topicID]?.add(
                    RecoverableTopic.ReplicaLog(
                        partition: stray.partition, broker: response.brokerID,
                        lastLeaderEpoch: stray.lastLeaderEpoch, logEndOffset: stray.logEndOffset))
            }
            for replica in directory.replicas where !replica.topicID.isEmpty && !replica.isFuture {
                var topic = topics[replica.topicID] ?? Topic(name: replica.topic)
                topic.name = replica.topic
                if replica.isAheadOfMetadata { topic.isAheadOfMetadata = true }
                topic.add(
                    RecoverableTopic.ReplicaLog(
                        partition: replica.partition, broker: response.brokerID,
                        lastLeaderEpoch: replica.lastLeaderEpoch,
                        logEndOffset: replica.logEndOffset))
                topics[replica.topicID] = topic
            }
        }
    }
}

extension TopicDescription {
    /// Whether some partition has no leader, no ISR and no ELR.
    fileprivate var hasNoCandidates: Bool {
        partitions.contains {
            $0.leader == nil && $0.isr.isEmpty && $0.eligibleLeaderReplicas.isEmpty
        }
    }
}

extension WireDescribeLogDirsResponse {
    fileprivate var strays: [StrayLogDescription] {
        logDirs.flatMap { directory in
            directory.strays.map { stray in
                StrayLogDescription(
                    broker: brokerID, directory: directory.path, name: stray.name,
                    topic: stray.topic, partition: stray.partition,
                    topicID: stray.topicID.isEmpty ? nil : stray.topicID, size: stray.size,
                    lastLeaderEpoch: stray.lastLeaderEpoch, logEndOffset: stray.logEndOffset)
            }
        }
    }
}
