/// The settings for consumer groups, share groups and transactions.
///
/// A part of `Settings`, which explains the class hierarchy.
package class CoordinatorSettings: StorageSettings, @unchecked Sendable {
    package let groupSessionTimeout = Setting(
        broker: "group.consumer.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(45),
        documentation:
            "The default session timeout. A member that sends no heartbeat for this long is "
            + "removed from its group.")
    package let groupHeartbeatInterval = Setting(
        broker: "group.consumer.heartbeat.interval.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(5),
        documentation: "The heartbeat interval given to group members.")
    package let consumerSessionTimeout = Setting(
        group: "consumer.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(45),
        documentation:
            "Overrides group.consumer.session.timeout.ms for Kafka clients with "
            + "group.protocol=consumer.")
    package let consumerHeartbeatInterval = Setting(
        group: "consumer.heartbeat.interval.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(5),
        documentation:
            "Overrides group.consumer.heartbeat.interval.ms for Kafka clients with "
            + "group.protocol=consumer.")
    package let shareAllowsRenewal = Setting(
        group: "share.renew.acknowledge.enable", .boolean, default: true,
        documentation: "Whether Kafka's share consumers may renew their acquisition locks.")
    package let groupMinSessionTimeout = Setting(
        broker: "group.min.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(1),
        documentation: "The minimum session timeout that a member may request.")
    package let groupMaxSessionTimeout = Setting(
        broker: "group.max.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(1_800),
        documentation: "The maximum session timeout that a member may request.")
    package let groupInitialRebalanceDelay = Setting(
        broker: "group.initial.rebalance.delay.ms", .milliseconds(0...Int64(Int32.max)),
        default: .milliseconds(500),
        documentation:
            "How long an empty classic group waits for more members before its first rebalance.")
    package let groupMaxSize = Setting(
        broker: "group.max.size", .integer(1...Int64(Int32.max)), default: 10_000,
        documentation: "The maximum number of members in a group.")
    package let groupStateMaxBytes = Setting(
        broker: "group.state.max.bytes", .bytes(4_096...1 << 40), default: 384 << 20,
        documentation:
            "The memory limit for the consumer groups that a broker coordinates, including "
            + "members and offsets. New groups are rejected at two thirds of the limit.")
    package let shareStateMaxBytes = Setting(
        broker: "share.state.max.bytes", .bytes(4_096...1 << 40), default: 256 << 20,
        documentation:
            "The memory limit for the share groups that a broker coordinates, including "
            + "prefetched records. New groups are rejected at two thirds of the limit.")
    package let shareMaxUnfinishedRecords = Setting(
        broker: "share.coordinator.max.unfinished.records", .integer(0...Int64(Int32.max)),
        default: 2_000_000,
        documentation:
            "The maximum number of unfinished (read but not yet accepted or discarded) records "
            + "that a broker tracks for all share groups, at about 100 bytes each. Above it, a "
            + "group stops reading partitions in which it has 9,000.")
    package let offsetsRetentionMinutes = Setting(
        broker: "offsets.retention.minutes", .integer(1...Int64(Int32.max), unit: "minutes"),
        default: Int64(10_080),
        documentation:
            "How long a group's committed offsets are retained after its last member has left.")
    package let offsetsRetentionCheckInterval = Setting(
        broker: "offsets.retention.check.interval.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(600),
        documentation: "How often a broker checks for expired offsets.")
    package let offsetMetadataMaxBytes = Setting(
        broker: "offset.metadata.max.bytes", .bytes(0...32_767), default: 4_096,
        documentation: "The maximum size of the metadata in an offset commit.")
    package let offsetsTopicPartitions = Setting(
        "offsets.topic.num.partitions", .integer(1...Int64(Settings.maxPartitions)), default: 50,
        documentation:
            "The number of partitions of each internal topic, across which group and transaction "
            + "coordination is spread. It applies when the topic is created.")
    package let offsetsTopicReplicationFactor = Setting(
        "offsets.topic.replication.factor", .optional(.integer(1...100)), default: Int?.none,
        "default.replication.factor",
        documentation:
            "The replication factor of each internal topic. A topic with fewer replicas gains "
            + "more as brokers join. The highest value among the brokers applies.")
    package let offsetsTopicSegmentBytes = Setting(
        "offsets.topic.segment.bytes", .bytes(1024...Int64(Int32.max)), default: 100 << 20,
        documentation:
            "The segment size of each internal topic. It applies when the topic is created.")
    package let transactionMaxTimeout = Setting(
        "transaction.max.timeout.ms", .milliseconds(1...Int64(Int32.max)), default: .seconds(900),
        documentation:
            "The maximum transaction timeout that a producer may request. An open transaction "
            + "blocks read_committed consumers.")
    package let transactionalIDExpiration = Setting(
        "transactional.id.expiration.ms", .milliseconds(1_000...Int64(Int32.max)),
        default: .seconds(7 * 86_400),
        documentation: "How long a transactional ID is retained after its last transaction.")
    package let transactionStateMaxBytes = Setting(
        broker: "transaction.state.max.bytes", .bytes(4_096...1 << 40), default: 128 << 20,
        documentation:
            "The memory limit for the transactional IDs that a broker coordinates, at about 600 "
            + "bytes each. Open transactions may use another 50%. Near the limit, IDs that have "
            + "been idle for a day expire early.")
    package let maxPercentPerPrincipal = Setting(
        cluster: "max.percent.per.principal", node: "max.percent.per.principal",
        .integer(1...100, unit: "percent"), default: 50,
        documentation:
            "The percentage of max.broker.partitions and of each *.state.max.bytes limit that one "
            + "principal may use. It applies to User:ANONYMOUS only with authorization=enforce.")
}
