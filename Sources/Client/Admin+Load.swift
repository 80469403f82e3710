internal import Essentials
internal import Protocol

/// How busy a cluster is, by what its brokers told the active controller in the last seconds.
public struct ClusterLoadDescription: Sendable, Hashable {
    public var brokers: [BrokerLoadDescription]
    /// The busiest first.
    public var partitions: [PartitionLoadDescription]
    /// What is done about the balance now, or why nothing is, in a sentence.
    public var balancing: String
}

/// What a broker has to do and to keep.
public struct BrokerLoadDescription: Sendable, Hashable {
    /// The load that a broker has measured and reported itself.
    public struct Measured: Sendable, Hashable {
        /// What its replicas take on its disks.
        public var bytes: Int64
        /// Record bytes a second that clients write to partitions that it leads.
        public var bytesIn: Int64
        /// Record bytes a second that clients read from it.
        public var bytesOut: Int64
        /// Produce and fetch requests a second that carry records.
        public var requests: Int64
        /// The file systems of its log directories; 0 where they are not known.
        public var diskTotalBytes: Int64
        public var diskFreeBytes: Int64
        /// How long ago it told this.
        public var age: Duration
    }

    public var id: Int32
    public var rack: String?
    public var leaders: Int
    public var replicas: Int
    /// `nil` if the active controller has not heard it yet.
    public var measured: Measured?
}

/// What clients do with a partition, and what it takes.
public struct PartitionLoadDescription: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    public var leader: Int32?
    /// What one replica takes on a disk.
    public var bytes: Int64
    /// Averages of about a minute, a second.
    public var bytesIn: Int64
    public var bytesOut: Int64
    public var requests: Int64
}

extension Admin {
    /// How busy the brokers are, and the busiest partitions.
    ///
    /// - Parameters:
    ///   - partitions: how many of them to name.
    ///   - topics: only partitions of these topics; of all if there are none.
    public func describeLoad(
        partitions: Int32 = 0, of topics: [String] = []
    ) async throws(MillraceError) -> ClusterLoadDescription {
        var request = WireDescribeLoadRequest()
        request.partitions = partitions
        request.topics = topics
        let answer: WireDescribeLoadResponse = try await core.callAny(
            Self.service + "DescribeLoad", request)
        return ClusterLoadDescription(
            brokers: answer.brokers.map { broker in
                BrokerLoadDescription(
                    id: broker.id, rack: broker.rack.isEmpty ? nil : broker.rack,
                    leaders: Int(broker.leaders), replicas: Int(broker.replicas),
                    measured: broker.hasHeardMs ? BrokerLoadDescription.Measured(broker) : nil)
            },
            partitions: answer.partitions.map { partition in
                PartitionLoadDescription(
                    topic: partition.topic, partition: partition.partition,
                    leader: partition.hasLeader ? partition.leader : nil, bytes: partition.bytes,
                    bytesIn: partition.bytesIn, bytesOut: partition.bytesOut,
                    requests: partition.requests)
            }, balancing: answer.balancing)
    }
}

extension BrokerLoadDescription.Measured {
    fileprivate init(_ broker: WireBrokerLoad) {
        self.init(
            bytes: broker.bytes, bytesIn: broker.bytesIn, bytesOut: broker.bytesOut,
            requests: broker.requests, diskTotalBytes: broker.diskTotalBytes,
            diskFreeBytes: broker.diskFreeBytes, age: .milliseconds(broker.heardMs))
    }
}
