package import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Records
package import Storage

/// The settings of one topic that its replicas follow.
///
/// The properties here are what produce, fetch and replication read. Every other setting of the topic is at
/// hand under its name in `Settings`, such as `segmentBytes`, and is looked up at each use.
@dynamicMemberLookup
package struct ReplicaSettings: Equatable, Sendable {
    private let topic: EffectiveSettings
    /// What logs go by, as it is worked out once for all partitions.
    private let log: LogConfig
    let minInSyncReplicas: Int
    let flushPolicy: FlushPolicy
    /// The longest an append stays unflushed under `interval`.
    let flushInterval: Duration
    /// How many records may be appended unflushed under `interval`.
    let flushMessages: Int64
    let maxMessageBytes: Int
    /// The codec that batches are stored in; `nil` leaves each as its producer chose.
    let compression: Compression?
    let timestamps: TimestampSettings
    /// What is removed when it is old or too much; `nil` if only compaction removes anything.
    let retention: RetentionPolicy?
    /// How the log is compacted; `nil` if it isn't.
    package let compaction: CompactionPolicy?
    /// Whether a replica that may lack committed records leads when no other can.
    let allowsUncleanElection: Bool

    /// - Parameter node: the broker's own configuration.
    init(image: MetadataImage, topic name: String, state: PartitionState, node: NodeConfiguration) {
        let topic = image.settings(of: .topic(name), node: node)
        // Whatever is set, and also when the metadata had to be made again: what groups have read is never too old.
        let cleanup = InternalTopics.contains(name) ? [.compact] : topic.cleanupPolicy
        let compression = topic.compressionType
        self.topic = topic
        var log = LogConfig()
        log.segmentBytes = topic.segmentBytes
        log.segmentAge = topic.segmentAge
        log.maxIndexBytes = topic.segmentIndexBytes
        log.indexIntervalBytes = topic.indexIntervalBytes
        // Otherwise few appends are synced, and nobody waits for that.
        log.fillsAheadFrom = topic.flushPolicy == .commit ? 64 << 10 : nil
        self.log = log
        minInSyncReplicas = image.minInSyncReplicas(
            topic: name, replicas: state.settledReplicas.count)
        flushPolicy = topic.flushPolicy
        flushInterval = topic.flushInterval
        flushMessages = topic.flushMessages
        maxMessageBytes = topic.maxMessageBytes
        // "producer" is none of the codecs.
        self.compression =
            compression == "uncompressed" ? Compression.none : Compression(name: compression)
        timestamps = TimestampSettings(
            type: topic.timestampType, beforeMax: topic.timestampBeforeMax,
            afterMax: topic.timestampAfterMax)
        retention =
            cleanup.contains(.delete)
            ? RetentionPolicy(maxAge: topic.retention, minBytes: topic.retentionBytes) : nil
        compaction = cleanup.contains(.compact) ? CompactionPolicy(topic) : nil
        allowsUncleanElection = topic.allowsUncleanElection
    }

    package subscript<Value>(dynamicMember path: KeyPath<Settings, Setting<Value>>) -> Value {
        topic[dynamicMember: path]
    }

    /// What clients' batches must be like, and how they are stored.
    ///
    /// - Parameter wallClock: milliseconds since 1970.
    func appendRules(at wallClock: Int64) -> AppendRules {
        AppendRules(
            maxBatchBytes: maxMessageBytes, compression: compression,
            timestamps: timestamps.rule(at: wallClock), needsKeys: compaction != nil)
    }

    func apply(to config: inout LogConfig) {
        config.segmentBytes = log.segmentBytes
        config.segmentAge = log.segmentAge
        config.maxIndexBytes = log.maxIndexBytes
        config.indexIntervalBytes = log.indexIntervalBytes
        config.fillsAheadFrom = log.fillsAheadFrom
    }
}

/// A topic's settings, as they were worked out for one of its partitions.
struct TopicSettings {
    private let id: TopicID
    private let replicas: Int
    let name: String
    let settings: ReplicaSettings

    /// - Parameter last: taken over if it is good for this partition too: those of a topic mostly come one after the
    ///   other, and reading all the settings costs more than anything else about a partition.
    init?(
        of id: TopicPartition, _ state: PartitionState, in image: MetadataImage,
        node: NodeConfiguration, unless last: TopicSettings?
    ) {
        let replicas = state.settledReplicas.count
        if let last, last.id == id.topic, last.replicas == replicas {
            self = last
            return
        }
        guard let name = image.topics[id.topic]?.name else { return nil }
        self.id = id.topic
        self.replicas = replicas
        self.name = name
        settings = ReplicaSettings(image: image, topic: name, state: state, node: node)
    }
}

extension CompactionPolicy {
    fileprivate init(_ topic: EffectiveSettings) {
        self.init()
        minDirtyRatio = topic.minCleanableDirtyRatio
        minLag = topic.minCompactionLag
        maxLag = topic.maxCompactionLag
        deleteRetention = topic.deleteRetention
    }
}

/// What becomes of the timestamps that producers give their records.
struct TimestampSettings: Equatable, Sendable {
    var type = TopicTimestampType.create
    /// How many milliseconds before its append a record may claim to be.
    var beforeMax: Int64
    /// How many milliseconds after its append a record may claim to be.
    var afterMax: Int64

    var isAppendTime: Bool { type == .append }

    func rule(at wallClock: Int64) -> AppendRules.Timestamps {
        switch type {
        case .append: return .append(at: wallClock)
        case .create:
            let (earliest, isBelowAll) = wallClock.subtractingReportingOverflow(beforeMax)
            let (latest, isAboveAll) = wallClock.addingReportingOverflow(afterMax)
            let lower = isBelowAll ? 0 : max(earliest, 0)
            return .create(lower...max(lower, isAboveAll ? .max : latest))
        }
    }
}
