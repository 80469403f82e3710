import AdminProtos
import DataProtos
import Essentials
import NIOCore
import RPC

/// The administrative client, which manages topics, configs, groups, transactions and the metadata quorum.
///
/// Any broker accepts a request and forwards it to the active controller or the responsible broker. Thread-safe.
///
/// In addition to the errors that it documents, every method can throw these **common errors**:
/// - `NETWORK_EXCEPTION`, `REQUEST_TIMED_OUT` or another retriable error, if retries did not succeed in time.
/// - `SASL_AUTHENTICATION_FAILED`, or an `*_AUTHORIZATION_FAILED` error for the resource concerned.
/// - `THROTTLING_QUOTA_EXCEEDED`, or `UNSUPPORTED_VERSION` if the cluster is too old for the request.
/// - `CLIENT_CLOSED`, or `CANCELLED` if the task is cancelled.
public final class Admin: Sendable {
    static let service = MethodPath.admin
    let client: MillraceClient
    var core: ClientCore { client.core }

    public init(client: MillraceClient) {
        self.client = client
    }

    // MARK: Topics

    /// Creates a topic and returns once the change is committed; brokers learn of it shortly afterwards.
    ///
    /// The request carries an idempotency key, so a retry after a lost response does not fail because the topic exists.
    /// - Throws: `TOPIC_ALREADY_EXISTS`, `INVALID_TOPIC_EXCEPTION`, `INVALID_PARTITIONS`, `INVALID_REPLICATION_FACTOR`,
    ///   `INVALID_CONFIG`, `POLICY_VIOLATION` if a limit is exceeded, or a common error (see `Admin`).
    public func createTopic(
        _ topic: NewTopic, validateOnly: Bool = false, timeout: Duration? = nil
    ) async throws(MillraceError) -> CreatedTopic {
        var request = WireCreateTopicRequest()
        request.name = topic.name
        request.partitions = topic.partitions ?? 0
        request.replicationFactor = topic.replicationFactor ?? 0
        request.configs = topic.configs
        request.validateOnly = validateOnly
        request.requestID = UniqueID.random().description
        let response: WireCreateTopicResponse = try await core.callAnyBroker(
            Self.service + "CreateTopic", request, timeout: timeout)
        return CreatedTopic(
            name: response.name, id: response.topicID, partitions: response.partitions,
            replicationFactor: response.replicationFactor)
    }

    /// Increases a topic's partition count to `count`, online.
    ///
    /// Requesting the current count changes nothing. Producers and consumer groups discover the new partitions
    /// automatically. A key may map to a different partition afterwards.
    /// - Returns: The number of new partitions.
    /// - Throws: `INVALID_PARTITIONS` if `count` is below the current count, `UNKNOWN_TOPIC_OR_PARTITION`, or a common
    ///   error (see `Admin`).
    @discardableResult
    public func createPartitions(
        of topic: String, upTo count: Int32, validateOnly: Bool = false
    ) async throws(MillraceError) -> Int32 {
        var request = WireCreatePartitionsRequest()
        request.name = topic
        request.partitions = count
        request.validateOnly = validateOnly
        let response: WireCreatePartitionsResponse = try await core.callAnyBroker(
            Self.service + "CreatePartitions", request)
        return response.created
    }

    /// Deletes the topic that currently has this name, with all its records.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, or a common error (see `Admin`).
    public func deleteTopic(_ name: String) async throws(MillraceError) {
        var request = WireDeleteTopicRequest()
        request.name = name
        // Delete by id, so that a retry cannot delete a recreated topic of the same name.
        request.topicID = try await describeTopic(name).id
        let _: WireDeleteTopicResponse = try await core.callAnyBroker(
            Self.service + "DeleteTopic", request)
    }

    /// Returns all topics, sorted by name.
    ///
    /// - Throws: `NETWORK_EXCEPTION`, or another common error (see `Admin`).
    public func listTopics() async throws(MillraceError) -> [TopicDescription] {
        let response = try await metadata(of: [])
        return response.topics.filter(\.error.isEmpty).map(TopicDescription.init)
            .sorted { $0.name < $1.name }
    }

    /// Describes a topic, waiting up to `unknownTopicTimeout` in case it has just been created.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, or a common error (see `Admin`).
    public func describeTopic(_ name: String) async throws(MillraceError) -> TopicDescription {
        _ = try await core.topic(name)
        // That one broker knew the topic does not mean that the next one does: its metadata may lag.
        let deadline = core.now + .init(core.configuration.unknownTopicTimeout)
        var failures = 0
        while true {
            let topics = try await metadata(of: [name]).topics
            if let topic = topics.first(where: { $0.name == name }), topic.error.isEmpty {
                return TopicDescription(topic)
            }
            failures += 1
            let pause = core.backoff.delay(after: failures)
            guard core.now + .init(pause) <= deadline else {
                throw ClientCore.unknownTopic(name, ErrorCode.unknownTopicOrPartition.name)
            }
            try await ClientCore.sleep(pause)
        }
    }

    private func metadata(of topics: [String]) async throws(MillraceError) -> WireMetadataResponse {
        var request = WireMetadataRequest()
        request.topics = topics
        // A broker that is partitioned from the controllers may have stale leaders.
        return try await core.callAnyBroker(
            MethodPath.metadata, request, isFresh: { $0.stalenessMs == 0 })
    }

    // MARK: Cluster

    /// Returns the timeout for one node: at most half of the total, which leaves time to try another.
    static func attemptTimeout(within timeout: Duration?) -> Duration {
        min(.seconds(2), (timeout ?? .seconds(4)) / 2)
    }

    /// Returns the cluster's brokers and controllers.
    ///
    /// - Parameter timeout: How long to retry; `metadataTimeout` if `nil`.
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeCluster(
        timeout: Duration? = nil
    ) async throws(MillraceError) -> ClusterDescription {
        let response: WireDescribeClusterResponse = try await core.callAnyBroker(
            Self.service + "DescribeCluster", WireDescribeClusterRequest(), timeout: timeout,
            attemptTimeout: Self.attemptTimeout(within: timeout))
        return ClusterDescription(
            clusterID: response.clusterID,
            activeController: response.hasActiveController ? response.activeController : nil,
            nodes: response.nodes.map(NodeDescription.init).sorted { $0.id < $1.id })
    }

    /// Unregisters a decommissioned broker, which must be fenced and host no replicas.
    ///
    /// - Throws: `BROKER_ID_NOT_REGISTERED`, `INVALID_REQUEST` if the broker is active or hosts replicas, or a common
    ///   error (see `Admin`).
    public func unregisterBroker(_ id: Int32) async throws(MillraceError) {
        var request = WireUnregisterBrokerRequest()
        request.id = id
        let _: WireUnregisterBrokerResponse = try await core.callAnyBroker(
            Self.service + "UnregisterBroker", request
        ) { error in
            // An earlier attempt, whose response was lost, unregistered the broker.
            error.code == .brokerIDNotRegistered ? .init() : nil
        }
    }

    // MARK: Offsets

    /// Resolves a position in a partition to an offset (ListOffsets).
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, `LEADER_NOT_AVAILABLE`, `INVALID_REQUEST` for `StartPosition.offset`, or
    ///   a common error (see `Admin`).
    public func offset(
        of position: StartPosition, topic: String, partition: Int32
    ) async throws(MillraceError) -> ListOffsetsResult {
        let response: WireListOffsetsResponse = try await core.callLeader(
            of: partition, in: topic, MethodPath.listOffsets
        ) { epoch in
            var request = WireListOffsetsRequest()
            request.topic = topic
            request.partition = partition
            request.currentLeaderEpoch = epoch.rawValue
            switch position {
            case .earliest: request.earliest = true
            case .latest: request.latest = true
            case .timestamp(let time): request.timestamp = time
            case .offset: break
            }
            return request
        }
        return ListOffsetsResult(
            offset: response.hasOffset ? response.offset : nil,
            timestamp: response.hasTimestamp ? response.timestamp : nil,
            leaderEpoch: response.hasLeaderEpoch ? response.leaderEpoch : nil)
    }
}

extension Admin {
    // MARK: Records

    /// Deletes a partition's records before `offset`, or all committed records if `offset` is `nil`.
    ///
    /// Returns once every in-sync replica has deleted them. Offsets are not reused.
    /// - Returns: The new log start offset.
    /// - Throws: `OFFSET_OUT_OF_RANGE` above the high watermark, `POLICY_VIOLATION` for a compact-only topic,
    ///   `REQUEST_TIMED_OUT` if an in-sync replica is too slow, or a common error (see `Admin`).
    @discardableResult
    public func deleteRecords(
        of topic: String, partition: Int32, before offset: Int64?, timeout: Duration = .seconds(30)
    ) async throws(MillraceError) -> Int64 {
        let response: WireDeleteRecordsResponse = try await core.callLeader(
            of: partition, in: topic, Self.service + "DeleteRecords", timeout: timeout
        ) { _ in
            var request = WireDeleteRecordsRequest()
            request.topic = topic
            request.partition = partition
            request.beforeOffset = offset ?? -1
            request.timeoutMs = Int32(clamping: timeout.milliseconds)
            return request
        }
        return response.logStartOffset
    }

    /// Returns the disk usage of a topic's replicas on all reachable brokers.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, or a common error (see `Admin`).
    public func describeLogs(
        of topic: String
    ) async throws(MillraceError) -> [ReplicaLogDescription] {
        _ = try await core.topic(topic)
        return try await describeLogs(ofAll: [topic])
    }

    /// Returns the disk usage of the replicas of `topics`, or of all topics if empty, on all reachable brokers.
    ///
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeLogs(
        ofAll topics: [String]
    ) async throws(MillraceError) -> [ReplicaLogDescription] {
        var request = WireDescribeLogDirsRequest()
        request.topics = topics
        var replicas: [ReplicaLogDescription] = []
        let brokers = try await describeCluster().nodes.filter {
            $0.role == .broker && $0.isFenced != true
        }
        for broker in brokers {
            let response: WireDescribeLogDirsResponse
            do throws(MillraceError) {
                response = try await core.callNode(
                    BrokerAddress(host: broker.host, port: broker.port),
                    Self.service + "DescribeLogDirs", request)
            } catch {
                // Skip a broker that has just failed, like a fenced one.
                guard error.isRetriable else { throw error }
                continue
            }
            for directory in response.logDirs {
                replicas += directory.replicas.map { replica in
                    ReplicaLogDescription(
                        broker: response.brokerID, directory: directory.path,
                        topic: replica.topic, partition: replica.partition, size: replica.size,
                        logStartOffset: replica.logStartOffset,
                        logEndOffset: replica.logEndOffset, segments: Int(replica.segments),
                        move: replica.isFuture
                            ? ReplicaLogMove(
                                copiedBytes: replica.size, totalBytes: replica.logSize,
                                error: replica.error.isEmpty ? nil : replica.error) : nil,
                        compaction: replica.hasCompaction
                            ? LogCompactionDescription(replica.compaction) : nil)
                }
            }
        }
        return replicas.sorted {
            ($0.topic, $0.partition, $0.broker) < ($1.topic, $1.partition, $1.broker)
        }
    }
}

extension Admin {
    /// Starts moving a replica to another log directory of the same broker, online.
    ///
    /// `describeLogs` shows the progress.
    /// - Parameters:
    ///   - directory: One of the broker's `log.dirs`. The replica's current directory cancels a move.
    ///   - bytesPerSecond: The copy throttle; unlimited if `nil`.
    /// - Throws: `INVALID_ARGUMENT` for an unknown broker, `UNKNOWN_TOPIC_OR_PARTITION`, `LOG_DIR_NOT_FOUND`,
    ///   `KAFKA_STORAGE_ERROR` if the directory or the replica is offline, or a common error (see `Admin`).
    public func moveLog(
        of topic: String, partition: Int32, on broker: Int32, to directory: String,
        bytesPerSecond: Int64? = nil
    ) async throws(MillraceError) {
        let node = try await describeCluster().nodes.first { $0.role == .broker && $0.id == broker }
        guard let node else {
            throw .invalidArgument("the cluster has no broker \(broker)")
        }
        var request = WireAlterReplicaLogDirsRequest()
        request.bytesPerSecond = bytesPerSecond ?? 0
        var move = WireAlterReplicaLogDirsRequest.Move()
        move.topic = topic
        move.partition = partition
        move.logDir = directory
        request.moves = [move]
        let response: WireAlterReplicaLogDirsResponse = try await core.callNode(
            BrokerAddress(host: node.host, port: node.port),
            Self.service + "AlterReplicaLogDirs", request)
        if let result = response.results.first, !result.error.isEmpty {
            throw MillraceError(code: .init(rawValue: result.error), message: result.errorMessage)
        }
    }
}

// MARK: Wire conversion

extension LogCompactionDescription {
    init(_ compaction: WireCompactionDescription) {
        self.init(
            firstDirtyOffset: compaction.firstDirtyOffset,
            dirtyBytes: compaction.hasDirtyBytes ? compaction.dirtyBytes : nil,
            dirtyRatio: compaction.hasDirtyRatio ? compaction.dirtyRatio : nil,
            progress: compaction.hasProgress ? compaction.progress : nil)
    }
}

extension TopicDescription {
    init(_ topic: WireTopicMetadata) {
        self.init(
            name: topic.name, id: topic.topicID,
            partitions: topic.partitions.map(PartitionDescription.init)
                .sorted { $0.partition < $1.partition }, isInternal: topic.isInternal)
    }
}

extension PartitionDescription {
    init(_ partition: WirePartitionMetadata) {
        self.init(
            partition: partition.partition, leader: partition.hasLeader ? partition.leader : nil,
            leaderEpoch: partition.leaderEpoch, replicas: partition.replicas, isr: partition.isr,
            eligibleLeaderReplicas: partition.eligibleLeaderReplicas,
            offlineReplicas: partition.offlineReplicas, targetReplicas: partition.targetReplicas,
            addingReplicas: partition.addingReplicas, isPinned: partition.pinned)
    }
}

extension NodeDescription {
    init(_ node: WireClusterNode) {
        self.init(
            id: node.id, role: Role(rawValue: node.role) ?? .broker, host: node.host,
            port: Int(node.port), rack: node.rack.isEmpty ? nil : node.rack,
            isFenced: node.hasFenced ? node.fenced : nil,
            brokerEpoch: node.hasBrokerEpoch ? node.brokerEpoch : nil,
            leaders: node.hasLeaders ? Int(node.leaders) : nil,
            replicas: node.hasReplicas ? Int(node.replicas) : nil,
            offlineReplicas: node.hasOfflineReplicas ? Int(node.offlineReplicas) : nil,
            isCordoned: node.cordoned)
    }
}
