package import Essentials

/// A group's state in KIP-848's terms, onto which classic states are mapped.
package enum GroupState: Equatable, Sendable, CaseIterable {
    /// No members.
    case empty
    /// A classic group is waiting for its members to rejoin.
    case joining
    /// A new assignment is being computed.
    case assigning
    /// A member has yet to revoke or receive a partition.
    case reconciling
    case stable
}

/// The rebalance protocol of a group.
package enum GroupProtocol: Equatable, Sendable {
    /// The coordinator drives the assignment (KIP-848).
    case consumer
    /// The group leader computes the assignment.
    case classic(type: String)
    /// The group has only committed offsets and never had a member.
    case none
}

package struct GroupSummary: Equatable, Sendable {
    package var group: String
    package var state: GroupState
    package var `protocol`: GroupProtocol
    package var memberCount: Int

    package init(group: String, state: GroupState, protocol: GroupProtocol, memberCount: Int) {
        self.group = group
        self.state = state
        self.protocol = `protocol`
        self.memberCount = memberCount
    }
}

/// A group as shown to operators.
package struct GroupDescription: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package var id: String
        package var instance: String?
        package var client: ClientIdentity
        package var rack: String?
        package var epoch: Int32
        package var topics: [String]
        package var topicPattern: String
        package var assigned: [TopicPartition]
        package var target: [TopicPartition]
        /// Whether the member uses the classic protocol.
        package var isClassic = false
        /// The subscription and assignment in the classic protocol's encoding.
        package var classicMetadata: [UInt8] = []
        package var classicAssignment: [UInt8] = []

        package init(
            id: String, instance: String?, client: ClientIdentity, rack: String?, epoch: Int32,
            topics: [String], topicPattern: String, assigned: [TopicPartition],
            target: [TopicPartition]
        ) {
            self.id = id
            self.instance = instance
            self.client = client
            self.rack = rack
            self.epoch = epoch
            self.topics = topics
            self.topicPattern = topicPattern
            self.assigned = assigned
            self.target = target
        }
    }

    package var summary: GroupSummary
    package var epoch: Int32
    /// The group epoch for which the target assignment was computed.
    package var assignmentEpoch: Int32 = 0
    package var assignor: String
    package var members: [Member]

    package init(summary: GroupSummary, epoch: Int32, assignor: String, members: [Member]) {
        self.summary = summary
        self.epoch = epoch
        self.assignor = assignor
        self.members = members
    }
}
