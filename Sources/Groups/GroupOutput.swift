package import Coordination
package import Essentials

/// The effects of a step.
package struct GroupOutput: Sendable {
    /// To be appended to the log as one batch, before those of later steps.
    package var records: [GroupRecord] = []
    /// To be sent once `records` and all earlier records are committed.
    package var responses: [(call: PendingRequestID, result: Result<GroupResponse, Failure>)] = []
    /// Events for members with a stream, to be sent in order under the same condition.
    package var events: [(stream: MemberStream, event: MemberEvent)] = []

    package init() {}
}

/// The response to a successful request.
package enum GroupResponse: Equatable, Sendable {
    case heartbeat(MemberHeartbeatResponse)
    /// The id with which a new classic member must rejoin (`MEMBER_ID_REQUIRED`).
    case classicMemberID(String)
    case classicJoined(ClassicJoinResponse)
    case classicSynced(ClassicSyncResponse)
    /// The error, if any, for each partition in request order.
    case committed([Failure?])
    case done
}

package struct MemberHeartbeatResponse: Equatable, Sendable {
    package var member: String
    package var epoch: Int32
    package var heartbeatInterval: Duration
    /// The member's full assignment; `nil` if unchanged.
    package var assignment: [TopicPartition]?

    package init(
        member: String, epoch: Int32, heartbeatInterval: Duration, assignment: [TopicPartition]?
    ) {
        self.member = member
        self.epoch = epoch
        self.heartbeatInterval = heartbeatInterval
        self.assignment = assignment
    }
}

/// An event sent on a member's stream.
package enum MemberEvent: Equatable, Sendable {
    case assigned(MemberAssignment)
    /// Asks the member to run its client-side assignor and reply with `GroupInput.propose`.
    case assign(AssignmentTask)
    /// The final event: the member was removed or could not join.
    case ended(Failure)
}

package struct MemberAssignment: Equatable, Sendable {
    package var member: String
    package var epoch: Int32
    package var sessionTimeout: Duration
    /// The member's full assignment, with the committed offsets.
    package var partitions: [(partition: TopicPartition, committed: CommittedOffset?)]

    package init(
        member: String, epoch: Int32, sessionTimeout: Duration,
        partitions: [(partition: TopicPartition, committed: CommittedOffset?)]
    ) {
        self.member = member
        self.epoch = epoch
        self.sessionTimeout = sessionTimeout
        self.partitions = partitions
    }

    package static func == (left: Self, right: Self) -> Bool {
        left.member == right.member && left.epoch == right.epoch
            && left.sessionTimeout == right.sessionTimeout
            && left.partitions.elementsEqual(right.partitions) { $0 == $1 }
    }
}

/// The input for a client-side assignor.
package struct AssignmentTask: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package var id: String
        package var instance: String?
        package var rack: String?
        package var topics: [TopicID]
        /// The member's previous target assignment.
        package var partitions: [TopicPartition]

        package init(
            id: String, instance: String?, rack: String?, topics: [TopicID],
            partitions: [TopicPartition]
        ) {
            self.id = id
            self.instance = instance
            self.rack = rack
            self.topics = topics
            self.partitions = partitions
        }
    }

    package var member: String
    package var memberEpoch: Int32
    package var assignor: String
    package var groupEpoch: Int32
    package var members: [Member]
    package var partitions: [TopicPartition]

    package init(
        member: String, memberEpoch: Int32, assignor: String, groupEpoch: Int32,
        members: [Member], partitions: [TopicPartition]
    ) {
        self.member = member
        self.memberEpoch = memberEpoch
        self.assignor = assignor
        self.groupEpoch = groupEpoch
        self.members = members
        self.partitions = partitions
    }
}

/// A JoinGroup response.
package struct ClassicJoinResponse: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package var id: String
        package var instance: String?
        package var metadata: [UInt8]

        package init(id: String, instance: String?, metadata: [UInt8]) {
            self.id = id
            self.instance = instance
            self.metadata = metadata
        }
    }

    package var member: String
    package var generation: Int32
    package var protocolType: String
    package var protocolName: String
    package var leader: String
    /// Empty except for the leader.
    package var members: [Member]
    /// Whether the leader must skip the assignment, because all members keep theirs (KIP-814).
    package var skipsAssignment: Bool

    package init(
        member: String, generation: Int32, protocolType: String, protocolName: String,
        leader: String, members: [Member], skipsAssignment: Bool = false
    ) {
        self.member = member
        self.generation = generation
        self.protocolType = protocolType
        self.protocolName = protocolName
        self.leader = leader
        self.members = members
        self.skipsAssignment = skipsAssignment
    }
}

/// A SyncGroup response.
package struct ClassicSyncResponse: Equatable, Sendable {
    package var protocolType: String
    package var protocolName: String
    package var assignment: [UInt8]

    package init(protocolType: String, protocolName: String, assignment: [UInt8]) {
        self.protocolType = protocolType
        self.protocolName = protocolName
        self.assignment = assignment
    }
}
