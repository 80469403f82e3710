/// What a starting broker does with each copy of a partition's log found in several log directories.
///
/// Duplicates arise if the log was recreated elsewhere while a directory was offline, or if a crash interrupted a move.
/// The copy created or moved last wins (`LogIdentity.order`), unless it is empty and an older copy may have the only
/// records.
package enum LogCopyDecision: Equatable, Sendable {
    /// Use it as the partition's log.
    case use
    /// Delete it: the winning copy has all its records, or its topic was deleted.
    case delete
    /// Keep it as a stray: nothing shows that its records exist elsewhere.
    case quarantine
    /// Leave it in place and the partition without a log, because a copy's identity is unreadable.
    case leave

    /// What was found in one directory.
    package enum Found: Sendable {
        case log(Copy)
        /// A log with records and an unknown identity.
        case unreadable
    }

    package struct Copy: Sendable {
        package var identity: LogIdentity
        /// Whether the log's topic exists and has a replica on this broker.
        package var isAssigned: Bool
        /// Whether the log's topic is known to be deleted.
        package var isTopicDeleted: Bool
        /// Whether the partition's records can be fetched from another broker.
        package var isLedElsewhere: Bool
        package var hasRecords: Bool
        /// Whether it had committed records, even if they were deleted since.
        package var hadRecords: Bool

        package init(
            identity: LogIdentity, isAssigned: Bool, isTopicDeleted: Bool, isLedElsewhere: Bool,
            hasRecords: Bool, hadRecords: Bool
        ) {
            self.identity = identity
            self.isAssigned = isAssigned
            self.isTopicDeleted = isTopicDeleted
            self.isLedElsewhere = isLedElsewhere
            self.hasRecords = hasRecords
            self.hadRecords = hadRecords
        }

        /// Whether `other` is this log, moved to another directory since.
        fileprivate func wasMoved(to other: Copy) -> Bool {
            identity.isFromFile && other.identity.isFromFile
                && identity.topicID == other.identity.topicID
                && identity.order.brokerEpoch == other.identity.order.brokerEpoch
                && identity.order.moves < other.identity.order.moves
        }
    }

    /// Returns the decision for each copy, in order; at most one is `use`.
    package static func decisions(for found: [Found]) -> [LogCopyDecision] {
        var copies: [Copy] = []
        for finding in found {
            switch finding {
            case .log(let copy): copies.append(copy)
            case .unreadable: return found.map { _ in .leave }
            }
        }
        guard let used = indexOfWinner(copies) else { return [] }
        return copies.indices.map { index in
            if index == used { return .use }
            let copy = copies[index]
            let isCertainlyDeleted = copy.isTopicDeleted && copy.identity.isFromFile
            return copy.wasMoved(to: copies[used]) || isCertainlyDeleted ? .delete : .quarantine
        }
    }

    private static func indexOfWinner(_ copies: [Copy]) -> Int? {
        let assigned = copies.indices.filter { copies[$0].isAssigned }
        let isOlder = { (left: Int, right: Int) in
            copies[left].identity.order < copies[right].identity.order
        }
        // If no copy is assigned, the one that keeps its folder is removed like any other unassigned log.
        guard let newest = assigned.max(by: isOlder) else { return copies.indices.first }
        let copy = copies[newest]
        guard !copy.hasRecords, !copy.hadRecords, !copy.isLedElsewhere else { return newest }
        return assigned.filter { copies[$0].hasRecords }.max(by: isOlder) ?? newest
    }
}
