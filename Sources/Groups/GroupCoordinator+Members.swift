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
        let id = try hear(request)
        consumers[request.group]?.attach(stream, to: id, &context)
        settle(request.group, speaker: id)
    }

    mutating func heartbeat(_ request: MemberHeartbeat) throws(Failure) -> GroupAnswer {
        guard request.epoch >= 0 else { return try leave(request) }
        let id = try hear(request)
        consumers[request.group]?.renewSession(of: id, &context)
        settle(request.group, speaker: id)
        guard let answer = consumers[request.group]?.answer(to: request, id, context.settings)
        else { throw .unknownMember(id, of: request.group) }
        return .heartbeat(answer)
    }

    /// Applies a heartbeat, creating or upgrading the group on a join, and returns the member id.
    private mutating func hear(_ request: MemberHeartbeat) throws(Failure) -> String {
        try checkGroupName(request.group)
        try checkMemberNames(request.member, request.instance)
        guard request.epoch == MemberHeartbeat.joining else {
            guard consumers[request.group] != nil else {
                throw .unknownMember(request.member, of: request.group)
            }
            try consumers[request.group]?.hear(request, &context)
            return request.member
        }
        context.isGroupNew = isNew(request.group)
        beginGrownTopics(of: request.group)
        if let id = try consumers[request.group]?.join(request, &context) { return id }
        guard let classic = classics[request.group] else {
            var group = ConsumerGroup(name: request.group)
            let id = try group.join(request, &context)
            consumers[request.group] = group
            return id
        }
        // Upgrade the group: the coordinator now also assigns for the classic members.
        try context.admit(classic.growthAsConsumerGroup, to: request.group)
        var group = try ConsumerGroup(classic, context.topics)
        let id = try group.join(request, &context)
        classic.dismissCalls(&context)
        group.awaitClassicMembers(&context)
        classics[request.group] = nil
        consumers[request.group] = group
        return id
    }

    private mutating func leave(_ request: MemberHeartbeat) throws(Failure) -> GroupAnswer {
        let (group, id) = (request.group, request.member)
        try checkGroupName(group)
        try checkMemberNames(id, request.instance)
        guard request.epoch >= MemberHeartbeat.leavingForAWhile else {
            throw Failure(.invalidRequest, "there is no member epoch \(request.epoch)")
        }
        guard let member = try consumers[group]?.member(id, instance: request.instance) else {
            throw .unknownMember(id, of: group)
        }
        if request.epoch == MemberHeartbeat.leavingForAWhile, member.instance != nil {
            consumers[group]?.stepAside(id, &context)
        } else {
            consumers[group]?.end(id, because: .hasLeft(id, group), &context)
        }
        settle(group)
        return .heartbeat(
            HeartbeatAnswer(
                member: id, epoch: request.epoch,
                heartbeatInterval: context.settings.heartbeatInterval, assignment: nil))
    }

    mutating func leave(
        _ group: String, member: String?, instance: String?
    ) throws(Failure) -> GroupAnswer {
        try checkGroupName(group)
        try checkMemberNames(member, instance)
        let holder = instance.flatMap {
            consumers[group]?.instances[$0] ?? classics[group]?.instances[$0]
        }
        guard let id = member ?? holder else { throw .unknownMember(instance ?? "", of: group) }
        if let instance, let holder, holder != id { throw .fencedInstance(instance, of: group) }
        let isKnown =
            consumers[group]?.members[id] != nil || classics[group]?.members[id] != nil
            || classics[group]?.newcomers.contains(id) == true
        guard isKnown else { throw .unknownMember(id, of: group) }
        consumers[group]?.end(id, because: .hasLeft(id, group), &context)
        classics[group]?.end(id, because: .hasLeft(id, group), &context)
        settle(group)
        return .done
    }

    mutating func take(_ proposal: ProposedAssignment) throws(Failure) -> GroupAnswer {
        try checkGroupName(proposal.group)
        try checkMemberNames(proposal.member)
        guard consumers[proposal.group] != nil else {
            throw .unknownMember(proposal.member, of: proposal.group)
        }
        try consumers[proposal.group]?.take(proposal, &context)
        settle(proposal.group)
        return .done
    }
}

// MARK: - Kafka's classic protocol

extension GroupCoordinator {
    /// - Returns: `nil` if the response is already in the output, or waits for other members.
    mutating func join(
        _ request: ClassicJoin, _ call: CallNumber
    ) throws(Failure) -> GroupAnswer? {
        let (name, id) = (request.id.group, request.id)
        try checkGroupName(name)
        try checkMemberNames(id.member, id.instance)
        context.isGroupNew = isNew(name)
        if consumers[name]?.members.isEmpty == false {
            if id.member.isEmpty, id.instance == nil, request.requiresKnownMemberID {
                return .classicMemberID(context.newMemberID(for: request.client))
            }
            guard let joined = try consumers[name]?.join(request, &context) else { return nil }
            settle(name, speaker: joined.member)
            return .classicJoined(joined)
        }
        if classics[name] != nil {
            try classics[name]?.join(request, call, &context)
        } else {
            beginGrownTopics(of: name)
            var group = ClassicGroup(name: name, head: consumers[name]?.head ?? GroupHead())
            try group.join(request, call, &context)
            consumers[name] = nil
            classics[name] = group
        }
        settle(name)
        return nil
    }

    /// - Returns: `nil` if the response is already in the output, or waits for the leader's assignment.
    mutating func sync(
        _ request: ClassicSync, _ call: CallNumber
    ) throws(Failure) -> GroupAnswer? {
        try check(request.id)
        if let synced = try consumers[request.id.group]?.sync(request, &context) { return synced }
        try classics[request.id.group]?.sync(request, call, &context)
        settle(request.id.group)
        return nil
    }

    mutating func heartbeat(_ id: ClassicMemberID) throws(Failure) -> GroupAnswer? {
        try check(id)
        if let answer = try consumers[id.group]?.heartbeat(id, &context) { return answer }
        return try classics[id.group]?.heartbeat(id, &context)
    }

    private func check(_ id: ClassicMemberID) throws(Failure) {
        try checkGroupName(id.group)
        try checkMemberNames(id.member, id.instance)
        guard consumers[id.group] != nil || classics[id.group] != nil else {
            throw .unknownMember(id.member, of: id.group)
        }
    }
}
