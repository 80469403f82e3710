package import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Records
package import Storage

/// The topic settings that apply to a replica.
///
/// Those that produce, fetch and replication need are stored. Any other, such as `segmentBytes`, is looked up on each
/// use by its name in `Settings`.
@dynamicMemberLookup
package struct ReplicaSettings: Equatable, Sendable {
    private let topic: EffectiveSettings
    /// The log configuration, computed once for all partitions.
    private let log: LogConfig
    let minInSyncReplicas: Int
    let flushPolicy: FlushPolicy
    /// The longest an append stays unflushed under `interval`.
    let flushInterval: Duration
    /// How many records may be appended unflushed under `interval`.
    let flushMessages: Int64
    let maxMessageBytes: Int
    /// The codec of stored batches; `nil` keeps the producer's.
    let compression: Compression?
    let timestamps: TimestampSettings
    /// `nil` unless `cleanup.policy` includes `delete`.
    let retention: RetentionPolicy?
    /// `nil` unless `cleanup.policy` includes `compact`.
    package let compaction: CompactionPolicy?
    let allowsUncleanElection: Bool

    init(image: MetadataImage, topic name: String, state: PartitionState, node: NodeConfiguration) {
        let topic = image.settings(of: .topic(name), node: node)
        // C17: internal topics are compacted whatever their settings say, also after a metadata restore.
        let cleanup = InternalTopics.contains(name) ? [.compact] : topic.cleanupPolicy
        let compression = topic.compressionType
        self.topic = topic
        var log = LogConfig()
        let prefersOwnSize =
            topic.overrides(\.segmentBytes) && !topic.overrides(\.internalSegmentBytes)
        log.segmentBytes = (prefersOwnSize ? nil : topic.internalSegmentBytes) ?? topic.segmentBytes
        log.segmentAge = topic.segmentAge
        log.maxIndexBytes = topic.segmentIndexBytes
        log.indexIntervalBytes = topic.indexIntervalBytes
        if InternalTopics.contains(name) {
            // A tiny default would give every commit its own segment, which compaction could not merge.
            log.segmentBytes = topic.segmentBytes
            log.maxIndexBytes = max(log.maxIndexBytes, 1_024)
        }
        log.sharedTailCacheBytes = node.tailCacheMaxBytes
        self.log = log
        minInSyncReplicas = image.minInSyncReplicas(
            topic: name, replicas: state.originalReplicas.count)
        flushPolicy = topic.flushPolicy
        flushInterval = topic.flushInterval
        flushMessages = topic.flushMessages
        maxMessageBytes = topic.maxMessageBytes
        // "producer" is not a codec, and yields `nil`.
        self.compression =
            compression == "uncompressed" ? Compression.none : Compression(name: compression)
        func timestampLimit(_ path: KeyPath<Settings, Setting<Int64>>) -> Int64 {
            let limit = topic[dynamicMember: path]
            guard limit == Settings.all[keyPath: path].defaultValue else { return limit }
            return topic.timestampDifferenceMax ?? limit
        }
        timestamps = TimestampSettings(
            type: topic.timestampType, beforeMax: timestampLimit(\.timestampBeforeMax),
            afterMax: timestampLimit(\.timestampAfterMax))
        retention =
            cleanup.contains(.delete)
            ? RetentionPolicy(maxAge: topic.retention, retentionBytes: topic.retentionBytes) : nil
        compaction = cleanup.contains(.compact) ? CompactionPolicy(topic) : nil
        allowsUncleanElection = topic.allowsUncleanElection
    }

    package subscript<Value>(dynamicMember path: KeyPath<Settings, Setting<Value>>) -> Value {
        topic[dynamicMember: path]
    }

    /// Returns the validator for client batches at `wallClock`, in milliseconds since 1970.
    func batchValidator(at wallClock: Int64) -> BatchValidator {
        BatchValidator(
            maxBatchBytes: maxMessageBytes, compression: compression,
            timestamps: timestamps.rule(at: wallClock), requiresKeys: compaction != nil)
    }

    func apply(to config: inout LogConfig) {
        config.segmentBytes = log.segmentBytes
        config.segmentAge = log.segmentAge
        config.maxIndexBytes = log.maxIndexBytes
        config.indexIntervalBytes = log.indexIntervalBytes
        config.sharedTailCacheBytes = log.sharedTailCacheBytes
    }
}

/// A topic's settings, as computed for one of its partitions.
struct TopicSettings {
    private let id: TopicID
    private let replicas: Int
    let name: String
    let settings: ReplicaSettings

    /// - Parameter last: reused if it fits, because a topic's partitions mostly come in a row and settings are costly.
    init?(
        of id: TopicPartition, _ state: PartitionState, in image: MetadataImage,
        node: NodeConfiguration, unless last: TopicSettings?
    ) {
        let replicas = state.originalReplicas.count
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

/// How producers' timestamps are validated or replaced.
struct TimestampSettings: Equatable, Sendable {
    var type = TopicTimestampType.create
    /// How many milliseconds a timestamp may be before the append time.
    var beforeMax: Int64
    /// How many milliseconds a timestamp may be after the append time.
    var afterMax: Int64

    var isAppendTime: Bool { type == .append }

    func rule(at wallClock: Int64) -> BatchValidator.Timestamps {
        switch type {
        case .append: return .append(at: wallClock)
        case .create:
            let (earliest, underflows) = wallClock.subtractingReportingOverflow(beforeMax)
            let (latest, overflows) = wallClock.addingReportingOverflow(afterMax)
            let lower = underflows ? .min : earliest
            return .create(lower...max(lower, overflows ? .max : latest))
        }
    }
}
