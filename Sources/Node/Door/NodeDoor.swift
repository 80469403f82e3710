internal import Controller
internal import Essentials
internal import Metadata
internal import Protocol
internal import Quorum
internal import RPC

/// `millrace.v1.Admin/DescribeNode`, which every node answers for itself; here that of a broker.
enum NodeDoor {
    static func register(_ node: NodeService, in router: inout Router) {
        router.unary(MethodPath.describeNode) {
            (_: WireDescribeNodeRequest, context) -> WireDescribeNodeResponse in
            WireDescribeNodeResponse(try await node.describe(for: context.caller), role: "broker")
        }
    }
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
