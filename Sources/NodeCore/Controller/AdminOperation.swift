import Access
import Configuration
package import Essentials

/// An administrative operation on topics or the cluster.
package enum AdminOperation: Sendable {
    case createTopic(String)
    /// `isNameInRequest` is false if the caller has sent only the topic's id.
    case deleteTopic(String, isNameInRequest: Bool = true)
    case createPartitions(topic: String)
    /// `topic` is `nil` for the configs of brokers and the cluster.
    case describeConfigs(topic: String?)
    case alterConfigs(topic: String?)
    case describeGroupConfigs(String), alterGroupConfigs(String)
    /// Describes nodes, disks, load, reassignments, users, ACLs, quotas or denials.
    case describeCluster
    /// Reads the metadata or its history, which includes all configs.
    case describeMetadata
    /// Moves partitions or logs, or changes voters, features, users, ACLs or quotas.
    case alterCluster
    /// Kafka's ACL APIs, which fail if authorization is off.
    case describeACLs, alterACLs
}

extension Authorizer {
    /// Enforces this node's `delete.topic.enable`, which binds all principals.
    package func requireTopicDeletionEnabled() throws(Failure) {
        guard !allowsTopicDeletion else { return }
        throw Failure(
            .topicDeletionDisabled,
            "topic deletion is disabled; to allow it, restart the nodes with delete.topic.enable=true"
        )
    }

    /// X6: the one place that states the permissions of administrative operations.
    package func require(_ operation: AdminOperation, of caller: Caller) throws(Failure) {
        switch operation {
        case .createTopic(let name):
            try requireCreation(ofTopic: name, of: caller)
        case .deleteTopic(let name, let isNameInRequest):
            try require(.delete, .topic(name), isNameInRequest: isNameInRequest, of: caller)
            try requireTopicDeletionEnabled()
        case .createPartitions(let topic):
            try require(.alter, .topic(topic), of: caller)
        case .describeConfigs(let topic):
            try require(.describeConfigs, topic.map(AccessResource.topic) ?? .cluster, of: caller)
        case .alterConfigs(let topic):
            try require(.alterConfigs, topic.map(AccessResource.topic) ?? .cluster, of: caller)
        case .describeGroupConfigs(let group):
            try require(.describeConfigs, .group(group), of: caller)
        case .alterGroupConfigs(let group):
            // Release 0.9.0 required Delete, which the Queues API still does.
            let mayDelete = mode == .enforce && allows(.delete, .group(group), to: caller)
            try require(mayDelete ? .delete : .alterConfigs, .group(group), of: caller)
        case .describeMetadata:
            try require(.describe, .cluster, of: caller)
            try require(.describeConfigs, .cluster, of: caller)
        case .describeACLs where mode == .off, .alterACLs where mode == .off:
            throw Failure(
                .securityDisabled, "authorization is off on this broker, so it uses no ACLs")
        case .describeCluster, .describeACLs:
            try require(.describe, .cluster, of: caller)
        case .alterCluster, .alterACLs:
            try require(.alter, .cluster, of: caller)
        }
    }
}
