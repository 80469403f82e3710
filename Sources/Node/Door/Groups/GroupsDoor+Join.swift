internal import Essentials
internal import Groups
internal import NIOCore
internal import Protocol
internal import RPC

extension GroupsDoor {
    /// Makes the client a member for as long as its stream is open.
    func join(_ request: WireJoinGroupRequest, _ call: ServerCall) {
        findCoordinator(of: request.group, for: call) { coordinator throws(Failure) in
            let records =
                request.hasRecords
                ? MemberRecords(
                    request.records, near: !request.rack.isEmpty, for: call, partitions: partitions)
                : nil
            let member = MemberConnection(
                call, records: records, streams: groups.memberStreams, metadata: groups.metadata)
            switch coordinator {
            case .here(let partition):
                member.join(
                    MemberHeartbeat(request, call, TopicNames(groups.metadata.current)),
                    releasesAtOnce: request.releasesAtOnce, at: partition)
            case .elsewhere(let broker):
                var request = request
                // This broker reads the member's records itself, so the coordinator is not asked for them.
                request.clearRecords()
                try member.join(request, at: broker, by: peers)
            }
        }
    }
}

extension MemberHeartbeat {
    fileprivate init(_ request: WireJoinGroupRequest, _ call: ServerCall, _ names: TopicNames) {
        self.init(group: request.group, member: request.memberID, epoch: request.memberEpoch)
        instance = request.instanceID.isEmpty ? nil : request.instanceID
        rack = request.rack.isEmpty ? nil : request.rack
        let mayBeNode = call.caller.isNode || call.caller.proof == .unproved
        client = ClientIdentity(
            clientID: call.caller.clientID ?? "",
            host: (mayBeNode ? call.header(BrokerPeers.callerHeader) : nil) ?? call.caller.address)
        if request.sessionTimeoutMs > 0 { sessionTimeout = .milliseconds(request.sessionTimeoutMs) }
        if request.rebalanceTimeoutMs > 0 {
            rebalanceTimeout = .milliseconds(request.rebalanceTimeoutMs)
        }
        // Who comes back may leave out what has not changed.
        let isBack = request.memberEpoch > 0
        if !isBack || !request.topics.isEmpty || !request.topicPattern.isEmpty {
            topics = request.topics
            topicPattern = request.topicPattern
        }
        if !isBack || !request.assignor.isEmpty || !request.ownAssignors.isEmpty {
            assignor = request.assignor
            ownAssignors = request.ownAssignors
        }
        if isBack { owned = names.partitions(request.owned) }
    }
}
