package import Essentials

/// A resource that ACLs protect.
package struct AccessResource: Hashable, Sendable, CustomStringConvertible {
    /// The numbers are those of Kafka's protocol.
    package enum Kind: Int8, Sendable, CaseIterable, NamedChoice {
        case topic = 2
        case group, cluster, transactionalID

        package var name: String {
            switch self {
            case .topic: "topic"
            case .group: "group"
            case .cluster: "cluster"
            case .transactionalID: "transactional-id"
            }
        }

        /// The error code for a denied operation on this kind of resource.
        package var authorizationErrorCode: ErrorCode {
            switch self {
            case .topic: .topicAuthorizationFailed
            case .group: .groupAuthorizationFailed
            case .cluster: .clusterAuthorizationFailed
            case .transactionalID: .transactionalIDAuthorizationFailed
            }
        }

        /// The operations that apply to this kind of resource.
        package var operations: [AccessOperation] {
            switch self {
            case .topic:
                [
                    .read, .write, .create, .delete, .alter, .describe, .describeConfigs,
                    .alterConfigs,
                ]
            case .group: [.read, .delete, .describe]
            case .cluster:
                [
                    .create, .alter, .describe, .clusterAction, .describeConfigs, .alterConfigs,
                    .idempotentWrite,
                ]
            case .transactionalID: [.write, .describe]
            }
        }
    }

    package let kind: Kind
    package let name: String

    /// - Parameter name: is ignored for the cluster, which has the name that Kafka's tools give it.
    package init(_ kind: Kind, _ name: String) {
        self.kind = kind
        self.name = kind == .cluster ? "kafka-cluster" : name
    }

    package static let cluster = AccessResource(.cluster, "")
    package static func topic(_ name: String) -> AccessResource { AccessResource(.topic, name) }
    package static func group(_ name: String) -> AccessResource { AccessResource(.group, name) }
    package static func transactionalID(_ name: String) -> AccessResource {
        AccessResource(.transactionalID, name)
    }

    package var description: String {
        kind == .cluster ? "the cluster" : "\(kind.name) '\(name.truncated)'"
    }
}
