/// The broker's configuration for groups.
package struct GroupSettings: Equatable, Sendable {
    /// The default session timeout (`group.consumer.session.timeout.ms`).
    package var sessionTimeout = Duration.seconds(45)
    /// The heartbeat interval of members without a stream (`group.consumer.heartbeat.interval.ms`).
    package var heartbeatInterval = Duration.seconds(5)
    /// The default rebalance timeout.
    package var rebalanceTimeout = Duration.seconds(300)
    /// The allowed session timeouts (`group.min.session.timeout.ms`, `group.max.session.timeout.ms`).
    package var sessionTimeouts = Duration.seconds(1)...Duration.seconds(1_800)
    /// How long an empty classic group waits for more members before its first generation
    /// (`group.initial.rebalance.delay.ms`).
    package var initialRebalanceDelay = Duration.milliseconds(500)
    /// The maximum number of members per group (`group.max.size`).
    package var maxGroupSize = 10_000
    /// How long offsets are retained after the last member leaves (`offsets.retention.minutes`).
    package var offsetsRetention = Duration.seconds(7 * 24 * 3_600)
    /// The interval between checks for expired offsets (`offsets.retention.check.interval.ms`).
    package var retentionCheckInterval = Duration.seconds(600)
    /// The maximum size of an offset's metadata (`offset.metadata.max.bytes`).
    package var maxMetadataBytes = 4_096
    /// Whether the metadata level allows negative offsets and group snapshots in the log.
    package var storesKafkaRecords = false

    #if DEBUG
        package var brokenRule: BrokenRule?
    #endif

    package init() {}
}
