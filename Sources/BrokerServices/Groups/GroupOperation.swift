import Access
import Configuration
import Essentials
import Metadata
package import NodeCore

/// An operation on a consumer group or a share group, and the permissions that it needs (X6).
package struct GroupOperation: Sendable {
    let groupPermission: AccessOperation
    /// Needed on each topic that the request involves.
    let topicPermission: AccessOperation

    /// Joins, heartbeats, assigns partitions, or leaves.
    package static let membership = Self(groupPermission: .read, topicPermission: .describe)
    /// Receives records through a group, commits offsets, or acknowledges records.
    package static let consume = Self(groupPermission: .read, topicPermission: .read)
    /// Describes a group, fetches its offsets, or finds its coordinator.
    package static let describe = Self(groupPermission: .describe, topicPermission: .describe)
    /// Deletes a group or its offsets, or configures a share group.
    package static let administer = Self(groupPermission: .delete, topicPermission: .read)
}

/// The parts of a group request that authorization depends on.
package struct GroupAccess: Sendable {
    let operation: GroupOperation
    package let group: String
    /// The whole request is denied if any of these is.
    package var topics: [TopicReference]
    /// The regular expression that a member subscribes to; empty for none.
    package var pattern: String

    package init(
        _ operation: GroupOperation, _ group: String, topics: [String] = [], pattern: String = ""
    ) {
        self.operation = operation
        self.group = group
        self.topics = topics.map { TopicReference(name: $0) }
        self.pattern = pattern
    }
}

extension Authorizer {
    func require(
        _ access: GroupAccess, in image: @autoclosure () -> MetadataImage, of caller: Caller
    ) throws(Failure) {
        guard mode != .off else { return }
        try require(access.operation.groupPermission, .group(access.group), of: caller)
        let image = image()
        var checked: Set<TopicReference> = []
        for reference in access.topics where checked.insert(reference).inserted {
            _ = try topic(reference, in: image, for: access.operation.topicPermission, of: caller)
        }
        guard !access.pattern.isEmpty else { return }
        try require(.subscription(pattern: access.pattern), isNameInRequest: true, of: caller)
    }

    /// Authorizes and looks up one topic of a request that reports errors per topic.
    func topic(
        _ reference: TopicReference, in image: MetadataImage, for operation: GroupOperation,
        of caller: Caller
    ) -> Result<TopicImage, Failure> {
        Result { () throws(Failure) in
            if let found = try topic(
                reference, in: image, for: operation.topicPermission, of: caller)
            {
                return found
            }
            throw reference.id == .zero
                ? PartitionService.unknownTopic(reference.name)
                : Failure(.unknownTopicID, "there is no topic \(reference.id)")
        }
    }
}
