package import Essentials

/// Every setting of Millrace: a property here is all that it takes to have one.
///
/// `millrace config` prints those of nodes in this order. Where a topic's config has another name in a node's
/// configuration, that is Kafka's doing.
package struct Settings: Sendable {
    package static let all = Settings()

    /// The most partitions that one call may create or speak of.
    package static let maxPartitions = 10_000

    // MARK: Who a node is

    package let nodeID = Setting(
        "node.id",
        .text(
            "a whole number of at least 0",
            read: { Int32($0).flatMap { $0 >= 0 ? NodeID($0) : nil } },
            write: { String($0.rawValue) }),
        default: NodeID(-1), "required",
        documentation: "The node's id, unique in the cluster over brokers and controllers.")
    package let role = Setting(
        "process.roles", .choice, default: NodeConfiguration.Role.broker, "required",
        documentation: "What this process is. One process has one role.")
    package let listeners = Setting(
        "listeners", .listeners, default: [ListenerAddress(Endpoint(host: "", port: 9092))],
        "PLAINTEXT://:9092 for a broker, required for a controller",
        documentation:
            "The addresses to listen on; no host means every interface. The names PLAINTEXT, SSL, SASL_SSL and "
            + "SASL_PLAINTEXT say how each is protected.")
    /// After `load` there is one for each listener, and no wildcard; port 0 means the port that the listener got.
    package let advertisedListeners = Setting(
        "advertised.listeners", .listeners,
        default: [ListenerAddress(Endpoint(host: "", port: 9092))],
        "listeners, with this machine's name for every interface",
        documentation: "The addresses that those who have come to each listener are told to use.")
    package let listenerProtocols = Setting(
        "listener.security.protocol.map", .protocols, default: [:], "none",
        documentation: "How listeners with names of your own are protected.")
    package let interBrokerListenerName = Setting(
        "inter.broker.listener.name", .words("a name"), default: nil, "the first of listeners",
        documentation:
            "The listener that other nodes connect to; it has TLS on all nodes or on none.")
    /// Never empty.
    package let logDirectories = Setting(
        "log.dirs",
        .text(
            "directories, separated by commas",
            read: { text in
                let directories = text.split(separator: ",").map { $0.trimmingBlanks }
                return directories.isEmpty || directories.contains("") ? nil : directories
            }, write: { $0.joined(separator: ",") }),
        default: ["/var/lib/millrace"],
        documentation:
            "The directories that hold the logs; `millrace storage format` prepares them.")
    package let metadataLogDirectory = Setting(
        "metadata.log.dir",
        .text("a directory", read: { $0.isEmpty ? nil : $0 }, write: { $0 }),
        default: "/var/lib/millrace", "the first of log.dirs",
        documentation: "The directory that holds the metadata log.")
    package let rack = Setting(
        "broker.rack",
        .optional(.text("a name", read: { $0 }, write: { $0 }), none: ""),
        default: nil, "none",
        documentation:
            "Where the broker stands. The replicas of a partition are spread over racks.")

    // MARK: Security

    package let tlsCertificate = Setting(
        "ssl.certificate.location", .words("a file"), default: nil, "none",
        documentation:
            "The node's certificate and those above it, in PEM; it is read again when it changes.")
    package let tlsKey = Setting(
        "ssl.key.location", .words("a file"), default: nil, "none",
        documentation: "The private key of that certificate, in PEM.")
    package let tlsAuthorities = Setting(
        "ssl.ca.location", .words("a file"), default: nil, "those that the system trusts",
        documentation: "The authorities that sign the certificates of nodes and clients, in PEM.")
    package let certificateExpiryWarning = Setting(
        "ssl.certificate.expiry.warning.ms", .milliseconds(0...Int64(365 * 86_400_000)),
        default: .seconds(14 * 86_400),
        documentation: "How long before a certificate expires `millrace cluster health` reports it."
    )
    package let clientCertificates = Setting(
        "ssl.client.auth", .choice, default: NodeConfiguration.ClientCertificates.unasked,
        documentation: "Whether clients and other nodes are asked for a certificate.")
    package let principalMappingRules = Setting(
        "ssl.principal.mapping.rules", .words("rules such as RULE:CN=([^,]*).*/$1/L,DEFAULT"),
        default: nil, "DEFAULT",
        documentation:
            "How the subject of a certificate becomes a user's name; DEFAULT takes all of it.")
    package let clusterSecretFile = Setting(
        "cluster.secret.file", .words("a file"), default: nil, "none",
        documentation:
            "Secrets by which nodes know each other, one a line: the first is sent, all are taken.")
    package let nodePrincipals = Setting(
        "cluster.node.principals", .principals, default: [], "none",
        documentation: "The users of certificates that are nodes of this cluster.")
    package let requiresNodeProof = Setting(
        "cluster.node.proof.required", .flag, default: true,
        documentation:
            "False while a secret or certificates for nodes are introduced into a running cluster.")
    package let authorization = Setting(
        "authorization", .choice, default: NodeConfiguration.Authorization.off,
        documentation:
            "Whether what the access rules do not allow is refused, or only written to the log.")
    package let superUsers = Setting(
        "super.users", .principals, default: [], "none",
        documentation: "The users who may do everything, whatever the rules say.")
    package let allowsUnprotected = Setting(
        "allow.everyone.if.no.acl.found", .flag, default: false,
        documentation: "Whether everybody may use a resource that no rule is about.")
    package let tokenKeys = Setting(
        "sasl.oauthbearer.jwks.endpoint.url", .words("a file or an https address"), default: nil,
        "none",
        documentation:
            "The JSON Web Key Set that bearer tokens are signed with; without it none are taken.")
    package let tokenKeysAuthorities = Setting(
        "sasl.oauthbearer.jwks.ca.location", .words("a file"), default: nil,
        "those that the system trusts",
        documentation: "The authorities that sign the certificate of that address, in PEM.")
    package let tokenIssuer = Setting(
        "sasl.oauthbearer.expected.issuer", .words("a name"), default: nil, "any",
        documentation: "The issuer that a token has to name.")
    package let tokenAudiences = Setting(
        "sasl.oauthbearer.expected.audience",
        .text(
            "names, separated by commas",
            read: { ValueForm.items(of: $0).filter { !$0.isEmpty } },
            write: { (names: [String]) in names.joined(separator: ",") }),
        default: [], "required with tokens",
        documentation: "The accepted audiences; a token has to name one of them.")
    package let tokenUserClaim = Setting(
        "sasl.oauthbearer.sub.claim.name", .words("a name"), default: nil, "sub",
        documentation: "The claim of a token that holds the user's name.")
    package let auditLogFile = Setting(
        "audit.log.file", .words("a file"), default: nil, "none",
        documentation:
            "The file for authentication failures, denials and administrative changes, one JSON line each."
    )
    package let auditLogMaxBytes = Setting(
        "audit.log.max.bytes", .bytes(0...Int64.max), default: 100 << 20,
        documentation:
            "The size at which the audit log is rotated; nine older files are kept. 0 leaves rotation to another tool."
    )

    // MARK: The console

    package let servesConsole = Setting(
        "console.enable", .flag, default: true,
        documentation: "Whether a broker serves the console to browsers, at /console/ on its port.")
    package let consoleHosts = Setting(
        "console.hosts",
        .text(
            "host names, separated by commas",
            read: { ValueForm.items(of: $0.lowercased()).filter { !$0.isEmpty } },
            write: { (names: [String]) in names.joined(separator: ",") }),
        default: [], "none",
        documentation:
            "More names of hosts whose pages may have a browser call this node. Without TLS only IP addresses, "
            + "names without a dot and the names of its listeners may, as a foreign site can give its own name this "
            + "node's address.")

    // MARK: The quorum and the sessions of brokers

    package let bootstrapServers = Setting(
        "controller.quorum.bootstrap.servers", .servers, default: [], "required",
        documentation:
            "Some controllers, through which a node finds the metadata quorum, whoever its voters "
            + "are; the same on every node.")
    package let quorumElectionTimeout = Setting(
        "controller.quorum.election.timeout.ms", .milliseconds(50...3_600_000),
        default: .seconds(1),
        documentation: "The longest a candidate waits for votes before it tries again.")
    package let quorumFetchTimeout = Setting(
        "controller.quorum.fetch.timeout.ms", .milliseconds(50...3_600_000),
        default: .seconds(2),
        documentation:
            "A voter that has not reached the leader for this long stands for election; a leader "
            + "that has not heard from a majority for this long steps down.")
    package let metadataSnapshotBytes = Setting(
        "metadata.log.max.record.bytes.between.snapshots", .bytes(65_536...1 << 40),
        default: 20 << 20,
        documentation:
            "A snapshot of the metadata is written when its log has grown by this since the last.")
    /// Zero: no snapshot is taken only because time has passed.
    package let metadataSnapshotInterval = Setting(
        "metadata.log.max.snapshot.interval.ms", .milliseconds(0...1 << 40),
        default: .seconds(3_600),
        documentation:
            "A snapshot of the metadata is written when the last is this old and its log has grown; "
            + "0 for never.")
    package let brokerSessionTimeout = Setting(
        "broker.session.timeout.ms", .milliseconds(100...3_600_000), default: .seconds(3),
        documentation: "A broker that has been silent for this long is fenced.")
    package let brokerHeartbeatInterval = Setting(
        "broker.heartbeat.interval.ms", .milliseconds(10...3_600_000),
        default: .milliseconds(500),
        documentation: "How often a broker tells the active controller that it is alive.")
    package let brokerStabilization = Setting(
        cluster: "broker.stabilization.ms", node: "broker.stabilization.ms",
        .milliseconds(0...3_600_000), default: .seconds(10),
        documentation:
            "How long the other brokers must have reached a broker at its advertised address before it is "
            + "ready, gets its leaderships back, and counts for another broker's /safe-to-stop.")
    package let brokerStallTimeout = Setting(
        "broker.stall.timeout.ms", .milliseconds(100...3_600_000), default: .seconds(10),
        documentation:
            "A broker is fenced while one of its data event loops has made no progress for this long."
    )

    // MARK: Replication

    /// At least `replicaFetchMaxWait`.
    package let maxReplicaLag = Setting(
        broker: "replica.lag.time.max.ms", .milliseconds(100...3_600_000), default: .seconds(30),
        documentation:
            "A follower that has not caught up for this long leaves the in-sync replicas.")
    package let maxWriteWait = Setting(
        broker: "replica.write.wait.max.ms", .milliseconds(10...3_600_000),
        default: .milliseconds(500),
        documentation:
            "A follower that alone keeps a write with acks=all waiting for this long leaves the in-sync "
            + "replicas, if enough remain, until it has kept up for a while.")
    package let replicaFetchMaxWait = Setting(
        broker: "replica.fetch.wait.max.ms", .milliseconds(1...3_600_000),
        default: .milliseconds(500),
        documentation: "The longest a follower is silent to a leader, also when nothing is new.")
    package let replicaFetchMaxBytes = Setting(
        broker: "replica.fetch.response.max.bytes", .bytes(1024...1 << 30), default: 10 << 20,
        documentation:
            "The most that a leader sends a follower ahead; a single larger batch still comes through."
    )
    package let replicaSelector = Setting(
        broker: "replica.selector", .choice, default: ReplicaSelectorPolicy.rackAware,
        documentation:
            "Where partitions led by this broker are read by clients that tell their rack: leader; rack-aware, a"
            + " replica in that rack; or adaptive, which also spreads them by what the replicas have to do."
    )
    /// `nil` to copy as fast as clients don't feel.
    package let followerThrottledRate = Setting(
        broker: "follower.replication.throttled.rate",
        .optional(.bytes(1...Int64.max), none: String(Int64.max)), default: Int64?.none,
        documentation:
            "The most bytes a second that a broker copies for replicas that are being added to it; without it, "
            + "copies give way to clients. In-sync replicas are never held back.")
    /// `nil` as above.
    package let leaderThrottledRate = Setting(
        broker: "leader.replication.throttled.rate",
        .optional(.bytes(1...Int64.max), none: String(Int64.max)), default: Int64?.none,
        documentation:
            "The most bytes a second that others copy from a broker for replicas that are being added to them; "
            + "without it, copies give way to clients.")
    package let controlledShutdown = Setting(
        "controlled.shutdown.enable", .flag, default: true,
        documentation: "Whether a broker hands its partitions over before it stops.")

    // MARK: New topics, and what is written to them

    package let createsTopicsAutomatically = Setting(
        "auto.create.topics.enable", .flag, default: true,
        documentation:
            "Whether a topic is made when a client that speaks Kafka's protocol first asks for it, if that client "
            + "allows it.")
    package let defaultPartitions = Setting(
        cluster: "num.partitions", node: NodeKey("num.partitions", 1...100_000),
        .integer(1...Int64(maxPartitions)), default: 1,
        documentation: "The partitions of a topic that is created without a number.")
    package let defaultReplicationFactor = Setting(
        cluster: "default.replication.factor", node: "default.replication.factor",
        .optional(.integer(1...100)), default: Int?.none,
        "3, or the number of brokers if there are fewer",
        documentation:
            "The replicas of a topic that is created without a number; brokers that are down count."
    )
    package let maxBrokerPartitions = Setting(
        cluster: "max.broker.partitions", node: "max.broker.partitions",
        .integer(1...Int64(Int32.max)), default: 150_000,
        documentation:
            "Partitions are not created if the cluster would have more replicas than this for each registered "
            + "broker. Internal topics, restored topics and reassignments are never refused.")
    package let minInSyncReplicas = Setting(
        topic: "min.insync.replicas",
        node: NodeKey("min.insync.replicas", 1...100, holdsForExistingTopics: false),
        .optional(.integer(1...Int64(Int32.max))), default: Int?.none,
        "2 for topics with 3 replicas or more, else 1",
        documentation:
            "An acks=all write is refused while fewer replicas than this are in sync.")
    package let allowsUncleanElection = Setting(
        topic: "unclean.leader.election.enable", node: "unclean.leader.election.enable", .flag,
        default: false,
        documentation:
            "Whether a replica that may lack committed records may lead if no other is left.")
    package let eligibleLeaderWait = Setting(
        cluster: "eligible.leader.wait.ms", node: "eligible.leader.wait.ms",
        .milliseconds(0...604_800_000), default: .seconds(20),
        documentation:
            "After a crash of all replicas that could lead a partition, how long the first that returns waits "
            + "for others to compare its log with: its disk may have been restored to an earlier state. "
            + "A broker that is starting is waited for a minute at least."
    )
    package let leaderRebalance = Setting(
        cluster: "auto.leader.rebalance.enable", node: "auto.leader.rebalance.enable", .flag,
        default: true,
        documentation:
            "Whether the preferred replica of a partition leads again, without being asked, once it is in "
            + "sync.")
    package let leaderImbalanceCheckInterval = Setting(
        cluster: "leader.imbalance.check.interval.seconds",
        node: "leader.imbalance.check.interval.seconds",
        .integer(1...86_400, unit: "seconds"), default: Int64(5),
        documentation: "How often the controller looks for such partitions.")
    package let leaderImbalancePercentage = Setting(
        cluster: "leader.imbalance.per.broker.percentage",
        node: "leader.imbalance.per.broker.percentage", .integer(0...100, unit: "percent"),
        default: Int64(0),
        documentation:
            "A broker gets its leaderships back only when others have more than this share of them."
    )
    package let autoBalance = Setting(
        cluster: "auto.balance.enable", node: "auto.balance.enable", .flag, default: true,
        documentation:
            "Whether partitions move to other brokers, without being asked, where some have much more to do or "
            + "to keep than others; `millrace cluster --balance` tells what happens. Partitions that "
            + "an operator has assigned explicitly are pinned, and do not move."
    )
    package let cordonedLogDirectories = Setting(
        broker: "cordoned.log.dirs",
        .text(
            "some of the broker's log.dirs, separated by commas, or * for all",
            read: { text in
                let directories = text.split(separator: ",").map { $0.trimmingBlanks }
                return directories.contains("") ? nil : directories
            }, write: { $0.isEmpty ? nil : $0.joined(separator: ",") }),
        default: [],
        documentation:
            "Log directories that get no new replicas; * is what `millrace cluster cordon` sets.")
    package let maxMessageBytes = Setting(
        topic: "max.message.bytes", node: NodeKey("message.max.bytes", 1024...1 << 30),
        .bytes(0...Int64(Int32.max)), default: 1_048_588,
        documentation: "The largest record batch a producer may send.")
    package let compressionType = Setting(
        topic: "compression.type",
        .oneOf(["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        default: "producer",
        documentation: "How record batches are stored; producer leaves them as sent.")

    // MARK: The logs of topics

    package let cleanupPolicy = Setting(
        topic: "cleanup.policy", node: "log.cleanup.policy", .list(),
        default: [CleanupPolicy.delete],
        documentation:
            "What happens to old records: delete removes them by age and size, compact keeps the last "
            + "record of each key.")
    /// `nil` for ever.
    ///
    /// After `load` it is what `log.retention.minutes` says, or else `log.retention.hours`, unless
    /// it is set itself.
    package let retention = Setting(
        topic: "retention.ms",
        node: NodeKey("log.retention.ms", default: "log.retention.minutes"),
        .optional(.milliseconds(-1...Int64.max), none: "-1"), default: .seconds(7 * 24 * 3600),
        documentation: "How long records are kept; -1 for ever.")
    package let retentionMinutes = Setting(
        "log.retention.minutes",
        .optional(.integer(-1...Int64(Int32.max), unit: "minutes")), default: Int64?.none,
        "log.retention.hours",
        documentation:
            "How long records are kept, where log.retention.ms is not set; -1 for ever.")
    package let retentionHours = Setting(
        "log.retention.hours", .integer(-1...Int64(Int32.max), unit: "hours"),
        default: Int64(168),
        documentation:
            "How long records are kept, where neither log.retention.ms nor log.retention.minutes is "
            + "set; -1 for ever.")
    /// `nil` for no limit.
    package let retentionBytes = Setting(
        topic: "retention.bytes", node: "log.retention.bytes",
        .optional(.bytes(-1...Int64.max), none: "-1"), default: Int64?.none,
        documentation: "How much of a partition is kept at least; -1 for no limit.")
    package let segmentBytes = Setting(
        topic: "segment.bytes", node: NodeKey("log.segment.bytes", 65_536...Int64(Int32.max)),
        .bytes(1024...Int64(Int32.max)), default: 1 << 30,
        documentation: "A log starts a new segment when the current one would outgrow this.")
    /// After `load` what `log.roll.hours` says, unless it is set itself.
    package let segmentAge = Setting(
        topic: "segment.ms",
        node: NodeKey(
            "log.roll.ms", 1...Int64(Int32.max) * 3_600_000, default: "log.roll.hours"),
        .milliseconds(1...Int64.max), default: .seconds(7 * 24 * 3600),
        documentation: "A log starts a new segment when the current one is older than this.")
    package let segmentHours = Setting(
        "log.roll.hours", .integer(1...Int64(Int32.max), unit: "hours"), default: Int64(168),
        documentation:
            "A log starts a new segment when the current one is older than this, where log.roll.ms is "
            + "not set.")
    package let segmentIndexBytes = Setting(
        topic: "segment.index.bytes", node: "log.index.size.max.bytes",
        .bytes(1024...Int64(Int32.max)), default: 10 << 20,
        documentation:
            "A log starts a new segment when an index of the current one has grown to this.")
    package let indexIntervalBytes = Setting(
        topic: "index.interval.bytes",
        node: NodeKey(
            "log.index.interval.bytes",
            documentation: "How many bytes of records go between two entries of an index."),
        .bytes(1...1 << 30), default: 4_096,
        documentation:
            "How many bytes of records go between two entries of an index; segments that are there "
            + "keep theirs.")
    package let timestampType = Setting(
        topic: "message.timestamp.type",
        node: NodeKey(
            "log.message.timestamp.type",
            documentation:
                "What a record's timestamp is: its producer's, or the time of its append."),
        .choice, default: TopicTimestampType.create,
        documentation:
            "What a record's timestamp is: its producer's (CreateTime), or the time of its append "
            + "(LogAppendTime).")
    /// In milliseconds.
    package let timestampBeforeMax = Setting(
        topic: "message.timestamp.before.max.ms", node: "log.message.timestamp.before.max.ms",
        .integer(0...Int64.max, unit: "milliseconds"), default: Int64.max,
        documentation: "How far a producer's timestamp may be before the broker's time.")
    /// In milliseconds.
    package let timestampAfterMax = Setting(
        topic: "message.timestamp.after.max.ms", node: "log.message.timestamp.after.max.ms",
        .integer(0...Int64.max, unit: "milliseconds"), default: Int64(3_600_000),
        documentation: "How far a producer's timestamp may be after the broker's time.")
    package let retentionCheckInterval = Setting(
        "log.retention.check.interval.ms", .milliseconds(1...86_400_000), default: .seconds(300),
        documentation: "How often a broker looks for records that its topics keep no longer.")
    package let fileDeleteDelay = Setting(
        topic: "file.delete.delay.ms",
        node: NodeKey(
            "log.segment.delete.delay.ms",
            documentation:
                "How long the files of such records stay, renamed, before they are removed."),
        .milliseconds(0...86_400_000), default: .seconds(60),
        documentation:
            "How long the files of removed records stay, renamed, before they are removed.")
    package let producerIDExpiration = Setting(
        "producer.id.expiration.ms", .milliseconds(1_000...Int64(Int32.max)),
        default: .seconds(86_400),
        documentation:
            "How long a partition knows an idempotent producer that sends nothing; repeated batches "
            + "are recognised for so long, unless producer.state.max.bytes is reached.")
    package let producerStateMaxBytes = Setting(
        broker: "producer.state.max.bytes", .bytes(4_096...1 << 40), default: 512 << 20,
        documentation:
            "The memory for idempotent producers, at 384 bytes for each producer id in each partition. Beyond it a "
            + "broker forgets those that have been idle for five minutes, and refuses new ones if the active ones fill it."
    )
    package let flushPolicy = Setting(
        topic: "flush.policy",
        node: NodeKey(
            "flush.policy",
            documentation:
                "When an append is made durable: commit (before it is acknowledged), interval (by "
                + "flush.ms) or os (when the system does it)."),
        .choice, default: FlushPolicy.commit,
        documentation:
            "When an append is made durable: commit (before it is acknowledged), interval (by "
            + "flush.ms and flush.messages) or os (when the system does it).")
    package let flushInterval = Setting(
        topic: "flush.ms", node: "flush.ms", .milliseconds(1...Int64.max), default: .seconds(1),
        documentation: "The longest an append stays unflushed under flush.policy=interval.")
    package let flushMessages = Setting(
        topic: "flush.messages", .integer(1...Int64.max), default: Int64.max,
        documentation:
            "How many records may be appended unflushed under flush.policy=interval.")

    // MARK: Compaction

    package let minCleanableDirtyRatio = Setting(
        topic: "min.cleanable.dirty.ratio", .ratio, default: 0.5,
        documentation:
            "The share of a log that must be uncompacted before compaction is worth it.")
    package let minCompactionLag = Setting(
        topic: "min.compaction.lag.ms", .milliseconds(0...Int64.max), default: .zero,
        documentation: "How long a record is safe from compaction.")
    /// `nil` for ever.
    package let maxCompactionLag = Setting(
        topic: "max.compaction.lag.ms",
        .optional(.milliseconds(1...Int64.max), none: String(Int64.max)), default: nil,
        documentation: "A record that has waited for longer is compacted whatever the ratio says.")
    package let deleteRetention = Setting(
        topic: "delete.retention.ms", .milliseconds(0...Int64.max), default: .seconds(86_400),
        documentation:
            "How long compaction keeps the record that says a key is deleted; longer than a replica "
            + "may be away or a reader behind, which would never learn of it.")
    package let cleanerEnabled = Setting(
        "log.cleaner.enable", .flag, default: true,
        documentation:
            "Whether a broker compacts the logs of topics whose cleanup.policy includes compact.")
    package let cleanerThreads = Setting(
        "log.cleaner.threads", .integer(1...64), default: 1,
        documentation: "The logs that a broker compacts at a time.")
    package let cleanerBackoff = Setting(
        "log.cleaner.backoff.ms", .milliseconds(1...86_400_000), default: .seconds(15),
        documentation: "How often a broker looks for logs to compact.")
    package let cleanerDedupeBufferSize = Setting(
        "log.cleaner.dedupe.buffer.size", .bytes(4_096...1 << 36), default: 128 << 20,
        documentation:
            "The memory for the keys of the logs that are being compacted, 24 bytes a key; a log with "
            + "more is compacted bit by bit.")
    package let cleanerMaxBytesPerSecond = Setting(
        "log.cleaner.io.max.bytes.per.second", .optional(.bytes(1_024...Int64.max)),
        default: Int64?.none, "no limit",
        documentation: "The most that compaction reads and writes a second.")
    package let scrubMaxBytesPerSecond = Setting(
        "log.scrub.io.max.bytes.per.second", .bytes(0...Int64.max), default: Int64(4 << 20),
        documentation:
            "How fast a broker reads through its older segments, again and again, to find records that a "
            + "disk has spoilt while other replicas have them; 0 for not at all.")

    // MARK: Consumer groups

    package let groupSessionTimeout = Setting(
        broker: "group.consumer.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(45),
        documentation:
            "A member that nothing is heard of for this long loses its partitions, unless it asks for a "
            + "time of its own.")
    package let groupHeartbeatInterval = Setting(
        broker: "group.consumer.heartbeat.interval.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(5),
        documentation: "How often members that send heartbeats are asked to do so.")
    package let groupMinSessionTimeout = Setting(
        broker: "group.min.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(1),
        documentation: "The shortest session timeout that a member may ask for.")
    package let groupMaxSessionTimeout = Setting(
        broker: "group.max.session.timeout.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(1_800),
        documentation: "The longest session timeout that a member may ask for.")
    package let groupInitialRebalanceDelay = Setting(
        broker: "group.initial.rebalance.delay.ms", .milliseconds(0...Int64(Int32.max)),
        default: .milliseconds(500),
        documentation:
            "How long an empty group of Kafka's classic protocol waits for more members before it "
            + "begins.")
    package let groupMaxSize = Setting(
        broker: "group.max.size", .integer(1...Int64(Int32.max)), default: 10_000,
        documentation: "The most members that a group may have.")
    package let groupStateMaxBytes = Setting(
        broker: "group.state.max.bytes", .bytes(4_096...1 << 40), default: 384 << 20,
        documentation:
            "The memory for the consumer groups that a broker coordinates, with their members and offsets. New "
            + "groups are refused at two thirds of it.")
    package let shareStateMaxBytes = Setting(
        broker: "share.state.max.bytes", .bytes(4_096...1 << 40), default: 256 << 20,
        documentation:
            "The memory for the share groups that a broker coordinates, with the records that they read ahead. New "
            + "groups are refused at two thirds of it.")
    package let shareMaxUnfinishedRecords = Setting(
        broker: "share.coordinator.max.unfinished.records", .integer(0...Int64(Int32.max)),
        default: 2_000_000,
        documentation:
            "The most unfinished records that a broker tracks for all its share groups, at about 100 bytes of "
            + "memory each. Beyond it, a group stops reading a partition in which it has 9,000.")
    package let offsetsRetentionMinutes = Setting(
        broker: "offsets.retention.minutes", .integer(1...Int64(Int32.max), unit: "minutes"),
        default: Int64(10_080),
        documentation:
            "How long it is remembered how far a group has read, once its last member has left.")
    package let offsetsRetentionCheckInterval = Setting(
        broker: "offsets.retention.check.interval.ms", .milliseconds(1...Int64(Int32.max)),
        default: .seconds(600),
        documentation: "How often a broker looks for groups that are remembered no longer.")
    package let offsetMetadataMaxBytes = Setting(
        broker: "offset.metadata.max.bytes", .bytes(0...32_767), default: 4_096,
        documentation: "The longest text that may be committed with an offset.")
    package let offsetsTopicPartitions = Setting(
        "offsets.topic.num.partitions", .integer(1...Int64(maxPartitions)), default: 50,
        documentation:
            "The partitions of each internal topic, over which the work of coordinating groups and "
            + "transactions is spread; read when the topic is first needed.")
    package let offsetsTopicReplicationFactor = Setting(
        "offsets.topic.replication.factor", .optional(.integer(1...100)), default: Int?.none,
        "default.replication.factor",
        documentation:
            "The replicas of each internal topic. A topic that has fewer gets more as brokers join; the "
            + "highest value among the brokers counts.")
    package let offsetsTopicSegmentBytes = Setting(
        "offsets.topic.segment.bytes", .bytes(1024...Int64(Int32.max)), default: 100 << 20,
        documentation:
            "The size of the segments of each internal topic; read when the topic is first needed."
    )
    package let transactionMaxTimeout = Setting(
        "transaction.max.timeout.ms", .milliseconds(1...Int64(Int32.max)), default: .seconds(900),
        documentation:
            "The longest time for which a producer may ask that its transactions stay open, and hold "
            + "back readers of committed records.")
    package let transactionalIDExpiration = Setting(
        "transactional.id.expiration.ms", .milliseconds(1_000...Int64(Int32.max)),
        default: .seconds(7 * 86_400),
        documentation: "How long a transactional id is remembered after its last transaction.")
    package let transactionStateMaxBytes = Setting(
        broker: "transaction.state.max.bytes", .bytes(4_096...1 << 40), default: 128 << 20,
        documentation:
            "The memory for the transactional ids that a broker coordinates, at about 600 bytes each. Open "
            + "transactions may use half as much in addition. Near the limit, ids that have been idle for a day expire early."
    )
    package let maxPercentPerPrincipal = Setting(
        cluster: "max.percent.per.principal", node: "max.percent.per.principal",
        .integer(1...100, unit: "percent"), default: 50,
        documentation:
            "How much one principal may use of max.broker.partitions and of each *.state.max.bytes. It holds for "
            + "User:ANONYMOUS only with authorization=enforce.")

    // MARK: The process, its memory and its connections

    package let recoveryThreads = Setting(
        "num.recovery.threads.per.data.dir", .integer(1...1024), default: 2,
        documentation:
            "The threads for each log directory that open, check and close logs.")
    package let maxOpenFiles = Setting(
        "log.max.open.files", .optional(.integer(16...1 << 30)), default: Int?.none,
        "half of the files that the system lets the process open",
        documentation:
            "The most files of logs that are open at a time; those not used lately are closed.")
    /// After `load` the number of cores, unless it is set.
    package let networkThreads = Setting(
        "num.network.threads", .integer(1...1024), default: 1, "the number of cores",
        documentation: "The event loops that carry connections and partitions.")
    package let requestMaxBytes = Setting(
        "socket.request.max.bytes", .bytes(65_536...1 << 30), default: 64 << 20,
        documentation: "The largest request that is accepted.")
    package let maxConnections = Setting(
        "max.connections", .integer(16...1 << 20), default: 10_000,
        documentation:
            "The most connections that are open at once. When there are so many, those without a call "
            + "are closed, and new ones refused until there is room.")
    package let maxConnectionsPerHost = Setting(
        "max.connections.per.ip", .optional(.integer(1...1 << 20)), default: Int?.none, "no limit",
        documentation:
            "The most connections that one address has open at a listener; further ones are refused. "
            + "Those of other nodes do not count.")
    package let maxConnectionsByHost = Setting(
        "max.connections.per.ip.overrides", .hostCounts, default: [String: Int](),
        documentation: "Other values of max.connections.per.ip for some addresses or host names.")
    package let connectionsMaxIdle = Setting(
        "connections.max.idle.ms", .milliseconds(1_000...Int64(Int32.max)),
        default: .seconds(600),
        documentation:
            "A connection that has carried no call for this long is closed; clients open another one "
            + "when they need it.")
    package let fetchMaxBytes = Setting(
        broker: "fetch.max.bytes", .bytes(1024...1 << 30), default: 55 << 20,
        documentation: "The most one fetch answers, whatever it asks for.")
    package let queuedMaxRequestBytes = Setting(
        "queued.max.request.bytes", .bytes(1 << 20...1 << 40), default: 512 << 20,
        documentation:
            "The memory for requests until they are answered; from half of it on, large requests wait. "
            + "The limits of fetch sessions, decompression and node traffic follow from it.")
    package let queuedMaxResponseBytes = Setting(
        "queued.max.response.bytes", .bytes(1 << 20...1 << 40), default: 256 << 20,
        documentation:
            "The memory for responses until they are sent; from half of it on, fetches get less or wait."
    )
    package let queuedMaxUnauthenticatedBytes = Setting(
        "queued.max.unauthenticated.bytes", .bytes(1 << 20...1 << 40), default: 64 << 20,
        documentation:
            "The memory for connections that have yet to authenticate, at least 64 KiB each; beyond it "
            + "the oldest and largest are closed.")

    // MARK: What a node tells of itself

    package let logLevels = Setting(
        broker: "log.level",
        .text(LogLevels.form, read: { LogLevels($0) }, write: { $0.description }),
        default: LogLevels(),
        documentation:
            "The least severe message that is logged, and other levels for parts of a node; what is set for the "
            + "cluster holds for controllers, too.")
    package let logFormat = Setting(
        "log.format", .choice, default: NodeConfiguration.LogFormat.text,
        documentation: "How messages are logged: a line of text each, or a JSON object.")
    package let slowCallTime = Setting(
        broker: "log.slow.calls.ms", .milliseconds(1...Int64(Int32.max)), default: .seconds(1),
        documentation:
            "A call that takes longer is logged, with its caller and trace id; what a fetch waits for new records "
            + "does not count.")
    package let maxMeasuredTopics = Setting(
        "metrics.topics.max", .integer(0...100_000), default: 200,
        documentation:
            "The topics that have metrics of their own; those of all others are added up.")
}

extension Settings {
    /// All properties above, in their order.
    static let declarations: [any DeclaredSetting] =
        Mirror(reflecting: all).children.compactMap { $0.value as? any DeclaredSetting }
}

extension SettingType<[String: Int]> {
    fileprivate static var hostCounts: Self {
        .text(
            "host:count, separated by commas",
            read: { text in
                var counts: [String: Int] = [:]
                for item in ValueForm.items(of: text) {
                    guard let colon = item.lastIndex(of: ":"), colon > item.startIndex,
                        let count = Int(item[colon...].dropFirst()), count >= 0
                    else { return nil }
                    counts[String(item[..<colon]).filter { $0 != "[" && $0 != "]" }] = count
                }
                return counts
            }, write: { $0.sorted(by: <).map { "\($0):\($1)" }.joined(separator: ",") })
    }
}

extension SettingType<[Endpoint]> {
    fileprivate static var servers: Self {
        .text(
            "host:port of some controllers, separated by commas",
            read: { text in
                let parts = ValueForm.items(of: text)
                let servers = parts.compactMap { part in
                    Endpoint(part).flatMap { $0.isReachable ? $0 : nil }
                }
                return servers.count == parts.count ? servers : nil
            }, write: { $0.map(\.description).joined(separator: ",") })
    }
}
