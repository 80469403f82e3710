internal import Coordination
internal import Essentials

/// Members of Kafka's classic protocol among those of KIP-848, while a group moves from one to the other.
///
/// The coordinator plays their leader: it reads their subscriptions and writes their assignments. Where others
/// are told what to give up and take, these are asked to join again. They say what they have each time they join.
///
/// They know topics by their names only, and may hear of them before the coordinator does. So what they were told
/// is kept by name, too: see `keepNamedPartitions`.
extension ConsumerGroup {
    /// Whether nobody is left for whom the coordinator has to share out the partitions.
    var hasOnlyClassicMembers: Bool { classicCount > 0 && classicCount == members.count }

    // MARK: From one protocol to the other

    /// The group as its classic members have left it.
    ///
    /// - Throws: `INCONSISTENT_GROUP_PROTOCOL` if the coordinator does not understand them.
    init(_ classic: ClassicGroup, _ topics: any GroupTopics) throws(Failure) {
        self.init(name: classic.name, head: classic.head)
        for (id, member) in classic.members.sorted(by: { $0.key < $1.key }) {
            guard classic.terms.protocolType == ConsumerProtocol.type,
                let subscription = member.classicSubscription,
                let assignment = try? ConsumerProtocol.assignment(member.classicAssignment)
            else {
                throw Failure(
                    .inconsistentGroupProtocol,
                    "the members of group '\(name)' share out its partitions themselves, in a way that "
                        + "brokers don't know (type '\(classic.terms.protocolType)'); choose another group"
                )
            }
            var member = member
            member.subscribe(as: subscription)
            // Clients want to read something, also where the leader has left a member out.
            if member.classicAssignment.isEmpty {
                member.classicAssignment = ConsumerProtocol.encoded(assignment: [])
            }
            member.assigned = Set(assignment, topics)
            member.target = member.assigned
            member.knownEpoch = member.epoch
            insert(id, member)
        }
        assignmentBytes = heirs.count * Footprint.partition
        changes.isHeadChanged = true
    }

    /// All members have a whole session to be heard of, and to join again if they have something to give up.
    mutating func awaitClassicMembers(_ context: inout StepContext) {
        keepNamedPartitions(&context)
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            renewSession(of: id, &context)
            if !member.revoking.isEmpty { awaitRejoin(of: id, &context) }
        }
    }

    /// Leaves to classic members whatever they may be reading by a topic's name, until they have joined again.
    ///
    /// That is a topic that their leader shared out before the coordinator had heard of it, and one that was made
    /// again under its name.
    ///
    /// - Returns: whether there was something that nobody else has.
    @discardableResult
    mutating func keepNamedPartitions(_ context: inout StepContext) -> Bool {
        guard classicCount > 0, !context.breaks(.namesForgotten) else { return false }
        let classic = members.filter(\.value.isClassic).sorted { $0.key < $1.key }
        var isNew = false
        // What somebody had when it joined may have been told to another one since.
        for partitions in [\GroupMember.toldPartitions, \GroupMember.partitionsAtJoin] {
            for (id, member) in classic {
                let kept = Set(member[keyPath: partitions], context.topics).filter {
                    owners[$0] == nil
                }
                guard !kept.isEmpty else { continue }
                for partition in kept { owners[partition] = id }
                members[id]?.revoking.formUnion(kept)
                changes.members.insert(id)
                awaitRejoin(of: id, &context)
                isNew = true
            }
        }
        return isNew
    }

    /// Notes what a classic member that has joined is told when it syncs.
    mutating func noteAssignment(of id: String, _ topics: any GroupTopics) {
        guard var member = members[id], member.isClassic else { return }
        memberBytes -= member.footprintInConsumerGroup
        member.classicAssignment = ConsumerProtocol.encoded(
            assignment: member.assigned.named(topics))
        memberBytes += member.footprintInConsumerGroup
        members[id] = member
    }

    // MARK: Calls

    mutating func join(
        _ request: ClassicJoin, _ context: inout StepContext
    ) throws(Failure) -> ClassicJoined {
        try request.check(context)
        guard request.protocolType == ConsumerProtocol.type,
            let first = request.protocols.first,
            let subscription = try? ConsumerProtocol.Subscription(first.metadata)
        else {
            throw Failure(
                .inconsistentGroupProtocol,
                "group '\(name)' has consumers whose partitions the broker shares out; only other "
                    + "consumers can join them")
        }
        let (id, instance) = (request.id.member, request.id.instance)
        if let instance, let holder = instances[instance], holder != id, !id.isEmpty {
            throw .fencedInstance(instance, of: name)
        }
        let new = id.isEmpty ? context.newMemberID(for: request.client) : id
        let predecessor = try predecessor(of: new, instance: instance, context)
        if predecessor == nil, members.count >= context.settings.maxGroupSize {
            throw .groupIsFull(name, limit: members.count)
        }
        var member =
            predecessor.flatMap { members[$0] }
            ?? GroupMember(
                sessionTimeout: request.sessionTimeout, rebalanceTimeout: request.rebalanceTimeout)
        request.update(&member)
        member.instance = instance
        member.subscribe(as: subscription)
        member.assignor = ""
        member.ownAssignors = []
        member.classicAssignment = []
        member.isAway = false
        // A member has given up the partitions that it does not name before it joined.
        let owned = new == predecessor ? Set(subscription.owned, context.topics) : []
        member.assigned.formIntersection(owned)
        member.revoking.formIntersection(owned)
        try checkGrowth(to: member, from: predecessor.flatMap { members[$0] }, &context)
        admit(new, member, after: predecessor, &context)
        renewSession(of: new, &context)
        if !member.revoking.isEmpty { awaitRejoin(of: new, &context) }
        return ClassicJoined(
            member: new, generation: members[new]?.epoch ?? 0, protocolType: request.protocolType,
            protocolName: first.name, leader: "", members: [])
    }

    func sync(_ request: ClassicSync, _ context: inout StepContext) throws(Failure) -> GroupAnswer {
        let member = try checkClassic(request.id)
        renewSession(of: request.id.member, &context)
        return .classicSynced(
            ClassicSynced(
                protocolType: ConsumerProtocol.type,
                protocolName: member.protocols.first?.name ?? "",
                assignment: member.classicAssignment))
    }

    mutating func heartbeat(
        _ id: ClassicMemberID, _ context: inout StepContext
    ) throws(Failure) -> GroupAnswer {
        let member = try checkClassic(id)
        renewSession(of: id.member, &context)
        guard hasToRejoin(member, context.topics) else {
            context.deadlines.cancel(.rebalance(memberName(id.member)))
            return .done
        }
        awaitRejoin(of: id.member, &context)
        throw .rebalancing(name)
    }

    private func checkClassic(_ id: ClassicMemberID) throws(Failure) -> GroupMember {
        let member = try member(id.member, instance: id.instance)
        guard id.generation == member.epoch else {
            throw .illegalGeneration(id.generation, of: name, now: member.epoch)
        }
        return member
    }

    /// Whether there is something for the member to give up or to take.
    func hasToRejoin(_ member: GroupMember, _ topics: any GroupTopics) -> Bool {
        !member.revoking.isEmpty || !member.assigned.isSubset(of: member.target)
            || member.target.contains { owners[$0] == nil && topics.topic($0.topic) != nil }
    }

    /// The member is out if it does not join again in time.
    private func awaitRejoin(of id: String, _ context: inout StepContext) {
        guard let member = members[id], !context.deadlines.contains(.rebalance(memberName(id)))
        else { return }
        context.deadlines.set(
            .rebalance(memberName(id)), to: context.now + member.timeToGiveUp)
    }
}

extension GroupMember {
    /// What a classic member was told last; it may not have heard of it yet.
    var toldPartitions: [ConsumerProtocol.Partitions] {
        (try? ConsumerProtocol.assignment(classicAssignment)) ?? []
    }

    /// The partitions that the member had when it last joined; it may not have given them up yet.
    var partitionsAtJoin: [ConsumerProtocol.Partitions] {
        classicSubscription?.owned ?? []
    }

    /// Takes the wishes of a classic consumer, which matches patterns itself.
    fileprivate mutating func subscribe(as classic: ConsumerProtocol.Subscription) {
        subscription = Subscription(topics: Set(classic.topics).sorted())
        rack = classic.rack
    }
}
