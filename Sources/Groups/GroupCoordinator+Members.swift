import Coordination
import Essentials

extension GroupCoordinator {
    /// Handles a member that joins or reconnects with a stream.
    mutating func join(
        _ request: MemberHeartbeat, _ stream: ConsumerGroup.OpenStream
    ) throws(Failure) {
        guard request.epoch >= 0 else {
            throw Failure(
                .invalidRequest, "a stream cannot be opened with a negative member epoch")
        }
        let id = try applyHeartbeat(request)
        consumerGroups[request.group]?.attach(stream, to: id, &context)
        finishStep(request.group, requester: id)
    }

    mutating func heartbeat(_ request: MemberHeartbeat) throws(Failure) -> GroupResponse {
        guard request.epoch >= 0 else { return try leave(request) }
        let id = try applyHeartbeat(request)
        consumerGroups[request.group]?.renewSession(of: id, &context)
        finishStep(request.group, requester: id)
        guard
            let response = consumerGroups[request.group]?.response(
                to: request, id, context.settings)
        else { throw .unknownMember(id, of: request.group) }
        return .heartbeat(response)
    }

    /// Applies a heartbeat, creating or upgrading the group on a join, and returns the member id.
    private mutating func applyHeartbeat(_ request: MemberHeartbeat) throws(Failure) -> String {
        try checkGroupName(request.group)
        try checkMemberNames(request.member, request.instance)
        guard request.epoch == MemberHeartbeat.joining else {
            guard consumerGroups[request.group] != nil else {
                throw .unknownMember(request.member, of: request.group)
            }
            try consumerGroups[request.group]?.applyHeartbeat(request, &context)
            return request.member
        }
        context.isGroupNew = isNew(request.group)
        initializeOffsetsOfNewPartitions(of: request.group)
        if let id = try consumerGroups[request.group]?.join(request, &context) { return id }
        guard let classic = classicGroups[request.group] else {
            var group = ConsumerGroup(name: request.group)
            let id = try group.join(request, &context)
            consumerGroups[request.group] = group
            return id
        }
        // Upgrade the group: the coordinator now also assigns for the classic members.
        try context.admit(classic.additionalBytesAfterUpgrade, to: request.group)
        var group = try ConsumerGroup(classic, context.topics)
        let id = try group.join(request, &context)
        classic.failParkedRequests(&context)
        group.awaitClassicMembers(&context)
        classicGroups[request.group] = nil
        consumerGroups[request.group] = group
        return id
    }

    private mutating func leave(_ request: MemberHeartbeat) throws(Failure) -> GroupResponse {
        let (group, id) = (request.group, request.member)
        try checkGroupName(group)
        try checkMemberNames(id, request.instance)
        guard request.epoch >= MemberHeartbeat.leavingTemporarily else {
            throw Failure(.invalidRequest, "there is no member epoch \(request.epoch)")
        }
        guard let member = try consumerGroups[group]?.member(id, instance: request.instance) else {
            throw .unknownMember(id, of: group)
        }
        if request.epoch == MemberHeartbeat.leavingTemporarily, member.instance != nil {
            consumerGroups[group]?.markAbsent(id, &context)
        } else {
            consumerGroups[group]?.removeAndRebalance(id, because: .memberLeft(id, group), &context)
        }
        finishStep(group)
        return .heartbeat(
            MemberHeartbeatResponse(
                member: id, epoch: request.epoch,
                heartbeatInterval: context.settings.heartbeatInterval, assignment: nil))
    }

    mutating func leave(
        _ group: String, member: String?, instance: String?
    ) throws(Failure) -> GroupResponse {
        try checkGroupName(group)
        try checkMemberNames(member, instance)
        let holder = instance.flatMap {
            consumerGroups[group]?.memberIDsByInstance[$0]
                ?? classicGroups[group]?.memberIDsByInstance[$0]
        }
        guard let id = member ?? holder else { throw .unknownMember(instance ?? "", of: group) }
        if let instance, let holder, holder != id { throw .fencedInstance(instance, of: group) }
        let isKnown =
            consumerGroups[group]?.members[id] != nil || classicGroups[group]?.members[id] != nil
            || classicGroups[group]?.pendingMembers.contains(id) == true
        guard isKnown else { throw .unknownMember(id, of: group) }
        consumerGroups[group]?.removeAndRebalance(id, because: .memberLeft(id, group), &context)
        classicGroups[group]?.removeAndRebalance(id, because: .memberLeft(id, group), &context)
        finishStep(group)
        return .done
    }

    mutating func applyProposal(_ proposal: ProposedAssignment) throws(Failure) -> GroupResponse {
        try checkGroupName(proposal.group)
        try checkMemberNames(proposal.member)
        guard consumerGroups[proposal.group] != nil else {
            throw .unknownMember(proposal.member, of: proposal.group)
        }
        try consumerGroups[proposal.group]?.installTarget(proposal, &context)
        finishStep(proposal.group)
        return .done
    }
}

// MARK: - Kafka's classic protocol

extension GroupCoordinator {
    /// - Returns: `nil` if the response is already in the output, or waits for other members.
    mutating func join(
        _ request: ClassicJoin, _ call: PendingRequestID
    ) throws(Failure) -> GroupResponse? {
        let (name, id) = (request.id.group, request.id)
        try checkGroupName(name)
        try checkMemberNames(id.member, id.instance)
        context.isGroupNew = isNew(name)
        if consumerGroups[name]?.members.isEmpty == false {
            if id.member.isEmpty, id.instance == nil, request.requiresKnownMemberID {
                return .classicMemberID(context.newMemberID(for: request.client))
            }
            guard let joined = try consumerGroups[name]?.join(request, &context) else { return nil }
            finishStep(name, requester: joined.member)
            return .classicJoined(joined)
        }
        if classicGroups[name] != nil {
            try classicGroups[name]?.join(request, call, &context)
        } else {
            initializeOffsetsOfNewPartitions(of: name)
            var group = ClassicGroup(
                name: name, metadata: consumerGroups[name]?.metadata ?? GroupMetadata())
            try group.join(request, call, &context)
            consumerGroups[name] = nil
            classicGroups[name] = group
        }
        finishStep(name)
        return nil
    }

    /// - Returns: `nil` if the response is already in the output, or waits for the leader's assignment.
    mutating func sync(
        _ request: ClassicSync, _ call: PendingRequestID
    ) throws(Failure) -> GroupResponse? {
        try check(request.id)
        if let synced = try consumerGroups[request.id.group]?.sync(request, &context) {
            return synced
        }
        try classicGroups[request.id.group]?.sync(request, call, &context)
        finishStep(request.id.group)
        return nil
    }

    mutating func heartbeat(_ id: ClassicMemberID) throws(Failure) -> GroupResponse? {
        try check(id)
        if let response = try consumerGroups[id.group]?.heartbeat(id, &context) { return response }
        return try classicGroups[id.group]?.heartbeat(id, &context)
    }

    private func check(_ id: ClassicMemberID) throws(Failure) {
        try checkGroupName(id.group)
        try checkMemberNames(id.member, id.instance)
        guard consumerGroups[id.group] != nil || classicGroups[id.group] != nil else {
            throw .unknownMember(id.member, of: id.group)
        }
    }
}
