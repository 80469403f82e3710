internal import Coordination
internal import Essentials

/// The most topics that a member may name, and the most characters of their names.
private let maxTopics = 10_000
private let maxTopicBytes = 128 << 10
private let maxOwnAssignors = 20
/// The most that the subscriptions of a group's members take together: they are written whenever the partitions are
/// shared out.
private let maxSubscriptionBytes = 16 << 20

extension ConsumerGroup {
    /// A member joins, or begins anew, without partitions.
    ///
    /// - Returns: its id.
    mutating func join(
        _ request: MemberHeartbeat, _ context: inout StepContext
    ) throws(Failure) -> String {
        let id =
            request.member.isEmpty ? context.newMemberID(for: request.client) : request.member
        let predecessor = try predecessor(of: id, instance: request.instance, context)
        if predecessor == nil, members.count >= context.settings.maxGroupSize {
            throw .groupIsFull(name, limit: members.count)
        }
        var member =
            predecessor.flatMap { members[$0] }
            ?? GroupMember(
                sessionTimeout: context.settings.sessionTimeout,
                rebalanceTimeout: context.settings.rebalanceTimeout)
        let old = predecessor == nil ? nil : member.subscription
        try member.update(with: request, context)
        try check(member.subscription, insteadOf: old)
        member.instance = request.instance
        member.client = request.client
        member.protocols = []
        member.assigned = []
        member.revoking = []
        member.isAway = false

        try checkGrowth(to: member, from: predecessor.flatMap { members[$0] }, &context)
        admit(id, member, after: predecessor, &context)
        return id
    }

    /// Refuses a member that does not fit the limit on groups, with the partitions of the topics that it adds.
    func checkGrowth(
        to new: GroupMember, from old: GroupMember?, _ context: inout StepContext
    ) throws(Failure) {
        var growth = new.footprintInConsumerGroup - (old?.footprintInConsumerGroup ?? 0)
        if subscriptions[new.subscription] == nil {
            for name in new.subscription.topics {
                guard let topic = context.topics.topic(named: name), sharedTopics[topic.id] == nil
                else { continue }
                growth += topic.partitionCount * Footprint.partition
            }
        }
        try context.admit(growth, to: name)
    }

    /// Keeps all that the members subscribe to within bounds, and what it takes to compare a topic's name with all
    /// their patterns.
    private func check(_ new: Subscription, insteadOf old: Subscription?) throws(Failure) {
        guard subscriptionBytes + new.byteCount - (old?.byteCount ?? 0) <= maxSubscriptionBytes
        else {
            throw Failure(
                .invalidRequest,
                "the members of group '\(name)' name topics with \(subscriptionBytes) bytes already, and more "
                    + "than \(maxSubscriptionBytes) are not allowed; subscribe by a pattern instead"
            )
        }
        let text = new.pattern
        guard !text.isEmpty, !subscriptions.keys.contains(where: { $0.pattern == text }) else {
            return
        }
        let known = subscriptions.values.reduce(0) { $0 + ($1.pattern?.cost ?? 0) }
        guard try TopicPattern(text).cost + known <= PatternParser.maxInstructions else {
            throw Failure(
                .invalidRegularExpression,
                "the members of group '\(name)' have too many or too long patterns already; let them use "
                    + "the same one")
        }
    }

    /// Gives a member that joins its place, which may be another's.
    mutating func admit(
        _ id: String, _ member: GroupMember, after predecessor: String?,
        _ context: inout StepContext
    ) {
        let old = predecessor.flatMap { members[$0] }
        if let predecessor {
            remove(predecessor, because: .replaced(predecessor, by: id, in: name), &context)
        }
        insert(id, member)
        if old.map({ $0.wantsOther(than: member) }) ?? true { beginEpoch() }
        beginEpoch(of: id)
        if let epoch = members[id]?.epoch { members[id]?.knownEpoch = epoch }
        changes.unsettled.append(id)
    }

    /// The member whose place the new one takes: itself, or the one before it with its instance id.
    func predecessor(
        of id: String, instance: String?, _ context: StepContext
    ) throws(Failure) -> String? {
        if let known = members[id] {
            guard known.instance == instance else {
                throw Failure(
                    .invalidRequest,
                    "group '\(name)' has a member '\(id)' with another instance id; "
                        + "join with another member id")
            }
            return id
        }
        guard let instance, let holder = instances[instance] else { return nil }
        // A classic member does not say that it will come back, so it is replaced without being asked.
        guard
            members[holder].map({ $0.isAway || $0.isClassic }) == true
                || context.breaks(.instanceTakenFromLiving)
        else { throw .unreleasedInstance(instance, of: name) }
        return holder
    }

    /// A member is heard of, by a heartbeat or a new stream: it says what it has, and what it wants.
    mutating func hear(
        _ request: MemberHeartbeat, _ context: inout StepContext
    ) throws(Failure) {
        let id = request.member
        let known = try checkEpoch(request.epoch, of: id, instance: request.instance)
        guard !known.isClassic else {
            throw Failure(
                .fencedMemberEpoch,
                "member '\(id)' has joined group '\(name)' by the classic protocol; join again with epoch 0"
            )
        }
        let owned = request.owned.map { Set($0) }
        if request.epoch < known.epoch, streams[id] == nil {
            // Its answer was lost, if it has nothing but what it had before.
            guard let owned, owned.isSubset(of: known.assigned.union(known.revoking)) else {
                throw .fencedEpoch(request.epoch, of: id, now: known.epoch)
            }
        }
        var member = known
        try member.update(with: request, context)
        if member.subscription != known.subscription {
            try check(member.subscription, insteadOf: known.subscription)
        }
        member.isAway = false
        if member != known {
            try checkGrowth(to: member, from: known, &context)
            update(id, to: member)
        }
        members[id]?.knownEpoch = request.epoch
        changes.unsettled.append(id)

        if request.epoch == known.epoch || context.breaks(.oldReportsRelease) {
            if let report = owned ?? earlyReports[id] { confirm(report, by: id, &context) }
            earlyReports[id] = nil
        } else if streams[id] == nil {
            // Partitions may be on their way to the member. If it names its newest epoch next time and says
            // nothing of partitions, this is still what it has.
            earlyReports[id] = owned
        }
    }

    /// - Throws: `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID` or `FENCED_MEMBER_EPOCH`.
    @discardableResult
    func checkEpoch(
        _ epoch: Int32, of id: String, instance: String? = nil
    ) throws(Failure) -> GroupMember {
        let member = try member(id, instance: instance)
        guard epoch <= member.epoch, epoch >= member.knownEpoch else {
            throw .fencedEpoch(epoch, of: id, now: member.epoch)
        }
        return member
    }

    /// - Throws: `UNKNOWN_MEMBER_ID` or `FENCED_INSTANCE_ID`.
    func member(_ id: String, instance: String?) throws(Failure) -> GroupMember {
        if let instance, let holder = instances[instance], holder != id {
            throw .fencedInstance(instance, of: name)
        }
        guard let member = members[id] else { throw .unknownMember(id, of: name) }
        return member
    }

    // MARK: Sessions

    /// The member is alive for as long as the stream is open.
    mutating func attach(_ open: OpenStream, to id: String, _ context: inout StepContext) {
        if let old = streams.updateValue(open, forKey: id), old.stream != open.stream {
            context.streams[old.stream] = nil
            context.output.events.append(
                (old.stream, .ended(.replaced(id, by: id, in: name))))
        }
        context.streams[open.stream] = memberName(id)
        context.deadlines.cancel(.session(memberName(id)))
        earlyReports[id] = nil
        // What the member has sent on another connection may still arrive. By the new epoch an old commit is told
        // from the newer ones, which it must not undo.
        beginEpoch(of: id)
        if let epoch = members[id]?.epoch { streams[id]?.firstEpoch = epoch }
        changes.told.insert(id)
        changes.unsettled.append(id)
    }

    /// The member has to be heard of again within its session.
    func renewSession(of id: String, _ context: inout StepContext) {
        guard let member = members[id], streams[id] == nil else { return }
        context.deadlines.set(
            .session(memberName(id)), to: context.now + member.sessionTimeout)
    }

    mutating func streamEnded(_ id: String, isGone: Bool, _ context: inout StepContext) {
        guard streams.removeValue(forKey: id) != nil, let member = members[id] else { return }
        if !isGone {
            renewSession(of: id, &context)
        } else if member.instance == nil {
            end(id, because: .unknownMember(id, of: name), &context)
        } else {
            stepAside(id, &context)
        }
    }

    /// A static member is gone, and its partitions wait for the next process with its instance id.
    mutating func stepAside(_ id: String, _ context: inout StepContext) {
        guard let member = members[id] else { return }
        if let open = streams.removeValue(forKey: id) {
            context.streams[open.stream] = nil
            context.output.events.append((open.stream, .ended(.hasLeft(id, name))))
        }
        members[id]?.isAway = true
        changes.members.insert(id)
        confirm([], by: id, &context)
        if member.target != member.assigned { changes.unsettled.append(id) }
        renewSession(of: id, &context)
    }

    mutating func sessionEnded(_ id: String, _ context: inout StepContext) {
        guard !context.breaks(.sessionsNeverEnd) else { return renewSession(of: id, &context) }
        end(id, because: .unknownMember(id, of: name), &context)
    }

    /// The member has not given up its partitions in time.
    mutating func rebalanceTimedOut(_ id: String, _ context: inout StepContext) {
        guard let member = members[id],
            !member.revoking.isEmpty || member.isClassic && hasToRejoin(member, context.topics)
        else { return }
        let reason = Failure(
            .fencedMemberEpoch,
            "member '\(id)' did not give up \(member.revoking.count) partitions within its rebalance "
                + "timeout of \(member.timeToGiveUp.milliseconds) ms; join again with epoch 0, and ask "
                + "for a longer one if it needs it")
        end(id, because: reason, &context)
    }

    /// What a heartbeat gets, after `settle`.
    func answer(to request: MemberHeartbeat, _ id: String, _ settings: GroupSettings)
        -> HeartbeatAnswer?
    {
        guard let member = members[id] else { return nil }
        let isNews =
            request.epoch != member.epoch || !member.revoking.isEmpty
            || request.owned.map { Set($0) != member.assigned } == true
        return HeartbeatAnswer(
            member: id, epoch: member.epoch, heartbeatInterval: settings.heartbeatInterval,
            // A stream brings it by an event. If that has a newer epoch, what the member said that it has did not
            // count: it says so again once it has heard of the event.
            assignment: isNews && streams[id] == nil ? member.assigned.sorted() : nil)
    }
}

extension GroupMember {
    /// Takes what the member says of itself and its wishes.
    ///
    /// - Throws: what is wrong with them.
    mutating func update(
        with request: MemberHeartbeat, _ context: StepContext
    ) throws(Failure) {
        if let rack = request.rack {
            try checkMemberNames(rack)
            self.rack = rack.isEmpty ? nil : rack
        }
        if let timeout = request.sessionTimeout {
            try context.checkSessionTimeout(timeout)
            sessionTimeout = timeout
        }
        if let timeout = request.rebalanceTimeout {
            guard timeout > .zero else {
                throw Failure(.invalidRequest, "the rebalance timeout has to be above 0")
            }
            rebalanceTimeout = timeout
        }
        if let topics = request.topics {
            guard topics.count <= maxTopics,
                topics.reduce(0, { $0 + $1.utf8.count }) <= maxTopicBytes
            else {
                throw Failure(
                    .invalidRequest,
                    "a member names at most \(maxTopics) topics, with \(maxTopicBytes) characters "
                        + "together; subscribe by a pattern instead")
            }
            subscription.topics = Set(topics).sorted()
        }
        if let pattern = request.topicPattern, pattern != subscription.pattern {
            if !pattern.isEmpty { _ = try TopicPattern(pattern) }
            subscription.pattern = pattern
        }
        if let assignors = request.ownAssignors {
            guard assignors.count <= maxOwnAssignors else {
                throw Failure(
                    .invalidRequest,
                    "a member lists at most \(maxOwnAssignors) assignors of its own")
            }
            for name in assignors { try checkMemberNames(name) }
            ownAssignors = assignors
        }
        if let assignor = request.assignor { self.assignor = assignor }
        guard
            assignor.isEmpty || Assignor(rawValue: assignor) != nil
                || ownAssignors.contains(assignor)
        else {
            let known = Assignor.allCases.map(\.rawValue).joined(separator: ", ")
            throw Failure(
                .unsupportedAssignor,
                "there is no assignor '\(assignor.prefix(50))': use one of \(known), or one that the "
                    + "member can carry out itself")
        }
    }

    /// Whether the partitions have to be shared out anew when this member becomes the other.
    func wantsOther(than other: GroupMember) -> Bool {
        subscription != other.subscription || assignor != other.assignor
            || ownAssignors != other.ownAssignors || rack != other.rack
    }
}
