import Coordination
import Essentials

/// A pending request to a member's client-side assignor.
struct AssignorTask: Sendable {
    var assignor: String
    var member: String
    var epoch: Int32
}

extension ConsumerGroup {
    /// The maximum number of topic subscriptions, over all members, sent to a client-side assignor.
    private static let maxSubscriptionsPerTask = 500_000
    /// How often a group that is limited by its quota checks whether its new partitions fit.
    private static let quotaRecheckInterval = Duration.seconds(10)

    /// The partitions to assign, and the topics that each subscription resolves to.
    private struct ResolvedSubscriptions {
        var topics: [TopicID: GroupTopic] = [:]
        var bySubscription: [Subscription: Set<TopicID>] = [:]
        /// Assigned topics that are not deleted but missing from this broker's metadata; their partitions stay put.
        var unknownTopics: [TopicID: Int] = [:]

        var partitionCounts: [TopicID: Int] {
            topics.mapValues(\.partitionCount).merging(unknownTopics) { known, _ in known }
        }

        var footprint: Int { partitionCounts.values.reduce(0, +) * Footprint.partition }
    }

    private func resolveSubscriptions(_ topics: any GroupTopics, ignoringQuota: Bool = false)
        -> ResolvedSubscriptions
    {
        var resolved = ResolvedSubscriptions()
        for (subscription, state) in subscriptions {
            var found = subscription.topics.compactMap { topics.topic(named: $0) }
            found += (state.matching ?? []).compactMap { topics.topic($0) }
            if isLimitedByQuota, !ignoringQuota {
                found.removeAll { assignedTopics[$0.id] == nil }
                for index in found.indices {
                    found[index].partitionCount = min(
                        found[index].partitionCount, assignedTopics[found[index].id] ?? 0)
                }
            }
            for topic in found { resolved.topics[topic.id] = topic }
            resolved.bySubscription[subscription] = Set(found.map(\.id))
        }
        resolved.unknownTopics = assignedTopics.filter { id, _ in
            resolved.topics[id] == nil && topics.topic(id) == nil && !topics.isDeleted(id)
        }
        return resolved
    }

    /// Matches new patterns against all topics; afterwards only changed topics are matched.
    mutating func matchTopics(_ topics: any GroupTopics) {
        for (subscription, state) in subscriptions where state.matching == nil {
            guard let pattern = state.pattern else { continue }
            var names = 0
            let found = topics.topics { name in
                names += 1
                return pattern.matches(name)
            }
            subscriptions[subscription]?.matching = Set(found.map(\.id))
            matchingCost += names * pattern.cost / 100
        }
    }

    private mutating func match(_ changed: Set<TopicID>, _ topics: any GroupTopics) {
        for (subscription, state) in subscriptions where state.matching != nil {
            for id in changed {
                if let topic = topics.topic(id), !topic.isInternal,
                    state.pattern?.matches(topic.name) == true
                {
                    subscriptions[subscription]?.matching?.insert(id)
                } else {
                    subscriptions[subscription]?.matching?.remove(id)
                }
            }
        }
    }

    /// Handles created, changed or deleted topics, and returns whether a new target assignment is needed.
    mutating func topicsChanged(_ changed: Set<TopicID>, _ topics: any GroupTopics) -> Bool {
        guard !members.isEmpty else { return false }
        matchTopics(topics)
        match(changed, topics)
        let isOutdated = changed.contains { id in
            guard let topic = topics.topic(id) else {
                // This broker's metadata may lag, so only a deleted topic is unassigned.
                return assignedTopics[id] != nil && topics.isDeleted(id)
            }
            return assignedTopics[id] != (subscribes(to: topic) ? topic.partitionCount : nil)
        }
        if isOutdated { bumpEpoch() }
        return isOutdated
    }

    func subscribes(to topic: GroupTopic) -> Bool {
        subscriptions.contains { subscription, state in
            subscription.topics.contains(topic.name) || state.matching?.contains(topic.id) == true
        }
    }

    /// Returns whether a member's subscription includes or matches this topic name.
    func subscribes(to topic: String) -> Bool {
        subscriptions.contains { subscription, state in
            subscription.topics.contains(topic) || state.pattern?.matches(topic) == true
        }
    }

    /// Returns whether the subscribed partitions differ from those of the target assignment.
    func isOutdated(_ topics: any GroupTopics) -> Bool {
        !members.isEmpty && resolveSubscriptions(topics).partitionCounts != assignedTopics
    }

    /// Returns the subscribed partitions that are in no member's target.
    func partitionsWithoutTarget(_ topics: any GroupTopics) -> [TopicPartition] {
        guard isOutdated(topics) else { return [] }
        return resolveSubscriptions(topics).topics.values.flatMap(\.partitions).filter {
            targetOwners[$0] == nil
        }
    }

    /// Computes the target assignment, or delegates that to a client-side assignor.
    mutating func computeTarget(_ context: inout StepContext) {
        guard assignorTask == nil else { return }
        guard context.now >= nextAssignmentTime else {
            return context.deadlines.set(.assignment(group: name), to: nextAssignmentTime)
        }
        matchTopics(context.topics)
        isLimitedByQuota = !fitsQuota(&context)
        let matches = subscriptions.values.reduce(0) { $0 + ($1.matching?.count ?? 0) }
        matchBytes = matches * Footprint.topicID
        assignmentBytes = resolveSubscriptions(context.topics).footprint
        let assignor = preferredAssignor
        if let known = Assignor(rawValue: assignor) {
            computeTarget(by: known, &context)
        } else if let member = assigningMember(of: assignor),
            isAssignorInputWithinLimit(context.topics)
        {
            assignorTask = AssignorTask(assignor: assignor, member: member, epoch: metadata.epoch)
            changes.hasNewTask = true
            let timeout = members[member]?.rebalanceTimeout ?? context.settings.rebalanceTimeout
            context.deadlines.set(.assignment(group: name), to: context.now + timeout)
            deferNextAssignment(after: members.count + targetOwners.count, context)
        } else {
            computeTarget(by: .uniform, &context)
        }
    }

    /// Returns whether all subscribed partitions fit the group quota.
    private func fitsQuota(_ context: inout StepContext) -> Bool {
        let requiredBytes = resolveSubscriptions(context.topics, ignoringQuota: true).footprint
        return context.allows(requiredBytes - assignmentBytes, to: name)
    }

    /// Handles the assignment deadline: a deferred assignment, a client-side assignor's timeout, or a quota recheck.
    mutating func handleAssignmentDeadline(_ context: inout StepContext) {
        if assignorTask != nil {
            assignorTask = nil
            computeTarget(by: .uniform, &context)
        } else if isLimitedByQuota, fitsQuota(&context) {
            bumpEpoch()
        } else if isLimitedByQuota {
            context.deadlines.set(
                .assignment(group: name), to: context.now + Self.quotaRecheckInterval)
        }
    }

    private mutating func computeTarget(by assignor: Assignor, _ context: inout StepContext) {
        let resolved = resolveSubscriptions(context.topics)
        let problem = AssignmentProblem(
            members: members.map { id, member in
                AssignmentProblem.Member(
                    id: id, instance: member.instance, rack: member.rack,
                    topics: resolved.bySubscription[member.subscription] ?? [],
                    current: Array(member.target))
            },
            topics: Array(resolved.topics.values),
            racks: { [topics = context.topics] in topics.racks(of: $0) })
        installTarget(assignor.assign(problem), resolved, &context)
    }

    private mutating func installTarget(
        _ assignments: [String: [TopicPartition]], _ resolved: ResolvedSubscriptions,
        _ context: inout StepContext
    ) {
        var targets = assignments.mapValues { Set($0) }
        if !resolved.unknownTopics.isEmpty {
            for (partition, targetOwner) in targetOwners
            where resolved.unknownTopics[partition.topic] != nil {
                targets[targetOwner, default: []].insert(partition)
            }
        }
        targetOwners.removeAll(keepingCapacity: true)
        for id in members.keys.sorted() {
            let target = targets[id] ?? []
            for partition in target { targetOwners[partition] = id }
            guard members[id]?.target != target else { continue }
            members[id]?.target = target
            changes.members.insert(id)
            changes.toReconcile.append(id)
        }
        assignedTopics = resolved.partitionCounts
        metadata.assignmentEpoch = metadata.epoch
        changes.isMetadataChanged = true
        assignorTask = nil
        context.deadlines.cancel(.assignment(group: name))
        if isLimitedByQuota {
            context.deadlines.set(
                .assignment(group: name), to: context.now + Self.quotaRecheckInterval)
        }
        let names = subscriptions.keys.reduce(0) { $0 + $1.topics.count }
        deferNextAssignment(
            after: members.count + targetOwners.count + names / 10 + matchingCost, context)
        matchingCost = 0
    }

    /// Defers the next assignment in proportion to the cost of the last one, to batch changes.
    private mutating func deferNextAssignment(after cost: Int, _ context: StepContext) {
        guard cost > 200 else { return }
        nextAssignmentTime = context.now + .microseconds(50) * cost
    }

    // MARK: Client-side assignors

    /// The assignor that most members ask for.
    var preferredAssignor: String {
        var votes: [String: Int] = [:]
        for member in members.values where !member.assignor.isEmpty {
            votes[member.assignor, default: 0] += 1
        }
        let first = votes.max { ($0.value, $1.key) < ($1.value, $0.key) }
        return first?.key ?? Assignor.uniform.rawValue
    }

    private func assigningMember(of assignor: String) -> String? {
        streams.keys.filter { members[$0]?.clientAssignors.contains(assignor) == true }.min()
    }

    /// Returns whether the assignor's input is small enough to send to a member.
    private func isAssignorInputWithinLimit(_ topics: any GroupTopics) -> Bool {
        let resolved = resolveSubscriptions(topics)
        let names = members.values.reduce(0) {
            $0 + (resolved.bySubscription[$1.subscription]?.count ?? 0)
        }
        return names <= Self.maxSubscriptionsPerTask
    }

    func sendTask(_ context: inout StepContext) {
        guard let assignorTask, let open = streams[assignorTask.member],
            let assigningMember = members[assignorTask.member]
        else {
            return
        }
        let resolved = resolveSubscriptions(context.topics)
        let sorted = members.sorted { $0.key < $1.key }
        let event = AssignmentTask(
            member: assignorTask.member, memberEpoch: assigningMember.epoch,
            assignor: assignorTask.assignor,
            groupEpoch: assignorTask.epoch,
            members: sorted.map { id, member in
                AssignmentTask.Member(
                    id: id, instance: member.instance, rack: member.rack,
                    topics: (resolved.bySubscription[member.subscription] ?? []).sorted(),
                    partitions: member.target.sorted())
            },
            partitions: resolved.topics.values.sorted { $0.id < $1.id }.flatMap(\.partitions))
        context.output.events.append((open.stream, .assign(event)))
    }

    /// Validates and installs the result of a client-side assignor.
    mutating func installTarget(
        _ proposal: ProposedAssignment, _ context: inout StepContext
    ) throws(Failure) {
        try checkEpoch(proposal.memberEpoch, of: proposal.member)
        guard let assignorTask, assignorTask.member == proposal.member,
            assignorTask.epoch == proposal.groupEpoch
        else {
            throw Failure(
                .rebalanceInProgress,
                "group '\(name)' has changed since epoch \(proposal.groupEpoch); "
                    + "a new assignment task follows if needed")
        }
        let resolved = resolveSubscriptions(context.topics)
        // G2: every subscribed partition must be assigned exactly once.
        var given: Set<TopicPartition> = []
        for (id, share) in proposal.assignments.sorted(by: { $0.key < $1.key }) {
            guard let member = members[id] else { throw .unknownMember(id, of: name) }
            let topics = resolved.bySubscription[member.subscription] ?? []
            for partition in share {
                guard topics.contains(partition.topic),
                    (0..<(resolved.topics[partition.topic]?.partitionCount ?? 0))
                        .contains(Int(partition.partition))
                else {
                    throw Failure(
                        .invalidRequest,
                        "the assignment gives \(partition) to member '\(id)', which does not subscribe "
                            + "to it; give each partition to one that does")
                }
                guard given.insert(partition).inserted else {
                    throw Failure(
                        .invalidRequest,
                        "the assignment gives \(partition) to two members; give it to one")
                }
            }
        }
        let expected = resolved.topics.values.reduce(0) { $0 + $1.partitionCount }
        guard given.count == expected else {
            throw Failure(
                .invalidRequest,
                "the assignment omits \(expected - given.count) of \(expected) partitions; "
                    + "assign each to a member")
        }
        installTarget(proposal.assignments, resolved, &context)
    }
}
