import Coordination
import Essentials

extension GroupCoordinator {
    /// Traps if the state is inconsistent or violates G1, G2, G3, G7 or X5.
    ///
    /// Scans all state, so it is for simulators only.
    package func checkInvariants() {
        // The simulator must detect a disabled rule by its effect on members.
        guard !context.breaksAnyRule else { return }
        for (name, group) in consumerGroups {
            invariant(group.name == name, "group \(group.name) is kept as \(name)")
            group.checkInvariants(context)
        }
        for (name, group) in classicGroups {
            invariant(consumerGroups[name] == nil, "group \(name) has two protocols")
            group.checkInvariants(context)
        }
        for name in Set(offsets.keys).union(consumerGroups.keys).union(classicGroups.keys) {
            invariant(
                context.accounts.bytes(of: name) == footprint(of: name),
                "X5: group \(name) is not charged for what it holds")
        }
        for (stream, name) in context.streams {
            invariant(
                consumerGroups[name.group]?.streams[name.member]?.stream == stream,
                "stream \(stream.number) is not that of \(name)")
        }
        invariant(
            offsets.values.allSatisfy { !$0.isEmpty }, "a group has an empty table of offsets")
        invariant(
            context.output.records.isEmpty && context.output.responses.isEmpty
                && context.output.events.isEmpty, "a step left output behind")
    }
}

extension ConsumerGroup {
    fileprivate func checkInvariants(_ context: StepContext) {
        var owners: [TopicPartition: String] = [:]
        var targetOwners: [TopicPartition: String] = [:]
        var memberIDsByInstance: [String: String] = [:]
        var subscribed: [Subscription: Int] = [:]
        var classicCount = 0
        for (id, member) in members {
            invariant(
                member.assigned.isDisjoint(with: member.revoking),
                "\(id) has a partition that is both assigned and revoking")
            for partition in member.assigned {
                let other = owners.updateValue(id, forKey: partition)
                invariant(other == nil, "G1: \(partition) belongs to \(id) and \(other ?? "")")
            }
            for partition in member.target {
                let other = targetOwners.updateValue(id, forKey: partition)
                invariant(other == nil, "G2: \(partition) is targeted at \(id) and \(other ?? "")")
            }
            if let instance = member.instance {
                let other = memberIDsByInstance.updateValue(id, forKey: instance)
                invariant(other == nil, "G7: \(id) and \(other ?? "") are both \(instance)")
            }
            subscribed[member.subscription, default: 0] += 1
            if member.isClassic { classicCount += 1 }
            invariant(
                member.epoch <= metadata.epoch && member.acknowledgedEpoch <= member.epoch,
                "G3: \(id) is in epoch \(member.epoch), which the group has not reached")
            let hasSession = context.deadlines.contains(.session(memberName(id)))
            invariant(
                hasSession == (streams[id] == nil),
                "\(id) has both a stream and a session, or neither")
            invariant(
                member.revoking.isEmpty || context.deadlines.contains(.rebalance(memberName(id))),
                "\(id) is revoking partitions without a rebalance timeout")
        }
        for (id, member) in members {
            for partition in member.revoking where self.owners[partition] == id {
                owners[partition] = id
            }
        }
        invariant(
            members.values.allSatisfy { $0.revoking.allSatisfy { owners[$0] != nil } },
            "G1: a partition pending revocation has no owner")
        invariant(owners == self.owners, "the index of owners is wrong")
        invariant(targetOwners == self.targetOwners, "the index of targets is wrong")
        invariant(classicCount == self.classicCount, "classic members are miscounted")
        invariant(
            memberIDsByInstance == self.memberIDsByInstance, "the index of instance ids is wrong")
        invariant(subscribed == subscriptions.mapValues(\.members), "subscriptions are miscounted")
        let patterns = subscriptions.values.reduce(0) { $0 + ($1.pattern?.cost ?? 0) }
        invariant(
            memberBytes
                == members.values.reduce(patterns * Footprint.patternInstruction) {
                    $0 + $1.footprintInConsumerGroup
                }, "X5: the footprints of the members are miscounted")
        invariant(streams.keys.allSatisfy { members[$0] != nil }, "a stream without a member")
        invariant(members.isEmpty == (metadata.emptySince != 0), "emptySince is inconsistent")
        if metadata.assignmentEpoch == metadata.epoch {
            invariant(
                targetOwners.count == assignedTopics.values.reduce(0, +),
                "G2: the target has \(targetOwners.count) partitions, expected \(assignedTopics)")
        } else {
            invariant(
                members.isEmpty || context.deadlines.contains(.assignment(group: name)),
                "the target assignment is stale and no assignment is scheduled")
        }
    }
}

extension ClassicGroup {
    fileprivate func checkInvariants(_ context: StepContext) {
        var memberIDsByInstance: [String: String] = [:]
        for (id, member) in members {
            if let instance = member.instance {
                let other = memberIDsByInstance.updateValue(id, forKey: instance)
                invariant(other == nil, "G7: \(id) and \(other ?? "") are both \(instance)")
            }
            let hasParkedRequest = parkedJoins[id] != nil || parkedSyncs[id] != nil
            invariant(
                context.deadlines.contains(.session(memberName(id))) != hasParkedRequest,
                "\(id) has both a parked request and a session deadline, or neither")
            invariant(member.epoch <= metadata.epoch, "G3: \(id) is ahead of its group")
        }
        invariant(
            memberIDsByInstance == self.memberIDsByInstance, "the index of instance ids is wrong")
        invariant(footprint == currentFootprint, "X5: the footprint of \(name) is out of date")
        let waiting = Set(parkedJoins.keys).union(parkedSyncs.keys)
        invariant(waiting.isSubset(of: members.keys), "a non-member has a parked request")
        invariant(
            members.isEmpty || phase != .empty, "\(name) is empty with \(members.count) members")
        let isTimed =
            switch phase {
            case .empty, .stable: false
            case .initialDelay, .preparing, .completing: true
            }
        invariant(
            context.deadlines.contains(.phase(group: name)) == isTimed,
            "the phase deadline of \(name) does not match its phase")
        invariant(
            parkedSyncs.isEmpty || phase == .completing, "a sync is parked in the wrong phase")
        invariant(
            parkedJoins.isEmpty || isTimed && phase != .completing,
            "a join is parked in the wrong phase")
    }
}
