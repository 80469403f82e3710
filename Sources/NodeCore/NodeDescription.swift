import AdminProtos
package import Controller
package import Essentials
package import Metadata
package import Quorum

/// A node's own report of its state.
package struct NodeDescription: Sendable {
    package var clusterID: String
    package var id: NodeID
    package var quorum: QuorumView
    package var image: MetadataImage
    package var problems: [HealthFinding]
    package var disks: [DiskDescription] = []

    package init(
        clusterID: String, id: NodeID, quorum: QuorumView, image: MetadataImage,
        problems: [HealthFinding], disks: [DiskDescription] = []
    ) {
        self.clusterID = clusterID
        self.id = id
        self.quorum = quorum
        self.image = image
        self.problems = problems
        self.disks = disks
    }
}

/// A log directory and the space on its file system.
package struct DiskDescription: Sendable {
    package var path: String
    /// Why the directory is unusable.
    package var error: String?
    package var space: DiskSpace?
    package var timeUntilFull: Duration?

    package init(
        path: String, error: String? = nil, space: DiskSpace? = nil, timeUntilFull: Duration? = nil
    ) {
        self.path = path
        self.error = error
        self.space = space
        self.timeUntilFull = timeUntilFull
    }
}

extension WireDescribeNodeResponse {
    package init(_ description: NodeDescription, role: String) {
        self.init()
        clusterID = description.clusterID
        id = description.id.rawValue
        self.role = role
        version = Release.version
        quorum = WireQuorumStatus(description.quorum)
        brokers = description.image.brokerDescriptions
        metadataOffset = description.image.nextOffset.rawValue
        problems = description.problems.map(\.text)
        findings = description.problems.map { finding in
            var wire = WireHealthFinding()
            wire.text = finding.text
            wire.isNote = finding.isNote
            if let node = finding.unavailableNode { wire.unavailableNodeID = node.rawValue }
            return wire
        }
        disks = description.disks.map { disk in
            var wire = WireDiskDescription()
            wire.path = disk.path
            wire.error = disk.error ?? ""
            if let space = disk.space {
                (wire.totalBytes, wire.freeBytes) = (space.total, space.free)
            }
            if let time = disk.timeUntilFull { wire.fullInSeconds = time.components.seconds }
            return wire
        }
    }
}
