/// The settings for partition logs: segments, retention, flushing and compaction.
///
/// A part of `Settings`, which explains the class hierarchy.
package class StorageSettings: ReplicationSettings, @unchecked Sendable {
    // MARK: Records, segments and retention

    package let maxMessageBytes = Setting(
        topic: "max.message.bytes", node: StaticKey("message.max.bytes", 1024...1 << 30),
        .bytes(0...Int64(Int32.max)), default: 1_048_588,
        documentation:
            "The maximum size of a record batch. It must fit in socket.request.max.bytes.")
    package let compressionType = Setting(
        topic: "compression.type", node: "compression.type",
        .oneOf(["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        default: "producer",
        documentation:
            "The codec of stored record batches. The value producer keeps the producer's codec.")

    package let cleanupPolicy = Setting(
        topic: "cleanup.policy", node: "log.cleanup.policy", .list(),
        default: [CleanupPolicy.delete],
        documentation:
            "The cleanup policy: delete removes old segments by age and size, and compact retains "
            + "the latest record of each key. An empty list retains all records.")
    /// `nil` for no limit.
    ///
    /// If unset, `load` derives it from `log.retention.minutes`, or else `log.retention.hours`.
    package let retention = Setting(
        topic: "retention.ms",
        node: StaticKey("log.retention.ms", default: "log.retention.minutes"),
        .optional(.milliseconds(-1...Int64.max), none: "-1"), default: .seconds(7 * 24 * 3600),
        documentation: "How long records are retained. -1 means no time limit.")
    package let retentionMinutes = Setting(
        "log.retention.minutes",
        .optional(.integer(-1...Int64(Int32.max), unit: "minutes")), default: Int64?.none,
        "log.retention.hours",
        documentation:
            "How long records are retained if log.retention.ms is not set. -1 means no time "
            + "limit.")
    package let retentionHours = Setting(
        "log.retention.hours", .integer(-1...Int64(Int32.max), unit: "hours"),
        default: Int64(168),
        documentation:
            "How long records are retained if neither log.retention.ms nor log.retention.minutes "
            + "is set. -1 means no time limit.")
    /// `nil` for no limit.
    package let retentionBytes = Setting(
        topic: "retention.bytes", node: StaticKey("log.retention.bytes", -1...Int64.max),
        .optional(
            SettingType<Int64>.bytes(Int64.min...Int64.max).clamped(to: -1...Int64.max), none: "-1"),
        default: Int64?.none,
        documentation:
            "The size to which a partition is reduced by deleting old segments. At least this "
            + "much is retained. A negative value means no size limit.")
    package let segmentBytes = Setting(
        topic: "segment.bytes", node: StaticKey("log.segment.bytes", 65_536...Int64(Int32.max)),
        .bytes(14...Int64(Int32.max)), default: 1 << 30,
        documentation:
            "The maximum size of a log segment. A larger batch gets a segment of its own.")
    /// If unset, `load` derives it from `log.roll.hours`.
    package let segmentAge = Setting(
        topic: "segment.ms",
        node: StaticKey(
            "log.roll.ms", 1...Int64(Int32.max) * 3_600_000, default: "log.roll.hours"),
        .milliseconds(1...Int64.max), default: .seconds(7 * 24 * 3600),
        documentation: "The age at which the active segment is rolled.")
    package let logRollHours = Setting(
        "log.roll.hours", .integer(1...Int64(Int32.max), unit: "hours"), default: Int64(168),
        documentation: "The age at which the active segment is rolled if log.roll.ms is not set.")
    package let segmentIndexBytes = Setting(
        topic: "segment.index.bytes", node: "log.index.size.max.bytes",
        .bytes(4...Int64(Int32.max)), default: 10 << 20,
        documentation: "The index size at which the active segment is rolled.")
    package let indexIntervalBytes = Setting(
        topic: "index.interval.bytes",
        node: "log.index.interval.bytes",
        SettingType<Int>.bytes(0...Int64(Int32.max)).clamped(to: 1...1 << 30), default: 4_096,
        documentation:
            "The number of record bytes between index entries. Existing segments are not "
            + "affected.")
    package let timestampType = Setting(
        topic: "message.timestamp.type",
        node: "log.message.timestamp.type",
        .choice, default: TopicTimestampType.create,
        documentation:
            "Whether a record's timestamp is set by the producer (CreateTime) or by the broker "
            + "(LogAppendTime).")
    /// In milliseconds.
    package let timestampBeforeMax = Setting(
        topic: "message.timestamp.before.max.ms", node: "log.message.timestamp.before.max.ms",
        .integer(0...Int64.max, unit: "milliseconds"), default: Int64.max,
        documentation: "How much earlier than the broker's clock a record's timestamp may be.")
    /// In milliseconds.
    package let timestampAfterMax = Setting(
        topic: "message.timestamp.after.max.ms", node: "log.message.timestamp.after.max.ms",
        .integer(0...Int64.max, unit: "milliseconds"), default: Int64(3_600_000),
        documentation: "How much later than the broker's clock a record's timestamp may be.")
    package let retentionCheckInterval = Setting(
        "log.retention.check.interval.ms", .milliseconds(1...86_400_000), default: .seconds(300),
        documentation: "How often a broker checks for segments that exceed the retention limits.")
    package let fileDeleteDelay = Setting(
        topic: "file.delete.delay.ms",
        node: "log.segment.delete.delay.ms",
        SettingType<Duration>.milliseconds(0...Int64.max).clamped(
            to: Duration.zero...Duration.seconds(86_400)), default: .seconds(60),
        documentation:
            "How long the renamed files of a deleted segment stay on disk before they are "
            + "removed. They stay for one day at most.")
    package let producerIDExpiration = Setting(
        broker: "producer.id.expiration.ms",
        SettingType<Duration>.milliseconds(1...Int64(Int32.max)).clamped(
            to: Duration.seconds(1)...Duration.milliseconds(Int32.max)),
        default: .seconds(86_400),
        documentation:
            "How long a partition keeps the state of an idle idempotent producer. Duplicate "
            + "batches are detected for this long, unless producer.state.max.bytes is reached. "
            + "A value below one second acts as one second.")
    package let producerStateMaxBytes = Setting(
        broker: "producer.state.max.bytes", .bytes(4_096...1 << 40), default: 512 << 20,
        documentation:
            "The memory limit for producer state, at 384 bytes per producer ID and partition. "
            + "Above it, a broker evicts producers that have been idle for five minutes, and "
            + "rejects new ones if active producers fill the limit.")
    package let flushPolicy = Setting(
        topic: "flush.policy",
        node: "flush.policy",
        .choice, default: FlushPolicy.commit,
        documentation:
            "When appended records are synced to disk: commit (before they are acknowledged), "
            + "interval (according to flush.ms and flush.messages) or os (left to the operating "
            + "system).")
    package let flushInterval = Setting(
        topic: "flush.ms", node: "flush.ms", brokerName: "log.flush.interval.ms",
        .milliseconds(0...Int64.max), default: .seconds(1),
        documentation: "The maximum time that records stay unflushed with flush.policy=interval.")
    package let flushMessages = Setting(
        topic: "flush.messages", node: "log.flush.interval.messages", .integer(1...Int64.max),
        default: Int64.max,
        documentation: "The maximum number of unflushed records with flush.policy=interval.")
    package let tailCacheMaxBytes = Setting(
        "log.tail.cache.max.bytes", .bytes(0...1 << 40), default: 256 << 20,
        documentation:
            "The memory limit for recently appended record batches, from which a leader serves "
            + "consumers and followers that keep up. Each replica gets an equal share, at most "
            + "1 MiB. 0 disables the cache.")

    // MARK: Compaction

    package let minCleanableDirtyRatio = Setting(
        topic: "min.cleanable.dirty.ratio", node: "log.cleaner.min.cleanable.ratio", .ratio,
        default: 0.5,
        documentation:
            "The minimum ratio of uncompacted bytes to log size at which a log is compacted.")
    package let minCompactionLag = Setting(
        topic: "min.compaction.lag.ms", node: "log.cleaner.min.compaction.lag.ms",
        .milliseconds(0...Int64.max), default: .zero,
        documentation: "The minimum time that a record stays uncompacted.")
    /// `nil` for no limit.
    package let maxCompactionLag = Setting(
        topic: "max.compaction.lag.ms", node: "log.cleaner.max.compaction.lag.ms",
        .optional(.milliseconds(1...Int64.max), none: String(Int64.max)), default: nil,
        documentation:
            "The time after which a record is eligible for compaction regardless of the dirty "
            + "ratio.")
    package let deleteRetention = Setting(
        topic: "delete.retention.ms", node: "log.cleaner.delete.retention.ms",
        .milliseconds(0...Int64.max), default: .seconds(86_400),
        documentation:
            "How long compaction retains tombstones. A consumer or replica that lags for longer "
            + "misses the deletion.")
    package let cleanerEnabled = Setting(
        "log.cleaner.enable", .boolean, default: true,
        documentation:
            "Whether a broker runs the log cleaner, which compacts topics with "
            + "cleanup.policy=compact.")
    package let cleanerThreads = Setting(
        broker: "log.cleaner.threads", .integer(1...64), default: 1,
        documentation: "The number of logs that a broker compacts concurrently.")
    package let cleanerBackoff = Setting(
        broker: "log.cleaner.backoff.ms",
        SettingType<Duration>.milliseconds(0...Int64.max).clamped(
            to: Duration.milliseconds(100)...Duration.seconds(86_400)), default: .seconds(15),
        documentation:
            "How often the log cleaner checks for logs to compact. It checks at least once a day, "
            + "and at most every 100 ms.")
    package let cleanerDedupeBufferSize = Setting(
        broker: "log.cleaner.dedupe.buffer.size", .bytes(4_096...1 << 36), default: 128 << 20,
        documentation:
            "The total memory for the log cleaner's offset maps, at 24 bytes per key. A log with "
            + "more keys is compacted in several passes.")
    package let cleanerMaxBytesPerSecond = Setting(
        broker: "log.cleaner.io.max.bytes.per.second",
        .optional(.byteRate, none: String(Int64.max)),
        default: Int64?.none,
        documentation:
            "The maximum rate of the log cleaner's reads and writes, in bytes per second.")
    package let scrubMaxBytesPerSecond = Setting(
        "log.scrub.io.max.bytes.per.second", .bytes(0...Int64.max), default: Int64(4 << 20),
        documentation:
            "The rate at which a broker continuously verifies older segments, to detect "
            + "corruption while other replicas still have the records. 0 disables scrubbing.")
    package let journalBytes = Setting(
        "log.journal.bytes", .bytes(1 << 20...1 << 30), default: 128 << 20,
        documentation:
            "The maximum size of the journal in each log directory, which makes small appends to "
            + "many partitions durable with one sync. A larger journal syncs segments less often, "
            + "and takes longer to replay after a crash.")
}

extension SettingType<Int64> {
    /// A rate that Kafka declares as a floating-point number, so that tools write it like `1.0E7`.
    fileprivate static var byteRate: Self {
        .text(
            "a number of bytes, at least 1024",
            read: { text in
                guard let rate = Double(text), rate >= 1_024 else { return nil }
                return Int64(exactly: rate.rounded()) ?? Int64.max
            }, write: { String($0) })
    }
}
