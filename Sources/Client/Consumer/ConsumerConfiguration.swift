import Essentials

/// A position in a partition.
public enum StartPosition: Sendable, Hashable {
    /// The log start offset.
    case earliest
    /// The end of the committed records.
    case latest
    case offset(Int64)
    /// The first record at or after this timestamp, in milliseconds since the Unix epoch.
    case timestamp(Int64)
}

/// A manually assigned partition and its start position.
public struct ConsumerAssignment: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    public var start: StartPosition
    /// An offset that must be committed before any record is returned, and at which `stopsAtEnd` stops.
    ///
    /// Pass the offset of a record that you just produced to read your own writes from any replica.
    public var readAtLeast: Int64?

    public init(
        topic: String, partition: Int32, start: StartPosition = .earliest,
        readAtLeast: Int64? = nil
    ) {
        self.topic = topic
        self.partition = partition
        self.start = start
        self.readAtLeast = readAtLeast
    }
}

/// Where to start if there is no committed offset or the offset is out of range (Kafka's `auto.offset.reset`).
public enum OffsetReset: Sendable, Hashable {
    /// The log start offset.
    case earliest
    /// The end of the partition.
    case latest
    /// The first record that is no older than this duration.
    case byDuration(Duration)
    /// Ends the consumer with `OFFSET_OUT_OF_RANGE`.
    case fail
}

/// A change in a group member's assignment.
public enum RebalanceEvent: Sendable, Hashable {
    /// The partitions were assigned and not yet fetched, so `Consumer.seek` can choose the start position.
    case assigned([TopicPartition])
    /// The partitions are released when the callback returns, and their processed records can still be committed.
    case revoked([TopicPartition])
    /// The partitions may already belong to other members, so their offsets can no longer be committed.
    ///
    /// This happens if the coordinator was unreachable for too long, or processing exceeded `rebalanceTimeout`.
    case lost([TopicPartition])
}

/// The fetch and group settings of a consumer.
public struct ConsumerConfiguration: Sendable {
    /// The isolation level for transactional records.
    public enum Isolation: Sendable, Hashable {
        case readUncommitted
        /// Reads only up to the last stable offset, and skips aborted transactions.
        case readCommitted
    }

    // MARK: Fetching

    /// The approximate maximum size of a fetch response for one partition, which always has at least one batch.
    public var fetchBytes = 1024 * 1024
    /// How long a fetch waits if no records are available.
    ///
    /// Records are always returned as soon as they are committed. This only sets how often an idle partition is polled.
    public var maxWait = Duration.seconds(60)
    /// The amount of prefetched data per partition at which fetching pauses.
    public var prefetchBytes = 2 * 1024 * 1024
    /// The total amount of prefetched data at which fetching pauses.
    public var bufferBytes = 64 * 1024 * 1024
    /// The consumer's rack, matching the brokers' `broker.rack` (Kafka's `client.rack`).
    ///
    /// The consumer fetches from replicas in this rack, unless `replicaSelector` overrides that. In a group, it is
    /// preferably assigned partitions with a replica in this rack.
    public var rack: String?
    /// Chooses the replica to fetch from; `nil` means `preferred` if `rack` is set, and `leader` otherwise.
    public var replicaSelector: (any ReplicaSelector)?
    /// Where to start if there is no valid offset.
    ///
    /// If `nil`, a group member uses `earliest` and a consumer with manual assignment uses `fail`. A group always
    /// consumes newly created partitions from the beginning.
    public var autoOffsetReset: OffsetReset?
    /// Called as soon as skipped offsets are detected, on any thread; must not block.
    ///
    /// The gap is also reported in order with the records, as `ConsumedRecords.gap`.
    public var onGap: (@Sendable (OffsetGap) -> Void)?
    /// Whether the consumer ends at the end offsets that the partitions had when it started.
    ///
    /// End offsets always come from the leader. They are trusted if the leader had recent contact with a controller, or
    /// if no controller is reachable and all brokers agree on the leader; see `Consumer.isEndConfirmed`.
    public var stopsAtEnd = false
    /// With `stopsAtEnd`, how long to retry finding a trustworthy leader before the consumer fails.
    public var endTimeout = Duration.seconds(60)
    /// Whether records of open and aborted transactions are returned.
    public var isolation = Isolation.readUncommitted

    // MARK: Groups

    /// How often processed records are committed; `nil` disables auto-commit.
    ///
    /// Auto-commit also runs before partitions are revoked, and when the consumer is closed.
    public var autoCommitInterval: Duration? = .seconds(5)
    /// How long a member may be out of contact with the coordinator before it loses its partitions.
    ///
    /// Heartbeats are sent in the background and a process exit is detected immediately, so this only covers network
    /// and machine failures.
    public var sessionTimeout = Duration.seconds(10)
    /// How long the application may take to finish processing the records of a revoked partition.
    ///
    /// After two thirds of this time, the partition is released regardless.
    public var rebalanceTimeout = Duration.seconds(300)
    /// The maximum time to process the same records, after which the member leaves the group until its next read.
    ///
    /// `nil` means no limit.
    public var maxPollInterval: Duration?
    /// A unique id that survives restarts and enables static membership (Kafka's `group.instance.id`).
    ///
    /// The member keeps its partitions for `sessionTimeout` after it stops, so that a quick restart causes no
    /// rebalance.
    public var instanceID: String?
    /// The preferred assignor, of which the group uses the one that most members prefer.
    public var assignor = GroupAssignor.uniform
    /// Called when partitions are assigned, revoked or lost; the next event waits until it returns.
    public var onRebalance: (@Sendable (Consumer, RebalanceEvent) async -> Void)?

    public init() {}

    func validate() throws(MillraceError) {
        guard fetchBytes > 0, fetchBytes <= 32 * 1024 * 1024 else {
            throw .invalidArgument("fetchBytes must be between 1 and 33554432")
        }
        guard endTimeout > .zero else { throw .invalidArgument("endTimeout must be positive") }
        guard prefetchBytes > 0, bufferBytes > 0, maxWait >= .zero else {
            throw .invalidArgument("prefetchBytes and bufferBytes must be positive")
        }
        guard sessionTimeout > .zero, rebalanceTimeout > .zero else {
            throw .invalidArgument("sessionTimeout and rebalanceTimeout must be positive")
        }
        guard autoCommitInterval ?? .seconds(1) > .zero, maxPollInterval ?? .seconds(1) > .zero
        else {
            throw .invalidArgument(
                "autoCommitInterval and maxPollInterval must be positive, or nil to disable them")
        }
    }
}

extension OffsetReset {
    /// The position to reset to; `nil` for `fail`.
    var start: StartPosition? {
        switch self {
        case .earliest: .earliest
        case .latest: .latest
        case .byDuration(let age): .timestamp(SystemClock.unixMilliseconds - age.milliseconds)
        case .fail: nil
        }
    }
}
