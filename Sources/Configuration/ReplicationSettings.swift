/// The settings for replication, topic creation, leader election and balancing.
///
/// A part of `Settings`, which explains the class hierarchy.
package class ReplicationSettings: NodeSettings, @unchecked Sendable {
    // MARK: Replication

    /// At least `replicaFetchMaxWait`.
    package let maxReplicaLag = Setting(
        broker: "replica.lag.time.max.ms", .milliseconds(100...3_600_000), default: .seconds(30),
        documentation:
            "A follower that has not caught up with the leader for this long is removed from the "
            + "ISR.")
    package let maxWriteWait = Setting(
        broker: "replica.write.wait.max.ms", .milliseconds(10...3_600_000),
        default: .milliseconds(500),
        documentation:
            "A follower that is the only one to delay an acks=all write for this long is removed "
            + "from the ISR, if enough replicas remain. It rejoins after it has kept up for a "
            + "while.")
    package let replicaFetchMaxWait = Setting(
        broker: "replica.fetch.wait.max.ms", .milliseconds(1...3_600_000),
        default: .milliseconds(500),
        documentation:
            "The maximum time between a follower's messages to the leader, even without new "
            + "records.")
    package let replicaFetchMaxBytes = Setting(
        broker: "replica.fetch.response.max.bytes", .bytes(1024...1 << 30), default: 10 << 20,
        documentation:
            "Limits the bytes that a leader reads ahead for a follower, and the unacknowledged bytes of "
            + "each partition, which are at most 2 MiB. A single larger batch is still sent.")
    package let replicaSelector = Setting(
        broker: "replica.selector", .choice, default: ReplicaSelectorPolicy.rackAware,
        documentation:
            "The replica that serves consumers that set client.rack: leader; rack-aware, a "
            + "replica in the client's rack; or adaptive, which also balances consumers by replica "
            + "load.")
    /// `nil` selects the adaptive throttle.
    package let followerThrottledRate = Setting(
        broker: "follower.replication.throttled.rate",
        .optional(.bytes(1...Int64.max), none: String(Int64.max)), default: Int64?.none,
        documentation:
            "The maximum rate, in bytes per second, at which a broker fetches replicas that are "
            + "being added to it. If unset, the throttle adapts to client latency. In-sync replicas "
            + "are never throttled.")
    /// `nil` selects the adaptive throttle.
    package let leaderThrottledRate = Setting(
        broker: "leader.replication.throttled.rate",
        .optional(.bytes(1...Int64.max), none: String(Int64.max)), default: Int64?.none,
        documentation:
            "The maximum rate, in bytes per second, at which a leader sends to replicas that are "
            + "being added. If unset, the throttle adapts to client latency.")
    /// `nil` for no limit.
    package let logDirectoryMoveRate = Setting(
        dynamicBroker: "replica.alter.log.dirs.io.max.bytes.per.second",
        .optional(.bytes(1...Int64.max), none: String(Int64.max)), default: Int?.none,
        documentation:
            "The maximum rate, in bytes per second, of the moves between log directories that "
            + "Kafka's tools start from now on.")
    package let controlledShutdown = Setting(
        "controlled.shutdown.enable", .boolean, default: true,
        documentation: "Whether a broker transfers partition leadership before it shuts down.")

    // MARK: Topic creation, leader election and balancing

    package let createsTopicsAutomatically = Setting(
        "auto.create.topics.enable", .boolean, default: true,
        documentation:
            "Whether a topic is created automatically when a Kafka client requests its metadata "
            + "and allows auto-creation.")
    package let defaultPartitions = Setting(
        cluster: "num.partitions", node: StaticKey("num.partitions", 1...100_000),
        .integer(1...Int64(Settings.maxPartitions)), default: 1,
        documentation: "The default number of partitions of a new topic.")
    package let defaultReplicationFactor = Setting(
        cluster: "default.replication.factor", node: "default.replication.factor",
        .optional(.integer(1...100)), default: Int?.none,
        "3, or the number of brokers if there are fewer",
        documentation:
            "The default replication factor of a new topic. The broker count includes brokers "
            + "that are down.")
    package let maxBrokerPartitions = Setting(
        cluster: "max.broker.partitions", node: "max.broker.partitions",
        .integer(1...Int64(Int32.max)), default: 150_000,
        documentation:
            "The maximum number of replicas in the cluster per registered broker. New partitions "
            + "beyond it are rejected. Internal topics, restored topics and reassignments are "
            + "exempt.")
    package let minInSyncReplicas = Setting(
        topic: "min.insync.replicas",
        node: StaticKey("min.insync.replicas", 1...100, appliesToExistingTopics: false),
        .optional(.integer(1...Int64(Int32.max))), default: Int?.none,
        "2 for topics with 3 replicas or more, else 1",
        documentation:
            "The minimum number of in-sync replicas required to accept an acks=all write.")
    package let allowsUncleanElection = Setting(
        topic: "unclean.leader.election.enable", node: "unclean.leader.election.enable", .boolean,
        default: false,
        documentation:
            "Whether a replica that may lack committed records can be elected leader as a last "
            + "resort.")
    package let eligibleLeaderWait = Setting(
        cluster: "eligible.leader.wait.ms", node: "eligible.leader.wait.ms",
        .milliseconds(0...604_800_000), default: .seconds(20),
        documentation:
            "After all eligible leader replicas (ELR) of a partition have crashed, how long the controller "
            + "waits for a second one so that it can compare their logs. The first one's disk may "
            + "have been restored to an earlier state. The wait is at least one minute for a broker "
            + "that is starting.")
    package let leaderRebalance = Setting(
        cluster: "auto.leader.rebalance.enable", node: "auto.leader.rebalance.enable", .boolean,
        default: true,
        documentation:
            "Whether leadership returns automatically to the preferred replica once it is in "
            + "sync.")
    package let leaderImbalanceCheckInterval = Setting(
        cluster: "leader.imbalance.check.interval.seconds",
        node: "leader.imbalance.check.interval.seconds",
        .integer(1...86_400, unit: "seconds"), default: Int64(5),
        documentation:
            "How often the controller checks for partitions that their preferred replica does not "
            + "lead.")
    package let leaderImbalancePercentage = Setting(
        cluster: "leader.imbalance.per.broker.percentage",
        node: "leader.imbalance.per.broker.percentage", .integer(0...100, unit: "percent"),
        default: Int64(0),
        documentation:
            "The leader imbalance allowed per broker. Leadership returns to a broker only if "
            + "others lead more than this percentage of its preferred partitions.")
    package let autoBalance = Setting(
        cluster: "auto.balance.enable", node: "auto.balance.enable", .boolean, default: true,
        documentation:
            "Whether partitions are reassigned automatically to balance load and disk usage "
            + "across brokers. `millrace cluster --balance` shows the status. Explicitly assigned "
            + "partitions are pinned and do not move.")
    package let cordonedLogDirectories = Setting(
        broker: "cordoned.log.dirs",
        .text(
            "comma-separated entries of log.dirs, or * for all",
            read: { text in
                let directories = text.split(separator: ",").map { $0.trimmingWhitespace }
                return directories.contains("") ? nil : directories
            }, write: { $0.isEmpty ? nil : $0.joined(separator: ",") }),
        default: [],
        documentation:
            "The log directories that receive no new replicas. `millrace cluster cordon` sets it "
            + "to *.")
}
