package import Coordination
package import Essentials

/// Identifies a stream that keeps a member in its group while it is open.
package struct MemberStream: Hashable, Sendable {
    package var number: UInt64

    package init(_ number: UInt64) { self.number = number }
}

/// An input of `GroupCoordinator.step`.
package enum GroupInput: Sendable {
    /// A member joins or reconnects with a stream; all results, including errors, are `MemberEvent`s.
    case join(MemberHeartbeat, MemberStream, revokesImmediately: Bool)
    /// The stream ended; `isGone` means that the member closed it or is known to be dead, not merely unreachable.
    case streamEnded(MemberStream, isGone: Bool)
    /// A KIP-848 heartbeat, or a streaming member's revocation or subscription change; responds with `heartbeat`.
    case heartbeat(MemberHeartbeat, PendingRequestID)
    /// A member's result for an `AssignmentTask`; responds with `done`.
    case propose(ProposedAssignment, PendingRequestID)
    /// Removes a member by member id or instance id; responds with `done`.
    case leave(group: String, member: String?, instance: String?, PendingRequestID)

    case classicJoin(ClassicJoin, PendingRequestID)
    case classicSync(ClassicSync, PendingRequestID)
    /// Responds with `done`.
    case classicHeartbeat(ClassicMemberID, PendingRequestID)

    /// Responds with `committed`.
    case commit(OffsetCommitRequest, PendingRequestID)
    /// Offsets that take effect when the producer's transaction `number` commits; responds with `committed`.
    case commitInTransaction(
        OffsetCommitRequest, producerID: Int64, number: Int64, PendingRequestID)
    /// The marker of that transaction; responds with `done`.
    case endTransaction(
        group: String, producerID: Int64, number: Int64, commits: Bool, PendingRequestID)
    /// Responds with `committed`.
    case deleteOffsets(group: String, [TopicPartition], PendingRequestID)
    /// Responds with `done`.
    case deleteGroup(String, PendingRequestID)

    /// Topics were created, changed or deleted.
    case topicsChanged(any GroupTopics, Set<TopicID>)
    case settingsChanged(GroupSettings)
    /// `nextDeadline` has been reached.
    case tick
}

/// A member's client id and host, for display.
package struct ClientIdentity: Equatable, Sendable {
    /// Truncated to 200 characters.
    package let clientID: String
    /// The remote address with its port: `10.0.0.7:50312`, or `[::1]:50312`.
    package let host: String

    package init(clientID: String = "", host: String = "") {
        self.clientID = String(String.UnicodeScalarView(clientID.unicodeScalars.prefix(200)))
        self.host = host
    }

    /// The host as Java prints it, which Kafka's tools expect: `/10.0.0.7`, or `/0:0:0:0:0:0:0:1`.
    package var kafkaHost: String {
        guard let port = host.lastIndex(of: ":") else { return host }
        let address: String = host[..<port].filter { $0 != "[" && $0 != "]" }
        // This includes IPv4-mapped IPv6 addresses.
        if address.contains("." as Character), let last = address.split(separator: ":").last {
            return "/\(last)"
        }
        let fields = address.split(separator: ":", omittingEmptySubsequences: false)
        guard let gap = fields.firstIndex(of: "") else { return "/\(address)" }
        var full = fields.filter { !$0.isEmpty }
        full.insert(contentsOf: repeatElement("0", count: max(0, 8 - full.count)), at: gap)
        return "/" + full.joined(separator: ":")
    }
}

/// A ConsumerGroupHeartbeat request (KIP-848); `nil` fields are unchanged.
package struct MemberHeartbeat: Equatable, Sendable {
    /// Joins the group, without partitions.
    package static let joining: Int32 = 0
    /// Leaves the group permanently.
    package static let leaving: Int32 = -1
    /// Leaves temporarily, to return with the same instance id.
    package static let leavingTemporarily: Int32 = -2

    package var group: String
    /// May be empty when joining, in which case the coordinator generates an id.
    package var member: String
    package var epoch: Int32
    package var instance: String?
    package var rack: String?
    package var client = ClientIdentity()
    package var sessionTimeout: Duration?
    package var rebalanceTimeout: Duration?
    package var topics: [String]?
    /// A regular expression that must match whole topic names; empty for none.
    package var topicPattern: String?
    /// The preferred assignor; empty for the default.
    package var assignor: String?
    /// The client-side assignors that the member can run.
    package var clientAssignors: [String]?
    /// All partitions that the member owns.
    package var owned: [TopicPartition]?

    package init(group: String, member: String, epoch: Int32) {
        self.group = group
        self.member = member
        self.epoch = epoch
    }
}

/// The result of a member's client-side assignor.
package struct ProposedAssignment: Equatable, Sendable {
    package var group: String
    package var member: String
    package var memberEpoch: Int32
    /// As in the `AssignmentTask`.
    package var groupEpoch: Int32
    package var assignments: [String: [TopicPartition]]

    package init(
        group: String, member: String, memberEpoch: Int32, groupEpoch: Int32,
        assignments: [String: [TopicPartition]]
    ) {
        self.group = group
        self.member = member
        self.memberEpoch = memberEpoch
        self.groupEpoch = groupEpoch
        self.assignments = assignments
    }
}

/// The identity that a classic member sends in each request.
package struct ClassicMemberID: Equatable, Sendable {
    package var group: String
    package var member: String
    package var instance: String?
    package var generation: Int32

    package init(group: String, member: String, instance: String? = nil, generation: Int32 = -1) {
        self.group = group
        self.member = member
        self.instance = instance
        self.generation = generation
    }
}

/// An assignor that a classic member supports, with the member's encoded subscription.
package struct ClassicProtocol: Equatable, Sendable {
    package var name: String
    package var metadata: [UInt8]

    package init(name: String, metadata: [UInt8]) {
        self.name = name
        self.metadata = metadata
    }
}

/// A JoinGroup request; responds with `classicJoined` once all members have joined or the rebalance times out.
package struct ClassicJoin: Equatable, Sendable {
    package var id: ClassicMemberID
    package var client = ClientIdentity()
    package var sessionTimeout: Duration
    package var rebalanceTimeout: Duration
    /// `consumer` for all consumers.
    package var protocolType: String
    /// In order of preference.
    package var protocols: [ClassicProtocol]
    /// Whether a new dynamic member must first obtain a member id and rejoin with it (KIP-394).
    package var requiresKnownMemberID: Bool

    package init(
        id: ClassicMemberID, sessionTimeout: Duration, rebalanceTimeout: Duration,
        protocolType: String, protocols: [ClassicProtocol], requiresKnownMemberID: Bool = true
    ) {
        self.id = id
        self.sessionTimeout = sessionTimeout
        self.rebalanceTimeout = rebalanceTimeout
        self.protocolType = protocolType
        self.protocols = protocols
        self.requiresKnownMemberID = requiresKnownMemberID
    }
}

/// A SyncGroup request; responds with `classicSynced` once the leader has sent the assignment.
package struct ClassicSync: Equatable, Sendable {
    package var id: ClassicMemberID
    /// Checked if given.
    package var protocolType: String?
    package var protocolName: String?
    /// From the leader only, by member id.
    package var assignments: [String: [UInt8]]

    package init(
        id: ClassicMemberID, protocolType: String? = nil, protocolName: String? = nil,
        assignments: [String: [UInt8]] = [:]
    ) {
        self.id = id
        self.protocolType = protocolType
        self.protocolName = protocolName
        self.assignments = assignments
    }
}

/// A request to commit offsets.
package struct OffsetCommitRequest: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var partition: TopicPartition
        package var offset: Offset
        package var leaderEpoch: LeaderEpoch?
        package var metadata: String

        package init(
            partition: TopicPartition, offset: Offset, leaderEpoch: LeaderEpoch? = nil,
            metadata: String = ""
        ) {
            self.partition = partition
            self.offset = offset
            self.leaderEpoch = leaderEpoch
            self.metadata = metadata
        }
    }

    package var group: String
    /// Empty for a non-member, which may commit only while the group is empty.
    package var member: String
    package var instance: String?
    /// The member epoch or classic generation; negative for a non-member.
    package var epoch: Int32
    package var entries: [Entry]
    /// Whether to accept what only Kafka's protocol allows.
    ///
    /// That is the empty group id, negative offsets, and partitions that the member does not own.
    package var followsKafkaRules: Bool

    package init(
        group: String, member: String = "", instance: String? = nil, epoch: Int32 = -1,
        entries: [Entry], followsKafkaRules: Bool = false
    ) {
        self.group = group
        self.member = member
        self.instance = instance
        self.epoch = epoch
        self.entries = entries
        self.followsKafkaRules = followsKafkaRules
    }
}
