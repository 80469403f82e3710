import Coordination
import Essentials

extension GroupCoordinator {
    /// Expires the offsets of groups that have been empty for the retention time, then empty groups without offsets.
    mutating func removeExpired() {
        let limit = context.wallClock - context.settings.offsetsRetention.milliseconds
        var expired: [(group: String, partition: TopicPartition)] = []
        for (group, offsets) in offsets {
            guard let emptySince = emptySince(group), emptySince <= limit else { continue }
            for committed in offsets.sorted where committed.committedAt <= limit {
                expired.append((group, committed.partition))
            }
        }
        for (group, partition) in expired.sorted(by: {
            ($0.group, $0.partition) < ($1.group, $1.partition)
        }) {
            removeOffset(of: group, partition)
        }

        // Keep recently emptied groups, so that a restarting member finds the group's epochs.
        let recent = context.wallClock - context.settings.retentionCheckInterval.milliseconds
        let left = (Array(consumerGroups.keys) + classicGroups.keys).filter { group in
            offsets[group] == nil && emptySince(group).map { $0 <= recent } == true
        }
        for group in left.sorted() { removeEmptyGroup(group) }
    }

    /// Returns when the group became empty: 0 if it never had members, `nil` if it has some.
    private func emptySince(_ group: String) -> Int64? {
        if let group = consumerGroups[group] {
            return group.members.isEmpty ? group.metadata.emptySince : nil
        }
        if let group = classicGroups[group] {
            return group.members.isEmpty ? group.metadata.emptySince : nil
        }
        return 0
    }
}
