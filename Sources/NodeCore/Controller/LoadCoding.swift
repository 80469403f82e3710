import AdminProtos
package import Controller
package import Essentials
import FoundationEssentials
package import PeerProtos

// Protobuf conversions for load reports and descriptions.

extension LoadReport {
    package init(_ wire: WireReportLoadRequest) throws(Failure) {
        var partitions: [Partition] = []
        partitions.reserveCapacity(wire.partitions.count)
        for partition in wire.partitions {
            let topic = try uniqueID(partition.topicID, "topic_id")
            partitions.append(
                Partition(
                    id: TopicPartition(topic: topic, partition: partition.partition),
                    load: PartitionLoad(
                        size: partition.size, bytesIn: partition.bytesIn,
                        bytesOut: partition.bytesOut, requests: partition.requests)))
        }
        self.init(
            broker: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch),
            isComplete: wire.isFullReport,
            disks: wire.disks.map { disk in
                DiskSpace(
                    directory: DirectoryID(bytes: disk.directoryID) ?? .zero,
                    total: disk.totalBytes, free: disk.freeBytes)
            }, partitions: partitions)
    }
}

extension WireReportLoadRequest {
    init(_ report: LoadReport) {
        self.init()
        brokerID = report.broker.rawValue
        brokerEpoch = report.epoch.rawValue
        isFullReport = report.isComplete
        disks = report.disks.map { space in
            var disk = Disk()
            disk.directoryID = Data(space.directory.bytes)
            disk.totalBytes = space.total
            disk.freeBytes = space.free
            return disk
        }
        partitions = report.partitions.map { partition in
            var wire = PartitionLoad()
            wire.topicID = Data(partition.id.topic.bytes)
            wire.partition = partition.id.partition
            wire.size = partition.load.size
            wire.bytesIn = partition.load.bytesIn
            wire.bytesOut = partition.load.bytesOut
            wire.requests = partition.load.requests
            return wire
        }
    }
}

extension WireDescribeLoadResponse {
    package init(_ load: LoadDescription) {
        self.init()
        brokers = load.brokers.map { broker in
            var wire = WireBrokerLoad()
            wire.id = broker.id.rawValue
            wire.rack = broker.rack ?? ""
            wire.leaders = Int32(clamping: broker.leaders)
            wire.replicas = Int32(clamping: broker.replicas)
            guard let reportedAt = broker.reportedAt else { return wire }
            wire.reportAgeMs = max(0, (load.time - reportedAt).milliseconds)
            wire.bytes = broker.load.size
            wire.bytesIn = broker.load.bytesIn
            wire.bytesOut = broker.load.bytesOut
            wire.requests = broker.load.requests
            wire.diskTotalBytes = broker.disks.reduce(0) { $0 + $1.total }
            wire.diskFreeBytes = broker.disks.reduce(0) { $0 + $1.free }
            return wire
        }
        partitions = load.partitions.map { partition in
            var wire = WirePartitionLoad()
            wire.topic = partition.topic
            wire.partition = partition.partition
            if let leader = partition.leader { wire.leader = leader.rawValue }
            wire.bytes = partition.load.size
            wire.bytesIn = partition.load.bytesIn
            wire.bytesOut = partition.load.bytesOut
            wire.requests = partition.load.requests
            return wire
        }
        balancerStatus = load.balancerStatus
    }
}

/// The cluster's load as the active controller knows it.
package struct LoadDescription: Sendable {
    package var brokers: [BrokerLoad]
    /// Busiest first.
    package var partitions: [BusyPartition]
    package var balancerStatus: String
    package var time: MonotonicTime

    package init(
        brokers: [BrokerLoad], partitions: [BusyPartition], balancerStatus: String,
        time: MonotonicTime
    ) {
        self.brokers = brokers
        self.partitions = partitions
        self.balancerStatus = balancerStatus
        self.time = time
    }
}
