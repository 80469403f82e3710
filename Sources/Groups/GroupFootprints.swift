internal import Coordination
internal import Essentials

/// Estimates of resident memory in bytes, which groups are charged by (X5).
enum Footprint {
    /// A group without members and offsets, in all tables that name it.
    static func group(_ name: String) -> Int { 1_024 + 2 * name.footprint }
    /// The least for a member: enough that an ordinary subscription and assignment can change without growing.
    static let member = 2_048
    /// A partition that the coordinator assigns, in all indexes.
    static let partition = 256
    /// The tables for the offsets of one topic.
    static let topicOfOffsets = 256
    /// An entry of a set or dictionary of topic ids.
    static let topicID = 48
    static let patternInstruction = 96
}

extension GroupMember {
    /// Without the partitions that the coordinator assigns.
    var footprint: Int {
        var bytes = 1_024 + classicAssignment.count + client.clientID.footprint
        bytes += (instance?.footprint ?? 0) + (rack?.footprint ?? 0)
        bytes += subscription.pattern.footprint
        for name in subscription.topics { bytes += name.footprint }
        for name in ownAssignors { bytes += name.footprint }
        for offer in protocols { bytes += 48 + offer.name.footprint + offer.metadata.count }
        return max(Footprint.member, bytes)
    }

    /// Where the coordinator assigns, it also indexes every partition that a classic member names.
    var footprintInConsumerGroup: Int {
        guard isClassic else { return footprint }
        let named = (toldPartitions + partitionsAtJoin).reduce(0) { $0 + $1.numbers.count }
        return footprint + named * Footprint.partition
    }
}

extension CommittedOffset {
    var footprint: Int { 128 + topicName.footprint + metadata.footprint }
}

extension PendingOffsets {
    var footprint: Int { offsets.reduce(256) { $0 + $1.footprint } }
}

extension GroupHead {
    var footprint: Int {
        let names = classic.map { $0.protocolType.utf8.count + $0.protocolName.utf8.count }
        return (names ?? 0) + knownTopics.count * Footprint.topicID
    }
}

extension StepContext {
    /// Lets a group grow by a member's request.
    ///
    /// - Throws: `GROUP_MAX_SIZE_REACHED`.
    mutating func admit(_ growth: Int, to group: String) throws(Failure) {
        try accounts.admit(
            growth, to: group, by: caller, isNew: isGroupNew, else: .groupMaxSizeReached)
    }

    /// Whether a group may grow without a request, because topics have.
    mutating func allows(_ growth: Int, to group: String, mayOverdraw: Bool = false) -> Bool {
        (try? accounts.admit(
            growth, to: group, by: nil, mayOverdraw: mayOverdraw, else: .groupMaxSizeReached))
            != nil
    }
}

extension GroupCoordinator {
    /// Whether a request would create the group, rather than let one grow that is in use.
    func isNew(_ group: String) -> Bool {
        offsets[group] == nil && consumers[group]?.members.isEmpty != false
            && classics[group]?.members.isEmpty != false
    }

    /// 0 if nothing of the group is left.
    func footprint(of group: String) -> Int {
        guard exists(group) else { return 0 }
        let members = consumers[group]?.footprint ?? classics[group]?.footprint ?? 0
        return Footprint.group(group) + members + (offsets[group]?.footprint ?? 0)
    }

    mutating func charge(_ group: String) {
        context.accounts.charge(footprint(of: group), for: group)
    }

    mutating func chargePending(of group: String) {
        pendingAccounts.charge(
            pending[group]?.values.reduce(0) { $0 + $1.footprint } ?? 0, for: group)
    }
}
