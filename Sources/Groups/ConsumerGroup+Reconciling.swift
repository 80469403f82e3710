import Coordination
import Essentials

extension ConsumerGroup {
    /// Moves members toward their targets by revoking surplus partitions and assigning unowned ones.
    ///
    /// - Parameter unstable: partitions with a pending transactional offset commit.
    mutating func reconcile(
        speaker: String?, unstable: Set<TopicPartition>, _ context: inout StepContext
    ) {
        var next = 0
        // Releasing a partition appends its target owner to the list.
        while next < changes.unsettled.count {
            let id = changes.unsettled[next]
            next += 1
            guard let member = members[id],
                id == speaker || streams[id] != nil || member.isAway
            else { continue }
            revokeSurplus(of: id, member, &context)
            takeFree(id, unstable: unstable, context)
        }
        changes.unsettled = []
        // A classic member is the requester only when it joins.
        if let speaker { noteAssignment(of: speaker, context.topics) }
    }

    private mutating func revokeSurplus(
        of id: String, _ member: GroupMember, _ context: inout StepContext
    ) {
        let surplus = member.assigned.subtracting(member.target)
        guard !surplus.isEmpty else { return }
        members[id]?.assigned.subtract(surplus)
        changes.members.insert(id)
        changes.told.insert(id)
        if member.isAway || streams[id]?.releasesAtOnce == true
            || context.breaks(.handOverBeforeRelease)
        {
            release(surplus, of: id)
        } else {
            members[id]?.revoking.formUnion(surplus)
            if member.revoking.isEmpty {
                context.deadlines.set(
                    .rebalance(memberName(id)), to: context.now + member.timeToGiveUp)
            }
        }
    }

    /// Assigns the member's unowned target partitions, once it has nothing left to revoke.
    private mutating func takeFree(
        _ id: String, unstable: Set<TopicPartition>, _ context: StepContext
    ) {
        guard let member = members[id], member.revoking.isEmpty else { return }
        var free = member.target.subtracting(member.assigned)
        // Classic members can only be assigned topics whose names are known.
        if member.isClassic { free = free.filter { context.topics.topic($0.topic) != nil } }
        // G1: no two owners. A partition stays in `owners` until it is revoked or its owner is removed.
        if !context.breaks(.revokingForgotten) { free = free.filter { owners[$0] == nil } }
        // G5: a stream carries the committed offset, which is known only once the previous owner's transaction ends.
        // Other members wait when they fetch offsets.
        if streams[id] != nil { free.subtract(unstable) }
        guard !free.isEmpty else { return }
        for partition in free { owners[partition] = id }
        members[id]?.assigned.formUnion(free)
        beginEpoch(of: id)
        guard streams[id] != nil, let epoch = members[id]?.epoch else { return }
        for partition in free { streams[id]?.givenIn[partition] = epoch }
    }

    /// Releases a member's partitions and queues their target owners for reconciliation.
    mutating func release(_ partitions: Set<TopicPartition>, of id: String) {
        for partition in partitions.sorted() where owners[partition] == id {
            owners[partition] = contested.contains(partition) ? holder(of: partition) : nil
            guard owners[partition] == nil else { continue }
            contested.remove(partition)
            if let heir = heirs[partition] { changes.unsettled.append(heir) }
        }
    }

    /// Returns a member that still owns a contested partition.
    private func holder(of partition: TopicPartition) -> String? {
        members.first { $0.value.has(partition) }?.key
    }

    /// Completes the revocation of partitions missing from `owned`; the member must have seen its latest assignment.
    mutating func confirm(_ owned: Set<TopicPartition>, by id: String, _ context: inout StepContext)
    {
        guard let member = members[id] else { return }
        let givenUp = member.revoking.subtracting(owned)
        guard !givenUp.isEmpty else { return }
        members[id]?.revoking.subtract(givenUp)
        if givenUp.count == member.revoking.count {
            context.deadlines.cancel(.rebalance(memberName(id)))
        }
        changes.members.insert(id)
        release(givenUp, of: id)
    }
}
