/// Chooses the replica from which a consumer fetches a partition (KIP-392).
///
/// The built-in selectors are `leader`, `preferred` and `adaptive`. A custom selector only needs `replica(for:)`.
/// Records are always returned once and in order: if a follower lags, leaves the ISR or fails, the consumer falls back
/// to the leader and retries the follower later.
public protocol ReplicaSelector: Sendable {
    /// Whether a consumer with a rack requests `PartitionView.preferredReadReplica` from the leader.
    var usesPreferredReadReplica: Bool { get }

    /// Whether `PartitionView.Replica.latency` is measured, which needs a connection to each replica's broker.
    var measuresLatency: Bool { get }

    /// Returns the id of a broker in `partition.replicas`, or `nil` for the leader.
    ///
    /// This is called about once per second while the partition is being fetched, and must not block.
    func replica(for partition: PartitionView) -> Int32?
}

extension ReplicaSelector {
    public var usesPreferredReadReplica: Bool { false }
    public var measuresLatency: Bool { false }
}

/// The input of a `ReplicaSelector`.
public struct PartitionView: Sendable, Hashable {
    public struct Replica: Sendable, Hashable {
        public var broker: Int32
        public var rack: String?
        public var isLeader: Bool
        /// The round-trip time to the broker; `nil` until it has been measured.
        public var latency: Duration?

        public init(broker: Int32, rack: String?, isLeader: Bool, latency: Duration?) {
            self.broker = broker
            self.rack = rack
            self.isLeader = isLeader
            self.latency = latency
        }
    }

    public var topic: String
    public var partition: Int32
    /// The consumer's rack.
    public var rack: String?
    /// The leader and the in-sync followers.
    ///
    /// To prevent flapping, a follower that failed or was deselected is excluded with an exponential backoff, from one
    /// second to one minute.
    public var replicas: [Replica]
    /// The broker that the consumer currently fetches from.
    public var current: Int32
    /// The broker that the leader recommends, according to its `replica.selector` setting.
    public var preferredReadReplica: Int32?

    public init(
        topic: String, partition: Int32, rack: String?, replicas: [Replica], current: Int32,
        preferredReadReplica: Int32?
    ) {
        self.topic = topic
        self.partition = partition
        self.rack = rack
        self.replicas = replicas
        self.current = current
        self.preferredReadReplica = preferredReadReplica
    }
}

/// Always fetches from the leader.
public struct LeaderSelector: ReplicaSelector {
    public init() {}

    public func replica(for partition: PartitionView) -> Int32? { nil }
}

/// Fetches from the leader's preferred read replica, which is usually in the consumer's rack.
public struct PreferredReplicaSelector: ReplicaSelector {
    public init() {}

    public var usesPreferredReadReplica: Bool { true }

    public func replica(for partition: PartitionView) -> Int32? { partition.preferredReadReplica }
}

/// Fetches from the preferred read replica or the consumer's rack, unless that replica is much slower than another.
///
/// While no replica is slow, it behaves like `preferred`.
public struct AdaptiveReplicaSelector: ReplicaSelector {
    /// A replica is slow if its latency exceeds both three times the lowest and the lowest plus this tolerance.
    public var tolerance: Duration

    public init(tolerance: Duration = .milliseconds(20)) { self.tolerance = tolerance }

    public var usesPreferredReadReplica: Bool { true }
    public var measuresLatency: Bool { true }

    public func replica(for partition: PartitionView) -> Int32? {
        let fastest = partition.replicas.compactMap(\.latency).min()
        func isSlow(_ replica: PartitionView.Replica) -> Bool {
            guard let fastest, let latency = replica.latency else { return false }
            return latency > fastest * 3 && latency > fastest + tolerance
        }
        // Prefer the leader's recommendation, then the same rack, then the current replica. Ties go to the leader,
        // which has each record first.
        func rank(_ replica: PartitionView.Replica) -> Int {
            if replica.broker == partition.preferredReadReplica { return 0 }
            let followerPenalty = replica.isLeader ? 0 : 1
            if let rack = partition.rack, replica.rack == rack { return 1 + followerPenalty }
            if replica.broker == partition.current { return 3 }
            return 4 + followerPenalty
        }
        return partition.replicas.filter { !isSlow($0) }.min { rank($0) < rank($1) }?.broker
    }
}

extension ReplicaSelector where Self == LeaderSelector {
    /// Always fetches from the leader.
    public static var leader: Self { Self() }
}

extension ReplicaSelector where Self == PreferredReplicaSelector {
    /// Fetches from the leader's preferred read replica.
    public static var preferred: Self { Self() }
}

extension ReplicaSelector where Self == AdaptiveReplicaSelector {
    /// Fetches from the preferred read replica, unless another replica is much faster.
    public static var adaptive: Self { Self() }
}
