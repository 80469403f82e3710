package import Essentials

/// The topics that a member subscribes to.
package struct Subscription: Hashable, Sendable {
    /// Sorted, distinct topic names.
    package var topics: [String]
    /// A regular expression for additional topics; empty for none.
    package var pattern: String

    package init(topics: [String] = [], pattern: String = "") {
        self.topics = topics
        self.pattern = pattern
    }

    /// The approximate encoded size.
    var byteCount: Int { topics.reduce(pattern.utf8.count) { $0 + $1.utf8.count + 2 } }
}

/// The persistent state of a group member.
package struct GroupMember: Equatable, Sendable {
    package var instance: String?
    package var rack: String?
    package var client = ClientIdentity()
    package var sessionTimeout: Duration
    package var rebalanceTimeout: Duration
    package var subscription = Subscription()
    /// The preferred assignor; empty for the default.
    package var assignor = ""
    package var clientAssignors: [String] = []

    /// The member epoch, bumped whenever the member is assigned partitions or, without a stream, has revoked some.
    ///
    /// A member that sends its current epoch has seen all its assignments, so its owned partitions can be trusted. In a
    /// classic group this is the generation.
    package var epoch: Int32 = 0
    /// The highest epoch that the member has sent; it may not have seen later ones.
    package var acknowledgedEpoch: Int32 = 0
    /// The partitions that the member may consume.
    package var assigned: Set<TopicPartition> = []
    /// The partitions that it was asked to revoke and may still be processing.
    package var revoking: Set<TopicPartition> = []
    /// The member's target assignment.
    package var target: Set<TopicPartition> = []
    /// Whether this static member's process is gone, so that the next one with its instance id may replace it.
    package var isTemporarilyAbsent = false

    /// The protocols that a classic member supports; empty for other members.
    package var protocols: [ClassicProtocol] = []
    /// The encoded assignment of a classic member.
    package var classicAssignment: [UInt8] = []

    package init(sessionTimeout: Duration, rebalanceTimeout: Duration) {
        self.sessionTimeout = sessionTimeout
        self.rebalanceTimeout = rebalanceTimeout
    }

    /// The time allowed for revoking partitions.
    ///
    /// At least the session timeout: an unreachable member misses the revocation and stops only when its session
    /// expires.
    var revocationTimeout: Duration { max(rebalanceTimeout, sessionTimeout) }

    var isClassic: Bool { !protocols.isEmpty }
    /// Whether the member owns exactly its target assignment.
    var isReconciled: Bool { revoking.isEmpty && assigned == target }

    func owns(_ partition: TopicPartition) -> Bool {
        assigned.contains(partition) || revoking.contains(partition)
    }
}

/// The persistent group-level state.
package struct GroupMetadata: Equatable, Sendable {
    /// The state specific to the classic protocol.
    package struct Classic: Equatable, Sendable {
        /// `consumer` for all consumers.
        package var protocolType: String
        /// The selected assignor; empty before the first generation.
        package var protocolName = ""
        package var leader = ""

        package init(protocolType: String, protocolName: String = "", leader: String = "") {
            self.protocolType = protocolType
            self.protocolName = protocolName
            self.leader = leader
        }
    }

    /// The group epoch, or the generation of a classic group.
    ///
    /// It is bumped when members, subscriptions or partitions change, and when a member needs a new epoch.
    package var epoch: Int32 = 0
    /// The group epoch for which the target assignment was computed.
    package var assignmentEpoch: Int32 = 0
    /// When the last member left, in milliseconds since 1970; 0 while there are members.
    package var emptySince: Int64 = 0
    /// While the group is empty, the partition count of each topic in its last assignment.
    package var knownTopics: [TopicID: Int] = [:]
    package var classic: Classic?

    package init() {}
}
