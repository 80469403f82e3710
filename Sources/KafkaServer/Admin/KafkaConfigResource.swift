import Essentials
import Metadata
import NodeCore

/// A config resource, parsed from Kafka's resource type and name.
enum KafkaConfigResource: Hashable {
    /// Kafka's broker resource with an empty name is the cluster's defaults.
    case configs(ConfigResource)
    case loggers(NodeID)

    static let topicType: Int8 = 2
    static let brokerType: Int8 = 4
    static let loggerType: Int8 = 8
    static let groupType: Int8 = 32

    /// - Throws: `INVALID_REQUEST`.
    init(_ type: Int8, _ name: String) throws(Failure) {
        switch (type, Int32(name)) {
        case (Self.topicType, _): self = .configs(.topic(name))
        case (Self.groupType, _):
            guard !name.isEmpty else {
                throw Failure(.invalidRequest, "the group id must not be empty")
            }
            self = .configs(.group(name))
        case (Self.brokerType, let id?): self = .configs(.broker(NodeID(id)))
        case (Self.brokerType, nil) where name.isEmpty: self = .configs(.clusterDefault)
        case (Self.loggerType, let id?): self = .loggers(NodeID(id))
        case (Self.brokerType, nil), (Self.loggerType, nil):
            throw Failure(.invalidRequest, "'\(name)' is not a broker id")
        default:
            throw Failure(.invalidRequest, "use a topic, group, broker or logger resource")
        }
    }

    /// The operations that authorize describing and altering the resource.
    var operations: (describe: AdminOperation, alter: AdminOperation) {
        switch self {
        case .configs(.topic(let name)): (.describeConfigs(topic: name), .alterConfigs(topic: name))
        case .configs(.group(let name)): (.describeGroupConfigs(name), .alterGroupConfigs(name))
        case .configs(.broker), .configs(.clusterDefault), .loggers:
            (.describeConfigs(topic: nil), .alterConfigs(topic: nil))
        }
    }
}
