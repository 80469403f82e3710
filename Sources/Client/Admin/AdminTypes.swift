/// A topic and the state of its partitions.
public struct TopicDescription: Sendable, Hashable {
    public var name: String
    public var id: String
    public var partitions: [PartitionDescription]
    /// Whether this is an internal topic, which clients may read but not write.
    public var isInternal = false
}

public struct PartitionDescription: Sendable, Hashable {
    public var partition: Int32
    /// `nil` while the partition has no leader.
    public var leader: Int32?
    public var leaderEpoch: Int32
    /// The preferred leader first.
    public var replicas: [Int32]
    public var isr: [Int32]
    public var eligibleLeaderReplicas: [Int32]
    /// The replicas whose broker is down, whose log directory has failed, or whose log is corrupt.
    public var offlineReplicas: [Int32]
    /// The target replicas of the reassignment in progress, if any.
    public var targetReplicas: [Int32] = []
    /// The members of `replicas` that a reassignment is adding.
    public var addingReplicas: [Int32] = []
    /// Whether an operator chose the replicas, so that the cluster does not reassign them automatically.
    public var isPinned = false

    /// The out-of-sync replicas, excluding those that a reassignment is adding.
    public var laggingReplicas: [Int32] {
        replicas.filter { !isr.contains($0) && !addingReplicas.contains($0) }
    }
}

/// The log of one replica on its broker's disk.
public struct ReplicaLogDescription: Sendable, Hashable {
    public var broker: Int32
    /// The log directory that contains the log.
    public var directory: String
    public var topic: String
    public var partition: Int32
    /// The total size of all segments, in bytes.
    public var size: Int64
    public var logStartOffset: Int64
    public var logEndOffset: Int64
    public var segments: Int
    /// Set if this is a future replica: the destination of a move between log directories.
    public var move: ReplicaLogMove?
    /// `nil` if the topic is not compacted.
    public var compaction: LogCompactionDescription?
}

/// The progress of a replica's move to another log directory.
public struct ReplicaLogMove: Sendable, Hashable {
    public var copiedBytes: Int64
    /// 0 until the copy starts.
    public var totalBytes: Int64
    /// Why the move failed; `nil` while it is in progress.
    public var error: String?
}

/// The compaction state of a replica's log.
public struct LogCompactionDescription: Sendable, Hashable {
    /// The log is compacted below this offset.
    public var firstDirtyOffset: Int64
    /// The cleanable bytes; `nil` before the cleaner's first scan.
    public var dirtyBytes: Int64?
    /// The ratio of dirty bytes to the sum of clean and dirty bytes.
    public var dirtyRatio: Double?
    /// The progress of the running compaction, from 0 to 1; `nil` if none is running.
    public var progress: Double?
}

/// A topic to be created.
public struct NewTopic: Sendable, Hashable {
    public var name: String
    /// `nil` selects the cluster's default.
    public var partitions: Int32?
    /// `nil` selects the cluster's default: 3, or the number of brokers if there are fewer.
    public var replicationFactor: Int32?
    /// Topic configs with Kafka's names, such as `min.insync.replicas`.
    public var configs: [String: String]

    public init(
        name: String, partitions: Int32? = nil, replicationFactor: Int32? = nil,
        configs: [String: String] = [:]
    ) {
        self.name = name
        self.partitions = partitions
        self.replicationFactor = replicationFactor
        self.configs = configs
    }
}

/// A topic that has just been created.
public struct CreatedTopic: Sendable, Hashable {
    public var name: String
    public var id: String
    public var partitions: Int32
    public var replicationFactor: Int32
}

public struct ClusterDescription: Sendable, Hashable {
    public var clusterID: String
    /// `nil` if there is no active controller.
    public var activeController: Int32?
    public var nodes: [NodeDescription]
}

public struct NodeDescription: Sendable, Hashable {
    public enum Role: String, Sendable, Hashable {
        case broker
        case controller
    }

    public var id: Int32
    public var role: Role
    public var host: String
    public var port: Int
    public var rack: String?
    /// For brokers, whether the broker is registered but not serving clients.
    public var isFenced: Bool?
    public var brokerEpoch: Int64?
    /// For brokers, the number of partitions led and of replicas hosted.
    public var leaders: Int?
    public var replicas: Int?
    /// For brokers, the number of replicas that are offline because of a failed log directory or corrupt records.
    public var offlineReplicas: Int?
    /// For brokers, whether the broker is excluded from new replica assignments.
    public var isCordoned = false
}

/// The result of `Admin.offset(of:topic:partition:)`.
public struct ListOffsetsResult: Sendable, Hashable {
    /// `nil` if no record is at or after the requested timestamp.
    public var offset: Int64?
    public var timestamp: Int64?
    public var leaderEpoch: Int32?
}
