import AdminProtos

/// The load of a cluster, as recently reported by its brokers to the active controller.
public struct ClusterLoadDescription: Sendable, Hashable {
    public var brokers: [BrokerLoadDescription]
    /// Sorted by load, busiest first.
    public var partitions: [PartitionLoadDescription]
    /// A human-readable description of what the balancer is doing, or why it is idle.
    public var balancerStatus: String
}

/// The load and disk usage of a broker.
public struct BrokerLoadDescription: Sendable, Hashable {
    /// The values from a broker's last load report.
    public struct Metrics: Sendable, Hashable {
        /// The disk space that the broker's replicas use.
        public var bytes: Int64
        /// Record bytes per second produced to the partitions that the broker leads.
        public var bytesIn: Int64
        /// Record bytes per second that clients fetch from the broker.
        public var bytesOut: Int64
        /// Produce and fetch requests per second that carry records.
        public var requests: Int64
        /// The size and free space of the log directories' file systems; 0 if unknown.
        public var diskTotalBytes: Int64
        public var diskFreeBytes: Int64
        /// The age of the report.
        public var age: Duration
    }

    public var id: Int32
    public var rack: String?
    public var leaders: Int
    public var replicas: Int
    /// `nil` if the broker has not yet reported to the active controller.
    public var metrics: Metrics?
}

/// The client traffic and disk usage of a partition.
public struct PartitionLoadDescription: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    public var leader: Int32?
    /// The disk space that one replica uses.
    public var bytes: Int64
    /// Rates per second, averaged over about a minute.
    public var bytesIn: Int64
    public var bytesOut: Int64
    public var requests: Int64
}

extension Admin {
    /// Returns the load of all brokers and of the busiest partitions.
    ///
    /// - Parameters:
    ///   - partitions: The maximum number of partitions to return.
    ///   - topics: Restricts the partitions to these topics; empty for all.
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeLoad(
        partitions: Int32 = 0, of topics: [String] = []
    ) async throws(MillraceError) -> ClusterLoadDescription {
        var request = WireDescribeLoadRequest()
        request.partitions = partitions
        request.topics = topics
        let response: WireDescribeLoadResponse = try await core.callAnyBroker(
            Self.service + "DescribeLoad", request)
        return ClusterLoadDescription(
            brokers: response.brokers.map { broker in
                BrokerLoadDescription(
                    id: broker.id, rack: broker.rack.isEmpty ? nil : broker.rack,
                    leaders: Int(broker.leaders), replicas: Int(broker.replicas),
                    metrics: broker.hasReportAgeMs ? BrokerLoadDescription.Metrics(broker) : nil)
            },
            partitions: response.partitions.map { partition in
                PartitionLoadDescription(
                    topic: partition.topic, partition: partition.partition,
                    leader: partition.hasLeader ? partition.leader : nil, bytes: partition.bytes,
                    bytesIn: partition.bytesIn, bytesOut: partition.bytesOut,
                    requests: partition.requests)
            }, balancerStatus: response.balancerStatus)
    }
}

extension BrokerLoadDescription.Metrics {
    fileprivate init(_ broker: WireBrokerLoad) {
        self.init(
            bytes: broker.bytes, bytesIn: broker.bytesIn, bytesOut: broker.bytesOut,
            requests: broker.requests, diskTotalBytes: broker.diskTotalBytes,
            diskFreeBytes: broker.diskFreeBytes, age: .milliseconds(broker.reportAgeMs))
    }
}
