import Coordination
import Essentials

extension ConsumerGroup {
    /// Moves members toward their targets by revoking surplus partitions and assigning unowned ones.
    ///
    /// - Parameter unstable: partitions with a pending transactional offset commit.
    mutating func reconcile(
        requester: String?, unstable: Set<TopicPartition>, _ context: inout StepContext
    ) {
        var next = 0
        // Releasing a partition appends its target owner to the list.
        while next < changes.toReconcile.count {
            let id = changes.toReconcile[next]
            next += 1
            guard let member = members[id],
                id == requester || streams[id] != nil || member.isTemporarilyAbsent
            else { continue }
            revokeSurplus(of: id, member, &context)
            assignUnowned(id, unstable: unstable, context)
        }
        changes.toReconcile = []
        // A classic member is the requester only when it joins.
        if let requester { storeClassicAssignment(of: requester, context.topics) }
    }

    private mutating func revokeSurplus(
        of id: String, _ member: GroupMember, _ context: inout StepContext
    ) {
        let surplus = member.assigned.subtracting(member.target)
        guard !surplus.isEmpty else { return }
        members[id]?.assigned.subtract(surplus)
        changes.members.insert(id)
        changes.toNotify.insert(id)
        if member.isTemporarilyAbsent || streams[id]?.revokesImmediately == true
            || context.breaks(.handOverBeforeRelease)
        {
            release(surplus, of: id)
        } else {
            members[id]?.revoking.formUnion(surplus)
            if member.revoking.isEmpty {
                context.deadlines.set(
                    .rebalance(memberName(id)), to: context.now + member.revocationTimeout)
            }
        }
    }

    /// Assigns the member's unowned target partitions, once it has nothing left to revoke.
    private mutating func assignUnowned(
        _ id: String, unstable: Set<TopicPartition>, _ context: StepContext
    ) {
        guard let member = members[id], member.revoking.isEmpty else { return }
        var free = member.target.subtracting(member.assigned)
        // Classic members can only be assigned topics whose names are known.
        if member.isClassic { free = free.filter { context.topics.topic($0.topic) != nil } }
        // G1: no two owners. A partition stays in `owners` until it is revoked or its owner is removed.
        if !context.breaks(.pendingRevocationIgnored) { free = free.filter { owners[$0] == nil } }
        // G5: a stream carries the committed offset, which is known only once the previous owner's transaction ends.
        // Other members wait when they fetch offsets.
        if streams[id] != nil { free.subtract(unstable) }
        guard !free.isEmpty else { return }
        for partition in free { owners[partition] = id }
        members[id]?.assigned.formUnion(free)
        bumpEpoch(of: id)
        guard streams[id] != nil, let epoch = members[id]?.epoch else { return }
        for partition in free { streams[id]?.assignmentEpochs[partition] = epoch }
    }

    /// Releases a member's partitions and queues their target owners for reconciliation.
    mutating func release(_ partitions: Set<TopicPartition>, of id: String) {
        for partition in partitions.sorted() where owners[partition] == id {
            owners[partition] =
                contestedPartitions.contains(partition) ? holder(of: partition) : nil
            guard owners[partition] == nil else { continue }
            contestedPartitions.remove(partition)
            if let targetOwner = targetOwners[partition] { changes.toReconcile.append(targetOwner) }
        }
    }

    /// Returns a member that still owns a contested partition.
    private func holder(of partition: TopicPartition) -> String? {
        members.first { $0.value.owns(partition) }?.key
    }

    /// Completes the revocation of partitions missing from `owned`; the member must have seen its latest assignment.
    mutating func confirmRevocation(
        _ owned: Set<TopicPartition>, by id: String, _ context: inout StepContext
    ) {
        guard let member = members[id] else { return }
        let revoked = member.revoking.subtracting(owned)
        guard !revoked.isEmpty else { return }
        members[id]?.revoking.subtract(revoked)
        if revoked.count == member.revoking.count {
            context.deadlines.cancel(.rebalance(memberName(id)))
        }
        changes.members.insert(id)
        release(revoked, of: id)
    }
}
