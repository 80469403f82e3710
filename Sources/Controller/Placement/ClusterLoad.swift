package import Essentials
import HashTreeCollections
package import Metadata

/// The size of a partition's log and its client traffic.
///
/// Rates are per second, averaged over about a minute.
package struct PartitionLoad: Hashable, Sendable {
    /// The bytes of one replica on disk.
    package var size: Int64
    /// Record bytes that clients write.
    package var bytesIn: Int64
    /// Record bytes that clients read.
    package var bytesOut: Int64
    /// Produce and fetch requests that carry records.
    package var requests: Int64

    package init(size: Int64 = 0, bytesIn: Int64 = 0, bytesOut: Int64 = 0, requests: Int64 = 0) {
        self.size = size
        self.bytesIn = bytesIn
        self.bytesOut = bytesOut
        self.requests = requests
    }

    package static let zero = PartitionLoad()

    /// The load clamped to non-negative values that can be summed, since brokers may send anything.
    fileprivate var clamped: PartitionLoad {
        func clamped(_ number: Int64) -> Int64 { min(max(0, number), 1 << 50) }
        return PartitionLoad(
            size: clamped(size), bytesIn: clamped(bytesIn), bytesOut: clamped(bytesOut),
            requests: clamped(requests))
    }

    static func += (sum: inout PartitionLoad, load: PartitionLoad) {
        func added(_ left: Int64, _ right: Int64) -> Int64 {
            let (sum, overflow) = left.addingReportingOverflow(right)
            return overflow ? .max : sum
        }
        sum.size = added(sum.size, load.size)
        sum.bytesIn = added(sum.bytesIn, load.bytesIn)
        sum.bytesOut = added(sum.bytesOut, load.bytesOut)
        sum.requests = added(sum.requests, load.requests)
    }
}

/// The total and free space of a log directory's file system, in bytes.
package struct DiskSpace: Hashable, Sendable {
    package var directory: DirectoryID
    package var total: Int64
    package var free: Int64

    package init(directory: DirectoryID = .zero, total: Int64, free: Int64) {
        self.directory = directory
        self.total = total
        self.free = free
    }

    fileprivate var clamped: DiskSpace {
        let total = min(max(0, total), 1 << 50)
        return DiskSpace(directory: directory, total: total, free: min(max(0, free), total))
    }
}

/// The load that a broker reports to the active controller every few seconds.
package struct LoadReport: Equatable, Sendable {
    package struct Partition: Equatable, Sendable {
        package var id: TopicPartition
        package var load: PartitionLoad

        package init(id: TopicPartition, load: PartitionLoad) {
            self.id = id
            self.load = load
        }
    }

    package var broker: NodeID
    package var epoch: BrokerEpoch
    /// Whether the report lists every partition with load that the broker leads or serves, or only the changed ones.
    package var isComplete: Bool
    package var disks: [DiskSpace]
    package var partitions: [Partition]

    package init(
        broker: NodeID, epoch: BrokerEpoch, isComplete: Bool, disks: [DiskSpace],
        partitions: [Partition]
    ) {
        self.broker = broker
        self.epoch = epoch
        self.isComplete = isComplete
        self.disks = disks
        self.partitions = partitions
    }
}

/// The load that brokers have reported; in memory only, so a new active controller starts empty.
///
/// A partition's load is its leader's last report. It is kept across a leader change until the new leader has measured
/// for a while, so that the change does not look like a change in load.
package struct ClusterLoad: Sendable {
    private struct Broker: Sendable {
        var epoch: BrokerEpoch
        var reportedAt: MonotonicTime
        var disks: [DiskSpace]
        /// Client reads from its follower replicas.
        var followers: [TopicPartition: PartitionLoad] = [:]
    }

    private static let maxDisks = 1_000
    private static let pruningInterval = Duration.seconds(60)

    private var brokers: [NodeID: Broker] = [:]
    private var partitions: TreeDictionary<TopicPartition, PartitionLoad> = [:]
    private var prunedAt = MonotonicTime.zero

    package init() {}

    /// Records a report, ignoring partitions that the image does not assign to the broker.
    ///
    /// - Returns: whether the broker must send a complete report first.
    package mutating func record(
        _ report: LoadReport, image: MetadataImage, now: MonotonicTime
    ) -> Bool {
        let id = report.broker
        let known = brokers[id].flatMap { $0.epoch == report.epoch ? $0 : nil }
        guard report.isComplete || known != nil else { return true }
        if report.isComplete { forgetPartitions(ledBy: id, in: image) }
        var broker = known ?? Broker(epoch: report.epoch, reportedAt: now, disks: [])
        broker.reportedAt = now
        broker.disks = report.disks.prefix(Self.maxDisks).map(\.clamped)
        if report.isComplete { broker.followers = [:] }
        for partition in report.partitions {
            guard let state = image.partition(partition.id), state.replicas.contains(id) else {
                continue
            }
            let load = partition.load.clamped
            if state.leader == id {
                partitions[partition.id] = load == .zero ? nil : load
                broker.followers[partition.id] = nil
            } else {
                let isRead = load.bytesOut > 0 || load.requests > 0
                broker.followers[partition.id] = isRead ? load : nil
            }
        }
        brokers[id] = broker
        prune(image, now: now)
        return false
    }

    private mutating func forgetPartitions(ledBy broker: NodeID, in image: MetadataImage) {
        guard !partitions.isEmpty else { return }
        partitions = partitions.filter { image.partition($0.key)?.leader != broker }
    }

    /// Drops deleted partitions and brokers, so that this state never outgrows the metadata.
    private mutating func prune(_ image: MetadataImage, now: MonotonicTime) {
        guard now - prunedAt >= Self.pruningInterval else { return }
        prunedAt = now
        partitions = partitions.filter { image.partition($0.key) != nil }
        brokers = brokers.filter { image.brokers[$0.key] != nil }
        for id in Array(brokers.keys) {
            let followers = brokers[id]?.followers.filter { partition, _ in
                image.partition(partition)?.replicas.contains(id) == true
            }
            brokers[id]?.followers = followers ?? [:]
        }
    }

    // MARK: Queries

    package func load(of partition: TopicPartition) -> PartitionLoad {
        partitions[partition] ?? .zero
    }

    /// When the broker last reported its load in this epoch; `nil` if it has not.
    package func reportedAt(_ broker: NodeID, epoch: BrokerEpoch) -> MonotonicTime? {
        brokers[broker].flatMap { $0.epoch == epoch ? $0.reportedAt : nil }
    }

    package func disks(of broker: NodeID) -> [DiskSpace] { brokers[broker]?.disks ?? [] }
}

/// A broker's replica counts, traffic and disk usage.
package struct BrokerLoad: Equatable, Sendable {
    package var id: NodeID
    package var rack: String?
    package var leaders: Int
    package var replicas: Int
    /// The client traffic at this broker, and the total size of its replicas.
    package var load = PartitionLoad.zero
    package var disks: [DiskSpace]
    /// When the broker reported this; `nil` if it has not.
    package var reportedAt: MonotonicTime?
}

/// A partition, identified by topic name, and its load.
package struct BusyPartition: Equatable, Sendable {
    package var topic: String
    package var partition: Int32
    package var leader: NodeID?
    package var load: PartitionLoad
}

/// These iterate over all partitions; do not call them on an event loop.
extension ClusterLoad {
    /// Returns the load of every registered broker, sorted by id.
    package func brokers(in image: MetadataImage) -> [BrokerLoad] {
        var loads: [NodeID: BrokerLoad] = [:]
        for (id, registration) in image.brokers {
            var load = BrokerLoad(
                id: id, rack: registration.rack, leaders: image.leaderCount(of: id),
                replicas: image.replicaCount(of: id), disks: disks(of: id),
                reportedAt: reportedAt(id, epoch: registration.epoch))
            for (partition, read) in brokers[id]?.followers ?? [:]
            where image.partition(partition)?.leader != id {
                load.load += PartitionLoad(bytesOut: read.bytesOut, requests: read.requests)
            }
            loads[id] = load
        }
        for (id, load) in partitions {
            guard let state = image.partition(id) else { continue }
            for broker in state.replicas {
                loads[broker]?.load += PartitionLoad(size: load.size)
            }
            guard let leader = state.leader else { continue }
            var led = load
            led.size = 0
            loads[leader]?.load += led
        }
        return loads.values.sorted { $0.id < $1.id }
    }

    /// Returns the busiest partitions, breaking ties by size.
    ///
    /// - Parameter topics: the topics to consider; all if empty.
    package func busiest(
        _ limit: Int, of topics: Set<String> = [], in image: MetadataImage
    ) -> [BusyPartition] {
        var reads: [TopicPartition: PartitionLoad] = [:]
        for read in brokers.values.flatMap(\.followers) {
            reads[read.key, default: .zero] += PartitionLoad(
                bytesOut: read.value.bytesOut, requests: read.value.requests)
        }
        var busy: [BusyPartition] = []
        for (id, atLeader) in partitions {
            guard let topic = image.topics[id.topic], let state = image.partition(id),
                topics.isEmpty || topics.contains(topic.name)
            else { continue }
            var load = atLeader
            if let read = reads[id] { load += read }
            busy.append(
                BusyPartition(
                    topic: topic.name, partition: id.partition, leader: state.leader, load: load))
        }
        busy.sort { left, right in
            let traffic = (
                Double(left.load.bytesIn) + Double(left.load.bytesOut),
                Double(right.load.bytesIn) + Double(right.load.bytesOut)
            )
            if traffic.0 != traffic.1 { return traffic.0 > traffic.1 }
            if left.load.requests != right.load.requests {
                return left.load.requests > right.load.requests
            }
            if left.load.size != right.load.size { return left.load.size > right.load.size }
            return (left.topic, left.partition) < (right.topic, right.partition)
        }
        return Array(busy.prefix(max(0, limit)))
    }
}
