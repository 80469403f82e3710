internal import Essentials
internal import Metadata

/// Authorizes what clients do with share groups, and knows their coordinators.
struct ShareGroupService: Sendable {
    let coordinators: Coordinators<CoordinatedQueues>
    private let authorizer: Authorizer

    init(coordinators: Coordinators<CoordinatedQueues>, authorizer: Authorizer) {
        self.coordinators = coordinators
        self.authorizer = authorizer
    }

    func authorize(_ access: GroupAccess, of caller: Caller) throws(Failure) {
        try authorizer.require(access, in: coordinators.metadata.current, of: caller)
    }

    /// Checks that the caller may give a group a dead-letter topic.
    ///
    /// Brokers copy there whatever the group is going to read, which the caller may not be allowed to read or write.
    func authorizeDeadLetterTopic(of caller: Caller) throws(Failure) {
        try authorizer.require(.alterCluster, of: caller)
    }

    /// Looks up a topic whose records a worker wants to acquire or acknowledge.
    func topic(_ id: TopicID, in image: MetadataImage, for caller: Caller)
        -> Result<TopicImage, Failure>
    {
        // Without an id, the reference would be to the topic with the empty name.
        guard id != .zero else {
            return .failure(Failure(.unknownTopicID, "the topic id is missing"))
        }
        return authorizer.topic(
            TopicReference(id: id), in: image, for: GroupOperation.consume, of: caller)
    }

    func visibility(for caller: Caller) -> Visibility { Visibility(authorizer, for: caller) }
}
