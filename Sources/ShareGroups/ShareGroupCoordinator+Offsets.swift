import Coordination
package import Essentials

/// Changes of start offsets by operators.
extension ShareGroupCoordinator {
    /// Restarts share-partitions at these offsets without their delivery state, creating the group if needed.
    ///
    /// A negative offset removes the share-partition, so that the group's start setting applies again.
    ///
    /// - Throws: `NON_EMPTY_GROUP`, `INVALID_GROUP_ID`, or `GROUP_MAX_SIZE_REACHED` if the quota is exceeded.
    package mutating func alterOffsets(
        _ starts: [TopicPartition: Offset], of group: String, by caller: Principal? = nil
    ) throws(Failure) {
        try checkShareGroupName(group)
        try groups[group]?.checkEmpty()
        let kept = starts.filter { $0.value >= 0 }.sorted { $0.key < $1.key }
        let new = kept.map(\.key).filter { groups[group]?.partitions[$0] == nil }
        try createIfNeeded(group, reading: new, by: caller)
        removePartitions(of: group) { starts[$0] ?? 0 < 0 }
        let written = updateGroup(group) { shareGroup in
            kept.flatMap { shareGroup.restart($0.key, at: $0.value) }
        }
        pendingRecords += (written ?? []).map { [$0] }
    }

    /// Removes the share-partitions of these topics.
    ///
    /// - Throws: `GROUP_ID_NOT_FOUND` or `NON_EMPTY_GROUP`.
    package mutating func deleteOffsets(in topics: Set<TopicID>, of group: String) throws(Failure) {
        try shareGroup(group).checkEmpty()
        removePartitions(of: group) { topics.contains($0.topic) }
    }

    mutating func removePartitions(of group: String, where isRemoved: (TopicPartition) -> Bool) {
        let ids = groups[group]?.partitions.keys.filter(isRemoved) ?? []
        guard !ids.isEmpty else { return }
        let removed = updateGroup(group) { shareGroup in ids.sorted().map { shareGroup.remove($0) }
        }
        for (header, pages) in removed ?? [] { pendingRecords += ([header] + pages).map { [$0] } }
    }
}
