internal import Essentials
internal import Protocol

/// A log that a broker has set aside, because nothing showed that its topic was deleted, or because the log
/// could not be read.
public struct StrayLogDescription: Sendable, Hashable {
    public var broker: Int32
    /// The log directory it is in.
    public var directory: String
    /// What its folder there is called now.
    public var name: String
    public var topic: String
    public var partition: Int32
    /// `nil` when that can't be read.
    public var topicID: String?
    /// The bytes of all segments.
    public var size: Int64
    /// The newest leader epoch that it knows of; -1 for none.
    public var lastLeaderEpoch: Int32
    public var logEndOffset: Int64
}

/// A topic that brokers have logs of, and that the metadata have lost, as a whole or in part.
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

/// What brokers have set aside, or can't use because the metadata are older than their logs.
public struct LostLogs: Sendable, Hashable {
    /// Topics that can be restored, by name.
    public var topics: [LostTopicDescription] = []
    /// All logs that were set aside.
    public var strays: [StrayLogDescription] = []
    /// Brokers that are registered and did not answer: they may have more, and newer logs.
    public var silentBrokers: [Int32] = []
}

/// What became of a partition of a restored topic.
public struct RestoredPartition: Sendable, Hashable {
    public var partition: Int32
    public var leader: Int32
    public var replicas: [Int32]
    public var logEndOffset: Int64
    /// No broker has a log of it, and it begins anew.
    public var isEmpty: Bool
}

extension Admin {
    /// Everything that could be restored, by what all brokers say.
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

    /// Makes a topic again, with its id; the best log of each partition leads.
    ///
    /// Its configs are lost: no records are removed from it until some are set.
    /// - Parameter name: what it is called from now on; as before if `nil`.
    /// - Throws: `TOPIC_ALREADY_EXISTS` when another topic has the name by now.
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

    /// Lets a replica that has lost its records use a log that its broker has set aside.
    ///
    /// Use this when no other replica has the records, and the broker can't tell which topic the log belongs
    /// to.
    /// - Throws: `INVALID_REQUEST` when the replica has records.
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

    /// Deletes logs for good that were set aside; returns how many were still there.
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

/// The logs of all topics that brokers have, whether in use or set aside.
private struct CopiesByTopic {
    struct Topic {
        var name: String
        var isSetAside = false
        var isAheadOfMetadata = false
        /// By partition and broker.
        var copies: [[Int32]: LostTopicDescription.Copy] = [:]

        /// If a broker has several logs of the partition, it will use the one that goes furthest.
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

    /// By their ids.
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
    /// Whether there is a partition of which the metadata don't say who may lead it.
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
