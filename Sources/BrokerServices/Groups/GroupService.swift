import Access
import Configuration
package import Essentials
package import Groups
import HashTreeCollections
package import Metadata
package import NodeCore

/// Authorizes consumer group requests and locates their coordinators.
package final class GroupService: Sendable {
    package typealias Coordinator = Coordinators<CoordinatedGroups>.Location

    package let coordinators: Coordinators<CoordinatedGroups>
    private let authorizer: Authorizer
    /// The member streams that clients have opened to this broker.
    package let memberStreams = OpenStreams()

    package init(
        coordinators: Coordinators<CoordinatedGroups>, authorizer: Authorizer = Authorizer()
    ) {
        self.coordinators = coordinators
        self.authorizer = authorizer
    }

    package var local: NodeID { coordinators.local }
    package var metadata: BrokerMetadata { coordinators.metadata }
    /// The leader of each partition of `__consumer_offsets`, or `nil` if it has none.
    package var leaders: [NodeID?] { coordinators.leaders }

    /// Authorizes a request, and responds with the group's coordinator; on the caller's event loop.
    package func findCoordinator(for access: GroupAccess, _ call: ServiceCall<Coordinator>) {
        do throws(Failure) {
            try authorize(access, of: call.caller)
            coordinators.find(access.group, call)
        } catch {
            call.fail(error)
        }
    }

    // MARK: Authorization

    package func authorize(_ access: GroupAccess, of caller: Caller) throws(Failure) {
        try authorizer.require(access, in: metadata.current, of: caller)
    }

    /// Authorizes one topic of a request that reports errors per topic, and returns its id.
    package func topic(
        _ reference: TopicReference, in image: MetadataImage, for operation: GroupOperation,
        of caller: Caller
    ) -> Result<TopicID, Failure> {
        authorizer.topic(reference, in: image, for: operation, of: caller).map(\.id)
    }

    /// Checks the topics in the opaque data of the classic protocol, which is parsed only if authorization is on.
    func authorize(
        classicTopics topics: @autoclosure () -> [String], in group: String, of caller: Caller
    ) throws(Failure) {
        guard authorizer.mode != .off else { return }
        try authorize(GroupAccess(.membership, group, topics: topics()), of: caller)
    }

    /// Checks a heartbeat against the member's whole subscription, of which it carries only the changes.
    func authorize(
        _ heartbeat: MemberHeartbeat, at coordinator: GroupCoordinator, of caller: Caller
    ) throws(Failure) {
        // A member may always leave.
        guard authorizer.mode != .off, heartbeat.epoch >= MemberHeartbeat.joining else { return }
        let subscription = coordinator.subscription(after: heartbeat)
        for topic in subscription.topics {
            try authorizer.require(
                GroupOperation.membership.topicPermission, .topic(topic),
                isNameInRequest: heartbeat.topics != nil, of: caller)
        }
        guard !subscription.pattern.isEmpty else { return }
        try authorizer.require(
            .subscription(pattern: subscription.pattern), isNameInRequest: true, of: caller)
    }

    /// Checks the topics of an assignment, before a member's stream delivers it.
    ///
    /// From then on the stream depends on these topics. It no longer depends on the subscription that it was opened
    /// with, which the member may change through any other broker.
    package func authorize(
        _ operation: GroupOperation, assigned topics: [String], in group: String, of caller: Caller
    ) throws(Failure) {
        guard authorizer.mode != .off else { return }
        let grants = caller.grants as? Grants
        // X7: a revocation that the periodic check has not seen yet must survive the reset of the grants.
        if let denial = grants?.revocation(isResponding: false), denial.status == .permissionDenied
        {
            throw denial
        }
        grants?.removeAll()
        try authorize(GroupAccess(operation, group), of: caller)
        for topic in Set(topics).sorted() {
            // A member that loses the read permission must release its partitions to the others.
            let reads = authorizer.allows(.read, .topic(topic), to: caller)
            try authorizer.require(
                reads ? .read : operation.topicPermission, .topic(topic), isNameInRequest: false,
                of: caller)
        }
    }

    /// X8: checks that the caller may describe other members' topics, where a response cannot omit them.
    package func authorize(disclosureOf topics: @autoclosure () -> [String], to caller: Caller)
        throws(Failure)
    {
        guard authorizer.mode != .off else { return }
        for topic in Set(topics()).sorted() {
            try authorizer.require(
                .describe, .topic(topic), isNameInRequest: false, of: caller.withoutGrants)
        }
    }

    /// Describes a group for the Kafka protocol; returns `nil` if it does not exist.
    ///
    /// As in Kafka, a KIP-848 group requires permission to describe all its topics; a classic group's data is opaque.
    package func describe(_ group: String, at coordinator: GroupCoordinator, for caller: Caller)
        throws(Failure) -> GroupDescription?
    {
        let description = coordinator.describe(group)
        guard let description, description.summary.protocol == .consumer else { return description }
        let image = metadata.current
        try authorize(
            disclosureOf: description.members.flatMap { member -> [String] in
                let ids = Set((member.assigned + member.target).map(\.topic))
                return member.topics + ids.compactMap { image.topics[$0]?.name }
            }, to: caller)
        return description
    }

    package func visibility(for caller: Caller) -> Visibility {
        Visibility(authorizer, for: caller)
    }

    /// Whether the caller may see the group in a listing.
    package func isListed(_ group: String, for caller: Caller) -> Bool {
        authorizer.allows(.describe, .cluster, to: caller)
            || authorizer.allows(.describe, .group(group), to: caller)
    }
}
