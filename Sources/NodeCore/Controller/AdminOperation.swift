import Access
import Configuration
package import Essentials

/// Something that operators do with topics or the cluster, on brokers and controllers.
package enum AdminOperation: Sendable {
    case createTopic(String)
    /// `isNamed` is false if the caller has sent only the topic's id.
    case deleteTopic(String, isNamed: Bool = true)
    case createPartitions(topic: String)
    /// `topic` is `nil` for the configs of brokers and the cluster.
    case describeConfigs(topic: String?)
    case alterConfigs(topic: String?)
    /// Describes nodes, disks, load, reassignments, users, ACLs, quotas or denials.
    case describeCluster
    /// Reads the metadata or their history, which include all configs.
    case describeMetadata
    /// Moves partitions or logs, or changes voters, features, users, ACLs or quotas.
    case alterCluster
    /// Kafka's APIs for ACLs, which fail if authorization is off.
    case describeACLs, alterACLs
}

extension Authorizer {
    /// Checks the permissions that an administrative operation needs (X6).
    package func require(_ operation: AdminOperation, of caller: Caller) throws(Failure) {
        switch operation {
        case .createTopic(let name):
            try requireCreation(ofTopic: name, of: caller)
        case .deleteTopic(let name, let isNamed):
            try require(.delete, .topic(name), isNamed: isNamed, of: caller)
        case .createPartitions(let topic):
            try require(.alter, .topic(topic), of: caller)
        case .describeConfigs(let topic):
            try require(.describeConfigs, topic.map(AccessResource.topic) ?? .cluster, of: caller)
        case .alterConfigs(let topic):
            try require(.alterConfigs, topic.map(AccessResource.topic) ?? .cluster, of: caller)
        case .describeMetadata:
            try require(.describe, .cluster, of: caller)
            try require(.describeConfigs, .cluster, of: caller)
        case .describeACLs where mode == .off, .alterACLs where mode == .off:
            throw Failure(
                .securityDisabled, "this broker goes by no access rules: its authorization is off")
        case .describeCluster, .describeACLs:
            try require(.describe, .cluster, of: caller)
        case .alterCluster, .alterACLs:
            try require(.alter, .cluster, of: caller)
        }
    }
}
