package import Essentials

extension GroupCoordinator {
    /// Returns the group's committed offsets, sorted; empty for an unknown group.
    package func offsets(of group: String, includingNegative: Bool = false) -> [CommittedOffset] {
        offsets[group]?.sorted.filter { includingNegative || $0.hasValidOffset } ?? []
    }

    package func describe(_ group: String) -> GroupDescription? {
        if let members = consumerGroups[group] { return members.description(context.topics) }
        if let members = classicGroups[group] { return members.description(context.topics) }
        guard offsets[group] != nil else { return nil }
        return GroupDescription(
            summary: GroupSummary(group: group, state: .empty, protocol: .none, memberCount: 0),
            epoch: 0, assignor: "", members: [])
    }

    /// Validates the member epoch of a KIP-848 offset fetch.
    ///
    /// - Throws: `UNKNOWN_MEMBER_ID`, or `STALE_MEMBER_EPOCH` if the member must retry with its current epoch.
    package func checkOffsetFetch(
        of group: String, member id: String, epoch: Int32
    ) throws(Failure) {
        guard let member = try consumerGroups[group]?.member(id, instance: nil),
            member.epoch != epoch
        else { return }
        throw .staleEpoch(epoch, of: id, now: member.epoch)
    }

    /// Returns the subscription that the member has once the coordinator has accepted `heartbeat`.
    package func subscription(after heartbeat: MemberHeartbeat) -> Subscription {
        let holder = heartbeat.instance.flatMap {
            consumerGroups[heartbeat.group]?.memberIDsByInstance[$0]
        }
        let stored = consumerGroups[heartbeat.group]?.members[holder ?? heartbeat.member]?
            .subscription
        return Subscription(
            topics: heartbeat.topics ?? stored?.topics ?? [],
            pattern: heartbeat.topicPattern ?? stored?.pattern ?? "")
    }

    package var summaries: [GroupSummary] {
        let withoutMembers = offsets.keys.filter {
            consumerGroups[$0] == nil && classicGroups[$0] == nil
        }
        let summaries =
            consumerGroups.values.map(\.summary) + classicGroups.values.map(\.summary)
            + withoutMembers.map {
                GroupSummary(group: $0, state: .empty, protocol: .none, memberCount: 0)
            }
        return summaries.sorted { $0.group < $1.group }
    }
}

extension ConsumerGroup {
    var summary: GroupSummary {
        let state: GroupState =
            if members.isEmpty {
                .empty
            } else if metadata.assignmentEpoch != metadata.epoch {
                .assigning
            } else if members.values.allSatisfy(\.isReconciled) {
                .stable
            } else {
                .reconciling
            }
        return GroupSummary(
            group: name, state: state, protocol: .consumer, memberCount: members.count)
    }

    func description(_ topics: any GroupTopics) -> GroupDescription {
        var description = GroupDescription(
            summary: summary, epoch: metadata.epoch, assignor: preferredAssignor,
            members: members.sorted { $0.key < $1.key }.map { id, member in
                var description = member.description(
                    id, topics: member.subscription.topics, assigned: member.assigned,
                    target: member.target)
                // For tools that support only the classic protocol.
                description.classicMetadata = ConsumerProtocol.encoded(
                    topics: member.subscription.topics)
                description.classicAssignment = ConsumerProtocol.encoded(
                    assignment: member.assigned.named(topics))
                return description
            })
        description.assignmentEpoch = metadata.assignmentEpoch
        return description
    }
}

extension ClassicGroup {
    var summary: GroupSummary {
        let state: GroupState =
            switch phase {
            case .empty: .empty
            case .initialDelay, .preparing: .joining
            case .completing: .assigning
            case .stable: .stable
            }
        return GroupSummary(
            group: name, state: state, protocol: .classic(type: protocolInfo.protocolType),
            memberCount: members.count)
    }

    /// Describes the group; partitions are included only for the `consumer` protocol type.
    func description(_ topics: any GroupTopics) -> GroupDescription {
        let areConsumers = protocolInfo.protocolType == ConsumerProtocol.type
        var description = GroupDescription(
            summary: summary, epoch: metadata.epoch, assignor: protocolInfo.protocolName,
            members: members.sorted { $0.key < $1.key }.map { id, member in
                let assignment =
                    areConsumers ? try? ConsumerProtocol.assignment(member.classicAssignment) : nil
                let partitions = Set(assignment ?? [], topics)
                var description = member.description(
                    id, topics: areConsumers ? member.classicSubscription?.topics ?? [] : [],
                    assigned: partitions, target: partitions)
                let chosen = member.protocols.first { $0.name == protocolInfo.protocolName }
                description.classicMetadata = (chosen ?? member.protocols.first)?.metadata ?? []
                description.classicAssignment = member.classicAssignment
                return description
            })
        description.assignmentEpoch = metadata.assignmentEpoch
        return description
    }
}

extension GroupMember {
    fileprivate func description(
        _ id: String, topics: [String], assigned: Set<TopicPartition>,
        target: Set<TopicPartition>
    ) -> GroupDescription.Member {
        var description = GroupDescription.Member(
            id: id, instance: instance, client: client, rack: rack, epoch: epoch, topics: topics,
            topicPattern: subscription.pattern, assigned: assigned.sorted(),
            target: target.sorted())
        description.isClassic = isClassic
        return description
    }
}
