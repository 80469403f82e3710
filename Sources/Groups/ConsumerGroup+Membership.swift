import Coordination
import Essentials

/// The maximum number of topics in a subscription, and the maximum total length of their names.
private let maxTopics = 50_000
private let maxTopicBytes = 1 << 20
private let maxClientAssignors = 20
/// The maximum total size of a group's subscriptions, which are rewritten with every assignment.
private let maxSubscriptionBytes = 16 << 20

extension ConsumerGroup {
    /// Adds a new or rejoining member without partitions, and returns its id.
    mutating func join(
        _ request: MemberHeartbeat, _ context: inout StepContext
    ) throws(Failure) -> String {
        let id =
            request.member.isEmpty ? context.newMemberID(for: request.client) : request.member
        let predecessor = try predecessor(of: id, instance: request.instance, context)
        if predecessor == nil { try context.checkCapacity(of: name, members: members.count) }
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
        member.isTemporarilyAbsent = false

        try checkGrowth(to: member, from: predecessor.flatMap { members[$0] }, &context)
        addMember(id, member, after: predecessor, &context)
        return id
    }

    /// X5: rejects a member that exceeds the group quota, counting the partitions of the topics it adds.
    func checkGrowth(
        to new: GroupMember, from old: GroupMember?, _ context: inout StepContext
    ) throws(Failure) {
        var growth = new.footprintInConsumerGroup - (old?.footprintInConsumerGroup ?? 0)
        if subscriptions[new.subscription] == nil {
            for name in new.subscription.topics {
                guard let topic = context.topics.topic(named: name), assignedTopics[topic.id] == nil
                else { continue }
                growth += topic.partitionCount * Footprint.partition
            }
        }
        try context.admit(growth, to: name)
    }

    /// Limits the total size of the group's subscriptions and the cost of matching all its patterns.
    private func check(_ new: Subscription, insteadOf old: Subscription?) throws(Failure) {
        guard subscriptionBytes + new.byteCount - (old?.byteCount ?? 0) <= maxSubscriptionBytes
        else {
            throw Failure(
                .invalidRequest,
                "the subscriptions of group '\(name)' already take \(subscriptionBytes) bytes, and at "
                    + "most \(maxSubscriptionBytes) are allowed; subscribe by a pattern instead"
            )
        }
        let text = new.pattern
        guard !text.isEmpty, !subscriptions.keys.contains(where: { $0.pattern == text }) else {
            return
        }
        let existingCost = subscriptions.values.reduce(0) { $0 + ($1.pattern?.cost ?? 0) }
        guard try TopicPattern(text).cost + existingCost <= PatternParser.maxInstructions else {
            throw Failure(
                .invalidRegularExpression,
                "the topic patterns of group '\(name)' are too many or too long; use the same "
                    + "pattern in all members")
        }
    }

    /// Inserts a joining member, replacing its predecessor if it has one.
    mutating func addMember(
        _ id: String, _ member: GroupMember, after predecessor: String?,
        _ context: inout StepContext
    ) {
        let old = predecessor.flatMap { members[$0] }
        if let predecessor {
            remove(predecessor, because: .replaced(predecessor, by: id, in: name), &context)
        }
        insert(id, member)
        if old.map({ $0.needsReassignment(toBecome: member) }) ?? true { bumpEpoch() }
        bumpEpoch(of: id)
        if let epoch = members[id]?.epoch { members[id]?.acknowledgedEpoch = epoch }
        changes.toReconcile.append(id)
    }

    /// Returns the member that a joining member replaces: itself, or the holder of its instance id.
    func predecessor(
        of id: String, instance: String?, _ context: StepContext
    ) throws(Failure) -> String? {
        if let existing = members[id] {
            guard existing.instance == instance else {
                throw Failure(
                    .invalidRequest,
                    "group '\(name)' has a member '\(id)' with another instance id; "
                        + "join with another member id")
            }
            return id
        }
        guard let instance, let holder = memberIDsByInstance[instance] else { return nil }
        // G7: one live member per instance id, so the holder must be absent. Classic members never announce a temporary
        // leave, so they are always replaced.
        guard
            members[holder].map({ $0.isTemporarilyAbsent || $0.isClassic }) == true
                || context.breaks(.liveStaticMemberReplaced)
        else { throw .unreleasedInstance(instance, of: name) }
        return holder
    }

    /// Applies the subscription and owned partitions that a member sent in a heartbeat or on a new stream.
    mutating func applyHeartbeat(
        _ request: MemberHeartbeat, _ context: inout StepContext
    ) throws(Failure) {
        let id = request.member
        let existing = try checkEpoch(request.epoch, of: id, instance: request.instance)
        guard !existing.isClassic else {
            throw Failure(
                .fencedMemberEpoch,
                "member '\(id)' has joined group '\(name)' by the classic protocol; join again with epoch 0"
            )
        }
        let owned = request.owned.map { Set($0) }
        if request.epoch < existing.epoch, streams[id] == nil {
            // Accept the previous epoch as a retry after a lost response, if the member owns nothing unexpected.
            guard let owned, owned.isSubset(of: existing.assigned.union(existing.revoking)) else {
                throw .fencedEpoch(request.epoch, of: id, now: existing.epoch)
            }
        }
        var member = existing
        try member.update(with: request, context)
        if member.subscription != existing.subscription {
            try check(member.subscription, insteadOf: existing.subscription)
        }
        member.isTemporarilyAbsent = false
        if member != existing {
            try checkGrowth(to: member, from: existing, &context)
            update(id, to: member)
        }
        members[id]?.acknowledgedEpoch = request.epoch
        // G4: an absent member loses partitions within its epoch, so a delayed heartbeat must not revive that epoch.
        if existing.isTemporarilyAbsent { bumpEpoch(of: id) }
        changes.toReconcile.append(id)

        // G1: only a report in the current epoch releases partitions, since only then has the member seen them all.
        if request.epoch == existing.epoch || context.breaks(.staleEpochCompletesRevocation) {
            if let report = owned ?? deferredOwnedPartitions[id] {
                confirmRevocation(report, by: id, &context)
                // G4: a delayed commit for a revoked partition must not overwrite those of its next owner.
                if streams[id] == nil, !existing.revoking.isSubset(of: report) { bumpEpoch(of: id) }
            }
            deferredOwnedPartitions[id] = nil
        } else if streams[id] == nil {
            // An assignment may be in flight. Keep the report in case the next heartbeat has the current epoch but
            // omits the owned partitions.
            deferredOwnedPartitions[id] = owned
        }
    }

    /// G4: rejects unknown members and stale epochs.
    ///
    /// - Throws: `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID` or `FENCED_MEMBER_EPOCH`.
    @discardableResult
    func checkEpoch(
        _ epoch: Int32, of id: String, instance: String? = nil
    ) throws(Failure) -> GroupMember {
        let member = try member(id, instance: instance)
        guard epoch <= member.epoch, epoch >= member.acknowledgedEpoch else {
            throw .fencedEpoch(epoch, of: id, now: member.epoch)
        }
        return member
    }

    /// - Throws: `UNKNOWN_MEMBER_ID` or `FENCED_INSTANCE_ID`.
    func member(_ id: String, instance: String?) throws(Failure) -> GroupMember {
        if let instance, let holder = memberIDsByInstance[instance], holder != id {
            throw .fencedInstance(instance, of: name)
        }
        guard let member = members[id] else { throw .unknownMember(id, of: name) }
        return member
    }

    // MARK: Sessions

    /// Attaches a stream, which keeps the member alive while it is open.
    mutating func attach(_ open: OpenStream, to id: String, _ context: inout StepContext) {
        if let old = streams.updateValue(open, forKey: id), old.stream != open.stream {
            context.streams[old.stream] = nil
            context.output.events.append(
                (old.stream, .ended(.replaced(id, by: id, in: name))))
        }
        context.streams[open.stream] = memberName(id)
        context.deadlines.cancel(.session(memberName(id)))
        deferredOwnedPartitions[id] = nil
        // G4: requests from an earlier connection may still arrive. The new epoch fences their commits, which must not
        // overwrite newer ones.
        bumpEpoch(of: id)
        if let epoch = members[id]?.epoch { streams[id]?.firstEpoch = epoch }
        changes.toNotify.insert(id)
        changes.toReconcile.append(id)
    }

    /// Restarts the session timeout of a member without a stream.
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
            removeAndRebalance(id, because: .unknownMember(id, of: name), &context)
        } else {
            markAbsent(id, &context)
        }
    }

    /// Marks a static member as absent, keeping its partitions for the next process with its instance id.
    mutating func markAbsent(_ id: String, _ context: inout StepContext) {
        guard let member = members[id] else { return }
        if let open = streams.removeValue(forKey: id) {
            context.streams[open.stream] = nil
            context.output.events.append((open.stream, .ended(.memberLeft(id, name))))
        }
        members[id]?.isTemporarilyAbsent = true
        changes.members.insert(id)
        confirmRevocation([], by: id, &context)
        if member.target != member.assigned { changes.toReconcile.append(id) }
        renewSession(of: id, &context)
    }

    mutating func sessionExpired(_ id: String, _ context: inout StepContext) {
        guard !context.breaks(.sessionsNeverEnd) else { return renewSession(of: id, &context) }
        removeAndRebalance(id, because: .unknownMember(id, of: name), &context)
    }

    /// G8: fences a member that has not revoked its partitions in time, so that it cannot stall the group.
    mutating func rebalanceTimedOut(_ id: String, _ context: inout StepContext) {
        guard let member = members[id],
            !member.revoking.isEmpty || member.isClassic && hasToRejoin(member, context.topics)
        else { return }
        let reason = Failure(
            .fencedMemberEpoch,
            "member '\(id)' did not revoke \(member.revoking.count) partitions within its rebalance "
                + "timeout of \(member.revocationTimeout.milliseconds) ms; join again with epoch 0, and "
                + "raise the timeout if needed")
        removeAndRebalance(id, because: reason, &context)
    }

    /// Returns the response to a heartbeat; call it after `finishStep`.
    func response(to request: MemberHeartbeat, _ id: String, _ settings: GroupSettings)
        -> MemberHeartbeatResponse?
    {
        guard let member = members[id] else { return nil }
        let hasUpdate =
            request.epoch != member.epoch || !member.revoking.isEmpty
            || request.owned.map { Set($0) != member.assigned } == true
        return MemberHeartbeatResponse(
            member: id, epoch: member.epoch, heartbeatInterval: settings.heartbeatInterval,
            // A stream delivers the assignment as an event. If that has a newer epoch, the reported partitions were
            // ignored, and the member reports them again after the event.
            assignment: hasUpdate && streams[id] == nil ? member.assigned.sorted() : nil)
    }
}

extension GroupMember {
    /// Validates and applies the fields that are set in a heartbeat.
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
                throw Failure(.invalidRequest, "the rebalance timeout must be positive")
            }
            rebalanceTimeout = timeout
        }
        if let topics = request.topics {
            guard topics.count <= maxTopics,
                topics.reduce(0, { $0 + $1.utf8.count }) <= maxTopicBytes
            else {
                throw Failure(
                    .invalidRequest,
                    "a subscription may list at most \(maxTopics) topics, with \(maxTopicBytes) bytes "
                        + "in total; subscribe by a pattern instead")
            }
            subscription.topics = Set(topics).sorted()
        }
        if let pattern = request.topicPattern, pattern != subscription.pattern {
            if !pattern.isEmpty { _ = try TopicPattern(pattern) }
            subscription.pattern = pattern
        }
        if let assignors = request.clientAssignors {
            guard assignors.count <= maxClientAssignors else {
                throw Failure(
                    .invalidRequest,
                    "a member may list at most \(maxClientAssignors) client-side assignors")
            }
            for name in assignors { try checkMemberNames(name) }
            clientAssignors = assignors
        }
        if let assignor = request.assignor { self.assignor = assignor }
        guard
            assignor.isEmpty || Assignor(rawValue: assignor) != nil
                || clientAssignors.contains(assignor)
        else {
            let supported = Assignor.allCases.map(\.rawValue).joined(separator: ", ")
            throw Failure(
                .unsupportedAssignor,
                "there is no assignor '\(assignor.prefix(50))': use one of \(supported), or a "
                    + "client-side assignor that the member lists")
        }
    }

    /// Returns whether replacing this member with `other` requires a new target assignment.
    func needsReassignment(toBecome other: GroupMember) -> Bool {
        subscription != other.subscription || assignor != other.assignor
            || clientAssignors != other.clientAssignors || rack != other.rack
    }
}
