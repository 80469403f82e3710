package import Essentials

/// Why metadata could not be decoded or applied.
///
/// In a committed log, each means corruption or a record of a newer release. The node must stop rather than continue
/// with a wrong image.
package enum MetadataError: Error, Equatable, Sendable {
    case undecodable(String)
    /// A record of a kind this release does not know.
    case unknownKind
    /// A record of a known kind has an invalid value.
    case invalidField(record: String, field: String)
    /// The cluster is at a level that needs a newer release; `supported` is 0 for an unknown feature.
    case unsupportedFeature(String, level: Int32, supported: Int32)
    /// The record's offset is below `expected`, the end of the image.
    case outOfOrder(Offset, expected: Offset)
    case unknownBroker(NodeID, epoch: BrokerEpoch)
    case unknownTopic(TopicID)
    case unknownPartition(TopicPartition)
    case topicExists(String)
    /// A partition's state violates an invariant.
    case invalidPartition(TopicPartition, String)
}

extension MetadataError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .undecodable(let reason):
            "a metadata record can't be decoded: \(reason)"
        case .unknownKind:
            "a metadata record is of a kind that this release does not know; upgrade this node"
        case .invalidField(let record, let field):
            "a metadata record \(record) has an invalid \(field)"
        case .unsupportedFeature(let name, let level, let supported):
            "the cluster is at level \(level) of \(MetadataFeatures.publicName(of: name)), and this release supports "
                + "\(supported == 0 ? "no level of it" : "at most \(supported)"); upgrade this node"
        case .outOfOrder(let offset, let expected):
            "a metadata record has offset \(offset), but the next offset is \(expected)"
        case .unknownBroker(let id, let epoch):
            "a metadata record refers to broker \(id) with epoch \(epoch), which is not registered"
        case .unknownTopic(let id):
            "a metadata record refers to topic \(id), which does not exist"
        case .unknownPartition(let id):
            "a metadata record refers to partition \(id), which does not exist or is out of order"
        case .topicExists(let name):
            "a metadata record creates topic '\(name)', which already exists"
        case .invalidPartition(let id, let reason):
            "a metadata record leaves partition \(id) in an invalid state: \(reason)"
        }
    }
}
