import Coordination
import Essentials

/// Estimates of resident memory in bytes, by which groups are charged (X5).
enum Footprint {
    /// A group without members or offsets, in all tables.
    static func group(_ name: String) -> Int { 1_024 + 2 * name.footprint }
    /// The minimum per member, large enough that typical subscription and assignment changes cause no growth.
    static let member = 2_048
    /// A partition that the coordinator assigns, in all indexes.
    static let partition = 256
    /// The tables for the offsets of one topic.
    static let topicOffsetTables = 256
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
        for name in clientAssignors { bytes += name.footprint }
        for offer in protocols { bytes += 48 + offer.name.footprint + offer.metadata.count }
        return max(Footprint.member, bytes)
    }

    /// The footprint including the index entries for every partition that a classic member lists.
    var footprintInConsumerGroup: Int {
        guard isClassic else { return footprint }
        let named = (classicAssignedPartitions + ownedPartitionsAtJoin).reduce(0) {
            $0 + $1.numbers.count
        }
        return footprint + named * Footprint.partition
    }
}

extension CommittedOffset {
    var footprint: Int { 128 + topicName.footprint + metadata.footprint }
}

extension PendingOffsets {
    var footprint: Int { offsets.reduce(256) { $0 + $1.footprint } }
}

extension GroupMetadata {
    var footprint: Int {
        let names = classic.map { $0.protocolType.utf8.count + $0.protocolName.utf8.count }
        return (names ?? 0) + knownTopics.count * Footprint.topicID
    }
}

extension StepContext {
    /// Admits growth caused by a member's request.
    ///
    /// - Throws: `GROUP_MAX_SIZE_REACHED`.
    mutating func admit(_ growth: Int, to group: String) throws(Failure) {
        try accounts.admit(
            growth, to: group, by: caller, isNew: isGroupNew, else: .groupMaxSizeReached)
    }

    /// Returns whether growth caused by topic changes, and not by a request, is admitted.
    mutating func allows(_ growth: Int, to group: String, mayOverdraw: Bool = false) -> Bool {
        (try? accounts.admit(
            growth, to: group, by: nil, mayOverdraw: mayOverdraw, else: .groupMaxSizeReached))
            != nil
    }
}

extension GroupCoordinator {
    /// Returns whether the group has neither offsets nor members, so that a request counts as creating it.
    func isNew(_ group: String) -> Bool {
        offsets[group] == nil && consumerGroups[group]?.members.isEmpty != false
            && classicGroups[group]?.members.isEmpty != false
    }

    /// Returns 0 if the group does not exist.
    func footprint(of group: String) -> Int {
        guard exists(group) else { return 0 }
        let members = consumerGroups[group]?.footprint ?? classicGroups[group]?.footprint ?? 0
        let bytes = Footprint.group(group) + members + (offsets[group]?.footprint ?? 0)
        guard group.longIDOverhead > 0 else { return bytes }
        // The key of each record has the name, and one step may write them all.
        let memberCount =
            consumerGroups[group]?.members.count ?? classicGroups[group]?.members.count ?? 0
        return bytes + group.longIDOverhead * (memberCount + (offsets[group]?.count ?? 0))
    }

    mutating func charge(_ group: String) {
        context.accounts.charge(footprint(of: group), for: group)
    }

    mutating func chargePendingOffsets(of group: String) {
        pendingAccounts.charge(
            pendingOffsets[group]?.values.reduce(0) { $0 + $1.footprint } ?? 0, for: group)
    }
}
