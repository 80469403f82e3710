import AdminProtos
import Essentials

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
public struct LostTopicDescription: Sendable, Hashable {
    /// One broker's log of a partition.
    public struct Copy: Sendable, Hashable {
        public var partition: Int32
        public var broker: Int32
        public var lastLeaderEpoch: Int32
        public var logEndOffset: Int64
    }

    public var id: String
    public var name: String
    /// Sorted by partition and broker.
    public var copies: [Copy]
}

/// The logs that are quarantined, or unusable because they are newer than the metadata.
public struct LostLogs: Sendable, Hashable {
    /// The topics that can be restored, sorted by name.
    public var topics: [LostTopicDescription] = []
    /// All quarantined logs.
    public var strays: [StrayLogDescription] = []
    /// The registered brokers that did not respond, which may have additional or newer logs.
    public var silentBrokers: [Int32] = []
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
    public func lostLogs() async throws(MillraceError) -> LostLogs {
        var found = LostLogs()
        var copies = CopiesByTopic()
        for broker in try await describeCluster().nodes where broker.role == .broker {
            let answer: WireDescribeLogDirsResponse? = try? await core.callAddress(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DescribeLogDirs", WireDescribeLogDirsRequest())
            guard broker.isFenced != true, let answer else {
                found.silentBrokers.append(broker.id)
                continue
            }
            found.strays += answer.strays
            copies.add(answer)
        }
        var known: [String: TopicDescription] = [:]
        for topic in try await listTopics() { known[topic.id] = topic }
        found.topics = copies.topics.filter { id, topic in
            known[id].map { topic.isAheadOfMetadata || $0.hasNoCandidates } ?? topic.isSetAside
        }.map { id, topic in
            LostTopicDescription(
                id: id, name: topic.name,
                copies: topic.copies.values.sorted {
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
        _ topic: LostTopicDescription, as name: String? = nil, validateOnly: Bool = false
    ) async throws(MillraceError) -> [RestoredPartition] {
        var request = WireRestoreTopicRequest()
        request.topicID = topic.id
        request.name = name ?? topic.name
        request.validateOnly = validateOnly
        request.copies = topic.copies.map { copy in
            var wire = WireRestoreTopicRequest.Copy()
            wire.partition = copy.partition
            wire.brokerID = copy.broker
            wire.lastLeaderEpoch = copy.lastLeaderEpoch
            wire.logEndOffset = copy.logEndOffset
            return wire
        }
        let answer: WireRestoreTopicResponse = try await core.callAny(
            Self.service + "RestoreTopic", request)
        return answer.partitions.map {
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
        let _: WireUseStrayLogResponse = try await core.callAddress(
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
            let answer: WireDeleteStrayLogsResponse = try await core.callAddress(
                BrokerAddress(host: broker.host, port: broker.port),
                Self.service + "DeleteStrayLogs", request)
            count += answer.names.count
        }
        return count
    }
}

/// The active and stray logs of all brokers, grouped by topic.
private struct CopiesByTopic {
    struct Topic {
        var name: String
        var isSetAside = false
        var isAheadOfMetadata = false
        /// Keyed by partition and broker.
        var copies: [[Int32]: LostTopicDescription.Copy] = [:]

        /// Adds a log, keeping only the most complete one per partition and broker, as the broker will.
        mutating func add(_ copy: LostTopicDescription.Copy) {
            let key = [copy.partition, copy.broker]
            if let other = copies[key],
                (other.lastLeaderEpoch, other.logEndOffset)
                    >= (copy.lastLeaderEpoch, copy.logEndOffset)
            {
                return
            }
            copies[key] = copy
        }
    }

    /// Keyed by topic id.
    private(set) var topics: [String: Topic] = [:]

    mutating func add(_ answer: WireDescribeLogDirsResponse) {
        for directory in answer.logDirs {
            for stray in directory.strays where !stray.topicID.isEmpty {
                topics[stray.topicID, default: Topic(name: stray.topic)].isSetAside = true
                topics[stray.topicID]?.add(
                    LostTopicDescription.Copy(
                        partition: stray.partition, broker: answer.brokerID,
                        lastLeaderEpoch: stray.lastLeaderEpoch, logEndOffset: stray.logEndOffset))
            }
            for replica in directory.replicas where !replica.topicID.isEmpty && !replica.isFuture {
                var topic = topics[replica.topicID] ?? Topic(name: replica.topic)
                topic.name = replica.topic
                if replica.isAheadOfMetadata { topic.isAheadOfMetadata = true }
                topic.add(
                    LostTopicDescription.Copy(
                        partition: replica.partition, broker: answer.brokerID,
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
