import Coordination
import Essentials

/// Classic members in a KIP-848 group, during a migration between the protocols.
///
/// The coordinator acts as their leader: it decodes their subscriptions and encodes their assignments. To reconcile, it
/// asks them to rejoin, and each join reports the partitions they own.
///
/// Classic members identify topics by name and may learn of a topic before the coordinator does, so their assignments
/// are also kept by name: see `reserveClassicPartitions`.
extension ConsumerGroup {
    var hasOnlyClassicMembers: Bool { classicCount > 0 && classicCount == members.count }

    // MARK: Protocol upgrade

    /// Upgrades a classic group.
    ///
    /// - Throws: `INCONSISTENT_GROUP_PROTOCOL` if its members do not use the consumer protocol.
    init(_ classic: ClassicGroup, _ topics: any GroupTopics) throws(Failure) {
        self.init(name: classic.name, metadata: classic.metadata)
        for (id, member) in classic.members.sorted(by: { $0.key < $1.key }) {
            guard classic.protocolInfo.protocolType == ConsumerProtocol.type,
                let subscription = member.classicSubscription,
                let assignment = try? ConsumerProtocol.assignment(member.classicAssignment)
            else {
                throw Failure(
                    .inconsistentGroupProtocol,
                    "group '\(name)' is a classic group whose protocol the broker cannot convert "
                        + "(type '\(classic.protocolInfo.protocolType)'); choose another group"
                )
            }
            var member = member
            member.subscribe(as: subscription)
            // Clients need a decodable assignment even if the leader omitted the member.
            if member.classicAssignment.isEmpty {
                member.classicAssignment = ConsumerProtocol.encoded(assignment: [])
            }
            member.assigned = Set(assignment, topics)
            member.target = member.assigned
            member.acknowledgedEpoch = member.epoch
            insert(id, member)
        }
        assignmentBytes = targetOwners.count * Footprint.partition
        changes.isMetadataChanged = true
    }

    /// Restarts all sessions, and the rebalance timeout of members with partitions to revoke.
    mutating func awaitClassicMembers(_ context: inout StepContext) {
        reserveClassicPartitions(&context)
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            renewSession(of: id, &context)
            if !member.revoking.isEmpty { awaitRejoin(of: id, &context) }
        }
    }

    /// G1: reserves the partitions that classic members may be consuming by topic name, until they rejoin.
    ///
    /// This covers topics that their leader assigned before the coordinator knew them, and recreated topics.
    ///
    /// - Returns: whether any unowned partition was reserved.
    @discardableResult
    mutating func reserveClassicPartitions(_ context: inout StepContext) -> Bool {
        guard classicCount > 0, !context.breaks(.unknownTopicOwnersIgnored) else { return false }
        let classic = members.filter(\.value.isClassic).sorted { $0.key < $1.key }
        var isNew = false
        // Assignments come first: a partition owned at join time may have been reassigned since.
        for partitions in [
            \GroupMember.classicAssignedPartitions, \GroupMember.ownedPartitionsAtJoin,
        ] {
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

    /// Stores the assignment that a classic member receives from its next SyncGroup.
    mutating func storeClassicAssignment(of id: String, _ topics: any GroupTopics) {
        guard var member = members[id], member.isClassic else { return }
        memberBytes -= member.footprintInConsumerGroup
        member.classicAssignment = ConsumerProtocol.encoded(
            assignment: member.assigned.named(topics))
        memberBytes += member.footprintInConsumerGroup
        members[id] = member
    }

    // MARK: Requests

    mutating func join(
        _ request: ClassicJoin, _ context: inout StepContext
    ) throws(Failure) -> ClassicJoinResponse {
        try request.check(context)
        guard request.protocolType == ConsumerProtocol.type,
            let first = request.protocols.first,
            let subscription = try? ConsumerProtocol.Subscription(first.metadata)
        else {
            throw Failure(
                .inconsistentGroupProtocol,
                "group '\(name)' uses server-side assignment; only members of protocol type "
                    + "'consumer' can join it")
        }
        let (id, instance) = (request.id.member, request.id.instance)
        if let instance, let holder = memberIDsByInstance[instance], holder != id, !id.isEmpty {
            throw .fencedInstance(instance, of: name)
        }
        let new = id.isEmpty ? context.newMemberID(for: request.client) : id
        let predecessor = try predecessor(of: new, instance: instance, context)
        if predecessor == nil { try context.checkCapacity(of: name, members: members.count) }
        var member =
            predecessor.flatMap { members[$0] }
            ?? GroupMember(
                sessionTimeout: request.sessionTimeout, rebalanceTimeout: request.rebalanceTimeout)
        request.update(&member)
        member.instance = instance
        member.subscribe(as: subscription)
        member.assignor = ""
        member.clientAssignors = []
        member.classicAssignment = []
        member.isTemporarilyAbsent = false
        // The member revoked every partition that it does not list before it joined.
        let owned = new == predecessor ? Set(subscription.owned, context.topics) : []
        member.assigned.formIntersection(owned)
        member.revoking.formIntersection(owned)
        try checkGrowth(to: member, from: predecessor.flatMap { members[$0] }, &context)
        addMember(new, member, after: predecessor, &context)
        renewSession(of: new, &context)
        if !member.revoking.isEmpty { awaitRejoin(of: new, &context) }
        return ClassicJoinResponse(
            member: new, generation: members[new]?.epoch ?? 0, protocolType: request.protocolType,
            protocolName: first.name, leader: "", members: [])
    }

    func sync(_ request: ClassicSync, _ context: inout StepContext) throws(Failure) -> GroupResponse
    {
        let member = try checkClassic(request.id)
        renewSession(of: request.id.member, &context)
        return .classicSynced(
            ClassicSyncResponse(
                protocolType: ConsumerProtocol.type,
                protocolName: member.protocols.first?.name ?? "",
                assignment: member.classicAssignment))
    }

    mutating func heartbeat(
        _ id: ClassicMemberID, _ context: inout StepContext
    ) throws(Failure) -> GroupResponse {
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

    /// Returns whether the member has partitions to revoke or to receive.
    func hasToRejoin(_ member: GroupMember, _ topics: any GroupTopics) -> Bool {
        !member.revoking.isEmpty || !member.assigned.isSubset(of: member.target)
            || member.target.contains { owners[$0] == nil && topics.topic($0.topic) != nil }
    }

    /// Starts the rebalance timeout, unless it is already running.
    private func awaitRejoin(of id: String, _ context: inout StepContext) {
        guard let member = members[id], !context.deadlines.contains(.rebalance(memberName(id)))
        else { return }
        context.deadlines.set(
            .rebalance(memberName(id)), to: context.now + member.revocationTimeout)
    }
}

extension GroupMember {
    /// The latest assignment of a classic member, which it may not have received yet.
    var classicAssignedPartitions: [ConsumerProtocol.Partitions] {
        (try? ConsumerProtocol.assignment(classicAssignment)) ?? []
    }

    /// The partitions that the member owned at its last join and may not have revoked yet.
    var ownedPartitionsAtJoin: [ConsumerProtocol.Partitions] {
        classicSubscription?.owned ?? []
    }

    /// Applies the subscription of a classic consumer, which resolves patterns itself.
    fileprivate mutating func subscribe(as classic: ConsumerProtocol.Subscription) {
        subscription = Subscription(topics: Set(classic.topics).sorted())
        rack = classic.rack
    }
}
