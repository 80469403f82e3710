private let noTieredStorage = "Has no effect: Millrace has no tiered storage."
private let noCompressionLevel = "Has no effect: brokers compress at a fixed level."
private let noThrottledReplicas =
    "Has no effect: the replication throttle applies to all replicas that are being added."
private let noThreadPool = "Has no effect: Millrace has no such thread pool."
private let noCleanerTuning = "Has no effect: the log cleaner uses a fixed value."
private let noStreamsProtocol = "Has no effect: Kafka Streams uses the classic group protocol."
private let noAssignmentTuning =
    "Has no effect: the coordinator decides when to compute an assignment."

/// The dynamic configs that exist only because Kafka has them.
///
/// They are validated, stored and described, so that declarative tools and MirrorMaker find what they have set. A value
/// that promises something which Millrace does not do is invalid. A part of `Settings`, which explains the class hierarchy.
package class CompatibilitySettings: CoordinatorSettings, @unchecked Sendable {
    // MARK: Topics

    package let timestampDifferenceMax = Setting(
        topic: "message.timestamp.difference.max.ms",
        brokerName: "log.message.timestamp.difference.max.ms",
        .optional(.integer(0...Int64.max, unit: "milliseconds"), none: String(Int64.max)),
        default: Int64?.none,
        documentation: "Deprecated. Replaces message.timestamp.before.max.ms and "
            + "message.timestamp.after.max.ms where they have their default values.")
    package let internalSegmentBytes = Setting(
        topic: "internal.segment.bytes",
        .optional(.bytes(1...Int64(Int32.max)), none: String(Int32.max)), default: Int?.none,
        documentation:
            "Overrides segment.bytes, except that a topic's own segment.bytes takes precedence "
            + "over a default. Tests for Kafka 4 use it to get small segments.")
    package let segmentJitter = Setting(
        topic: "segment.jitter.ms", brokerName: "log.roll.jitter.ms",
        .integer(0...Int64.max, unit: "milliseconds"), default: 0,
        documentation: "Has no effect: all replicas roll their segments at the same batches.")
    package let preallocate = Setting(
        topic: "preallocate", brokerName: "log.preallocate", .boolean, default: false,
        documentation:
            "Has no effect: flush.policy decides whether segment files are extended ahead of "
            + "appends.")
    package let gzipLevel = Setting(
        topic: "compression.gzip.level", brokerName: "compression.gzip.level", .gzipLevel,
        default: -1,
        documentation: noCompressionLevel + " As in Kafka, 0 is invalid.")
    package let lz4Level = Setting(
        topic: "compression.lz4.level", brokerName: "compression.lz4.level", .integer(1...17),
        default: 9,
        documentation: noCompressionLevel)
    package let zstdLevel = Setting(
        topic: "compression.zstd.level", brokerName: "compression.zstd.level",
        .integer(-131_072...22), default: 3,
        documentation: noCompressionLevel)
    package let maxDecompressedBytes = Setting(
        topic: "max.decompressed.message.bytes", .bytes(67_108_864...Int64(Int32.max)),
        default: 2_147_483_639,
        documentation: "Has no effect: a batch may expand to 64 MiB in every topic.")
    package let messageFormatVersion = Setting(
        topic: "message.format.version", brokerName: "log.message.format.version", .kafkaVersion,
        default: "3.0-IV1",
        documentation: "Has no effect: records are always stored in format v2.")
    package let downConversion = Setting(
        topic: "message.downconversion.enable", brokerName: "log.message.downconversion.enable",
        .boolean, default: true,
        documentation: "Has no effect: records are never converted to older formats.")
    package let leaderThrottledReplicas = Setting(
        topic: "leader.replication.throttled.replicas", .replicas, default: "",
        documentation: noThrottledReplicas)
    package let followerThrottledReplicas = Setting(
        topic: "follower.replication.throttled.replicas", .replicas, default: "",
        documentation: noThrottledReplicas)
    package let acceptsDeadLetters = Setting(
        topic: "errors.deadletterqueue.group.enable", .boolean, default: false,
        documentation:
            "Has no effect: an administrator of the cluster can make any topic a dead-letter "
            + "topic.")
    package let remoteStorage = Setting(
        topic: "remote.storage.enable", .tieredStorage, default: false,
        documentation: "Has no effect, and must be false: Millrace has no tiered storage.")
    package let remoteCopyDisabled = Setting(
        topic: "remote.log.copy.disable", .boolean, default: false,
        documentation: noTieredStorage)
    package let remoteDeleteOnDisable = Setting(
        topic: "remote.log.delete.on.disable", .boolean, default: false,
        documentation: noTieredStorage)
    package let remoteCopyLag = Setting(
        topic: "remote.copy.lag.ms", brokerName: "log.remote.copy.lag.ms",
        .integer(-1...Int64.max, unit: "milliseconds"), default: 0,
        documentation: noTieredStorage)
    package let remoteCopyLagBytes = Setting(
        topic: "remote.copy.lag.bytes", brokerName: "log.remote.copy.lag.bytes",
        .bytes(-1...Int64.max), default: -1,
        documentation: noTieredStorage)
    package let localRetention = Setting(
        topic: "local.retention.ms", brokerName: "log.local.retention.ms",
        .integer(-2...Int64.max, unit: "milliseconds"), default: -2,
        documentation: noTieredStorage)
    package let localRetentionBytes = Setting(
        topic: "local.retention.bytes", brokerName: "log.local.retention.bytes",
        .bytes(-2...Int64.max), default: -2,
        documentation: noTieredStorage)

    // MARK: Brokers

    package let ioThreads = Setting(
        dynamicBroker: "num.io.threads", .integer(1...Int64(Int32.max)), default: 8,
        documentation: noThreadPool)
    package let replicaFetchers = Setting(
        dynamicBroker: "num.replica.fetchers", .integer(1...Int64(Int32.max)), default: 1,
        documentation: noThreadPool)
    package let backgroundThreads = Setting(
        dynamicBroker: "background.threads", .integer(1...Int64(Int32.max)), default: 10,
        documentation: noThreadPool)
    package let cleanerIOBufferSize = Setting(
        dynamicBroker: "log.cleaner.io.buffer.size", .bytes(0...Int64(Int32.max)), default: 524_288,
        documentation: noCleanerTuning)
    package let cleanerLoadFactor = Setting(
        dynamicBroker: "log.cleaner.io.buffer.load.factor", .ratio, default: 0.9,
        documentation: noCleanerTuning)
    package let partitionVerification = Setting(
        dynamicBroker: "transaction.partition.verification.enable", .boolean, default: true,
        documentation: "Has no effect: transactional writes are always verified.")

    // MARK: Groups

    package let consumerAssignmentInterval = Setting(
        group: "consumer.assignment.interval.ms",
        .integer(0...Int64(Int32.max), unit: "milliseconds"), default: 1_000,
        documentation: noAssignmentTuning)
    package let shareAssignmentInterval = Setting(
        group: "share.assignment.interval.ms", .integer(0...Int64(Int32.max), unit: "milliseconds"),
        default: 1_000,
        documentation: noAssignmentTuning)
    package let shareSessionTimeout = Setting(
        group: "share.session.timeout.ms", .integer(1...Int64(Int32.max), unit: "milliseconds"),
        default: 45_000,
        documentation:
            "Has no effect: every member is assigned all partitions, and acquisition locks "
            + "expire on their own.")
    package let shareHeartbeatInterval = Setting(
        group: "share.heartbeat.interval.ms", .integer(1...Int64(Int32.max), unit: "milliseconds"),
        default: 2_000,
        documentation: "Has no effect: members send a heartbeat every two seconds.")
    package let consumerAssignorOffload = Setting(
        group: "consumer.assignor.offload.enable", .boolean, default: true,
        documentation: noAssignmentTuning)
    package let shareAssignorOffload = Setting(
        group: "share.assignor.offload.enable", .boolean, default: true,
        documentation: noAssignmentTuning)
    package let shareMaxRecordLocks = Setting(
        group: "share.partition.max.record.locks", .integer(100...Int64(Int32.max)),
        default: 10_000,
        documentation: "Has no effect: consumers can hold 10,000 records of each partition.")
    package let shareExplicitDefaults = Setting(
        group: "share.explicit.defaults",
        .text("comma-separated config names", read: { $0 }, write: { (names: String) in names }),
        default: "",
        documentation:
            "Has no effect: brokers record here which share group settings Kafka's tools have "
            + "set to their default values, to describe them as set.")
    package let deadLetterTopicName = Setting(
        group: "errors.deadletterqueue.topic.name", .noDeadLetterTopic, default: "",
        documentation: "Has no effect, and must be empty.")
    package let deadLetterCopiesRecord = Setting(
        group: "errors.deadletterqueue.copy.record.enable", .boolean, default: true,
        documentation: "Has no effect: a dead letter is always a copy of the record.")
    package let streamsSessionTimeout = Setting(
        group: "streams.session.timeout.ms", .integer(1...Int64(Int32.max), unit: "milliseconds"),
        default: 45_000,
        documentation: noStreamsProtocol)
    package let streamsHeartbeatInterval = Setting(
        group: "streams.heartbeat.interval.ms",
        .integer(1...Int64(Int32.max), unit: "milliseconds"), default: 5_000,
        documentation: noStreamsProtocol)
    package let streamsStandbyReplicas = Setting(
        group: "streams.num.standby.replicas", .integer(0...Int64(Int32.max)), default: 0,
        documentation: noStreamsProtocol)
    package let streamsWarmupReplicas = Setting(
        group: "streams.num.warmup.replicas", .integer(0...Int64(Int32.max)), default: 2,
        documentation: noStreamsProtocol)
    package let streamsInitialRebalanceDelay = Setting(
        group: "streams.initial.rebalance.delay.ms",
        .integer(0...Int64(Int32.max), unit: "milliseconds"), default: 3_000,
        documentation: noStreamsProtocol)
    package let streamsAssignmentInterval = Setting(
        group: "streams.assignment.interval.ms",
        .integer(0...Int64(Int32.max), unit: "milliseconds"), default: 1_000,
        documentation: noStreamsProtocol)
    package let streamsAssignorOffload = Setting(
        group: "streams.assignor.offload.enable", .boolean, default: true,
        documentation: noStreamsProtocol)
    package let streamsTaskOffsetInterval = Setting(
        group: "streams.task.offset.interval.ms",
        .integer(1...Int64(Int32.max), unit: "milliseconds"), default: 60_000,
        documentation: noStreamsProtocol)
    package let streamsRecoveryLag = Setting(
        group: "streams.acceptable.recovery.lag", .integer(0...Int64.max), default: 10_000,
        documentation: noStreamsProtocol)
}

extension SettingType<Int> {
    fileprivate static var gzipLevel: Self {
        Self(
            format: .integer(-1...9), read: { Int($0) == 0 ? nil : Int($0) }, write: { String($0) })
    }
}

extension SettingType<Bool> {
    fileprivate static var tieredStorage: Self {
        .text(
            "only false, because Millrace has no tiered storage",
            read: { $0.lowercased() == "false" ? false : nil }, write: { String($0) })
    }
}

extension SettingType<String> {
    fileprivate static var noDeadLetterTopic: Self {
        .text(
            "only an empty name (`millrace group configure` sets a dead-letter topic)",
            read: { $0.isEmpty ? $0 : nil }, write: { $0 })
    }

    fileprivate static var kafkaVersion: Self {
        .text(
            "a Kafka version such as 3.0 or 3.0-IV1",
            read: { text in
                let numbers = text.prefix { $0 != "-" }.split(separator: ".")
                return numbers.count >= 2 && numbers.allSatisfy { UInt8($0) != nil } ? text : nil
            }, write: { $0 })
    }

    fileprivate static var replicas: Self {
        Self(
            format: .list("comma-separated partition:broker pairs, or * for all"),
            read: { text in
                let arePairs = ValueFormat.items(of: text).allSatisfy { item in
                    let ids = item.split(separator: ":", omittingEmptySubsequences: false)
                    return item.isEmpty || (ids.count == 2 && ids.allSatisfy { UInt32($0) != nil })
                }
                return arePairs || text == "*" ? text : nil
            }, write: { $0 })
    }
}
