import BrokerServices
import DataProtos
import Essentials
import Groups
import NIOCore
import NodeCore
import RPC

extension GroupsHandler {
    /// Joins the client to a group for as long as its stream is open.
    func join(_ request: WireJoinGroupRequest, _ call: ServerCall) {
        let access = GroupAccess(
            .membership, request.group, topics: request.topics, pattern: request.topicPattern)
        findCoordinator(for: access, call) { coordinator throws(Failure) in
            let records =
                request.hasRecords
                ? MemberRecords(
                    request.records, prefersNearby: !request.rack.isEmpty, for: call,
                    partitions: partitions)
                : nil
            let member = MemberConnection(
                call, group: request.group, records: records, groups: groups
            ) { [group = request.group, isStatic = !request.instanceID.isEmpty] member in
                if isStatic { remove(member, from: group, on: call.eventLoop) }
            }
            switch coordinator {
            case .local(let partition):
                member.join(
                    MemberHeartbeat(request, call, TopicNames(groups.metadata.current)),
                    revokesImmediately: request.revokeImmediately, at: partition)
            case .remote(let broker):
                var request = request
                // This broker reads the member's records itself, so the coordinator is not asked for them.
                request.clearRecords()
                try member.join(request, at: broker, by: peers)
            }
        }
    }

    /// Removes a static member, whose partitions would otherwise stay reserved until its session expires.
    private func remove(_ member: String, from group: String, on eventLoop: any EventLoop) {
        let call = ServiceCall<GroupResponse>(node: groups, on: eventLoop) { _ in }
        groups.coordinators.serve(group, call) { state throws(Failure) in
            try state.perform(call) { .leave(group: group, member: member, instance: nil, $0) }
        } ifRemote: { broker, call in
            var request = WireLeaveGroupRequest()
            (request.group, request.memberID) = (group, member)
            peers.send(
                request, to: broker, MethodPath.groups + "Leave", timeout: .seconds(10), for: call
            ) {
                (_: WireLeaveGroupResponse) in GroupResponse.done
            }
        }
    }
}

extension MemberHeartbeat {
    fileprivate init(_ request: WireJoinGroupRequest, _ call: ServerCall, _ names: TopicNames) {
        self.init(group: request.group, member: request.memberID, epoch: request.memberEpoch)
        instance = request.instanceID.isEmpty ? nil : request.instanceID
        rack = request.rack.isEmpty ? nil : request.rack
        let mayBeNode = call.caller.isNode || call.caller.authentication == .unauthenticated
        client = ClientIdentity(
            clientID: call.caller.clientID ?? "",
            host: (mayBeNode ? call.header(BrokerPeers.callerHeader) : nil) ?? call.caller.address)
        if request.sessionTimeoutMs > 0 { sessionTimeout = .milliseconds(request.sessionTimeoutMs) }
        if request.rebalanceTimeoutMs > 0 {
            rebalanceTimeout = .milliseconds(request.rebalanceTimeoutMs)
        }
        // A rejoining member may omit unchanged fields.
        let isRejoining = request.memberEpoch > 0
        if !isRejoining || !request.topics.isEmpty || !request.topicPattern.isEmpty {
            topics = request.topics
            topicPattern = request.topicPattern
        }
        if !isRejoining || !request.assignor.isEmpty || !request.clientAssignors.isEmpty {
            assignor = request.assignor
            clientAssignors = request.clientAssignors
        }
        if isRejoining { owned = names.partitions(request.owned) }
    }
}
