import Controller
import Essentials
import Metadata
import Protocol
import Quorum
import Storage

/// A node as it knows itself.
struct NodeDescription: Sendable {
    var clusterID: String
    var id: NodeID
    var quorum: QuorumView
    /// The metadata that it acts on.
    var image: MetadataImage
    var problems: [HealthFinding]
    var disks: [DiskDescription] = []
}

/// A log directory, and the room of its file system.
struct DiskDescription: Sendable {
    var path: String
    /// Why it can't be used.
    var error: String?
    var room: DiskRoom?
    var timeUntilFull: Duration?
}

extension WireDescribeNodeResponse {
    init(_ description: NodeDescription, role: String) {
        self.init()
        clusterID = description.clusterID
        id = description.id.rawValue
        self.role = role
        version = Release.version
        quorum = WireQuorumView(description.quorum)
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
            if let room = disk.room { (wire.totalBytes, wire.freeBytes) = (room.total, room.free) }
            if let time = disk.timeUntilFull { wire.fullInSeconds = time.components.seconds }
            return wire
        }
    }
}
