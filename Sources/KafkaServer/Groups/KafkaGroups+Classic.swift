import BrokerServices
import Coordination
import Essentials
import Groups
import KafkaWire
import NIOCore
import NodeCore

/// The classic group protocol: `JoinGroup`, `SyncGroup`, `Heartbeat` and `LeaveGroup`.
extension KafkaGroups {
    func joinGroup(_ request: Kafka.JoinGroup.Request, for call: KafkaCall<Kafka.JoinGroup>) {
        let version = call.version
        let join = ClassicJoin(request, version: version, from: ClientIdentity(call.caller))
        groups.awaitRebalance(
            of: request.groupID, naming: join.namedTopics,
            call.forWaitingService { [member = join.id.member] result in
                call.respond(Kafka.JoinGroup.Response(result, member: member, version: version))
            }
        ) { .classicJoin(join, $0) }
    }

    func syncGroup(_ request: Kafka.SyncGroup.Request, for call: KafkaCall<Kafka.SyncGroup>) {
        let sync = ClassicSync(
            id: ClassicMemberID(
                group: request.groupID, member: request.memberID,
                instance: request.groupInstanceID, generation: request.generationID),
            protocolType: request.protocolType, protocolName: request.protocolName,
            assignments: Dictionary(
                request.assignments.map { ($0.memberID, Array($0.assignment.readableBytesView)) },
                uniquingKeysWith: { $1 }))
        groups.awaitRebalance(
            of: request.groupID, naming: sync.namedTopics,
            call.forWaitingService { call.respond(Kafka.SyncGroup.Response($0)) }
        ) { .classicSync(sync, $0) }
    }

    func heartbeat(_ request: Kafka.Heartbeat.Request, for call: KafkaCall<Kafka.Heartbeat>) {
        let member = ClassicMemberID(
            group: request.groupID, member: request.memberID, instance: request.groupInstanceID,
            generation: request.generationID)
        perform(call, in: request.groupID, as: .membership) {
            .classicHeartbeat(member, $0)
        } completion: { result in
            call.respond(Kafka.Heartbeat.Response(error: result.groupError))
        }
    }

    func leaveGroup(_ request: Kafka.LeaveGroup.Request, for call: KafkaCall<Kafka.LeaveGroup>) {
        typealias Response = Kafka.LeaveGroup.Response
        let group = request.groupID
        // X4: the name is looked up for each member.
        guard request.members.count <= group.maxRepetitions else {
            return call.respond(Response(error: .invalidRequest))
        }
        let isSingle = call.version < 3
        let singleMember = Kafka.LeaveGroup.Request.Member(memberID: request.memberID)
        let members = isSingle ? [singleMember] : request.members
        let parts: ServiceCall<[Result<GroupResponse, Failure>]> = call.forService { result in
            let errors = ((try? result.get()) ?? []).map(\.groupError)
            // Coordinator and authorization errors apply to the whole request, not to single members.
            let error = errors.compactMap(\.self).first {
                isSingle || $0.isCoordinatorError || $0 == .groupAuthorizationFailed
            }
            call.respond(
                Response(
                    error: error,
                    members: zip(members, errors).map { member, error in
                        Response.Member(
                            memberID: member.memberID, groupInstanceID: member.groupInstanceID,
                            error: error)
                    }))
        }
        groups.serveAllLocally(.membership, members.map { _ in group }, parts) {
            index, partition, part in
            let member = members[index]
            partition.perform(part) {
                .leave(
                    group: group, member: member.memberID.isEmpty ? nil : member.memberID,
                    instance: member.groupInstanceID, $0)
            }
        }
    }
}

extension Result<GroupResponse, Failure> {
    var groupError: ErrorCode? {
        if case .failure(let failure) = self { failure.groupCode } else { nil }
    }
}

extension ClassicJoin {
    fileprivate init(
        _ request: Kafka.JoinGroup.Request, version: Int16, from client: ClientIdentity
    ) {
        let session = Duration.milliseconds(request.sessionTimeoutMilliseconds)
        self.init(
            id: ClassicMemberID(
                group: request.groupID, member: request.memberID,
                instance: request.groupInstanceID),
            sessionTimeout: session,
            // Version 0 has no separate rebalance timeout.
            rebalanceTimeout: version == 0
                ? session : .milliseconds(request.rebalanceTimeoutMilliseconds),
            protocolType: request.protocolType,
            protocols: request.protocols.map {
                ClassicProtocol(name: $0.name, metadata: Array($0.metadata.readableBytesView))
            },
            requiresKnownMemberID: version >= 4)
        self.client = client
    }
}

extension Kafka.JoinGroup.Response {
    /// - Parameter member: the member id in the request.
    fileprivate init(_ result: Result<GroupResponse, Failure>, member: String, version: Int16) {
        switch result {
        case .success(.classicJoined(let joined)):
            // Earlier versions have no `skipAssignment`, so the leader is treated as an ordinary member.
            let isHidden = joined.skipsAssignment && version < 9
            self.init(
                generationID: joined.generation, protocolType: joined.protocolType,
                protocolName: joined.protocolName, leader: isHidden ? "" : joined.leader,
                skipAssignment: joined.skipsAssignment, memberID: joined.member,
                members: isHidden
                    ? []
                    : joined.members.map {
                        Member(
                            memberID: $0.id, groupInstanceID: $0.instance,
                            metadata: ByteBuffer(bytes: $0.metadata))
                    })
        case .success(.classicMemberID(let id)):
            self.init(error: .memberIDRequired, memberID: id)
        case .success:
            // The coordinator has no other response to a join.
            self.init(error: .unknownServerError, memberID: member)
        case .failure(let failure):
            self.init(error: failure.groupCode, memberID: member)
        }
    }
}

extension Kafka.SyncGroup.Response {
    fileprivate init(_ result: Result<GroupResponse, Failure>) {
        switch result {
        case .success(.classicSynced(let synced)):
            self.init(
                protocolType: synced.protocolType, protocolName: synced.protocolName,
                assignment: ByteBuffer(bytes: synced.assignment))
        case .success:
            // The coordinator has no other response to a sync.
            self.init(error: .unknownServerError)
        case .failure(let failure):
            // Clients do not expect COORDINATOR_LOAD_IN_PROGRESS here, but rejoin after REBALANCE_IN_PROGRESS.
            let code = failure.groupCode
            self.init(error: code == .coordinatorLoadInProgress ? .rebalanceInProgress : code)
        }
    }
}
