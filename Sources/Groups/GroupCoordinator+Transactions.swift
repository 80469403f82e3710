import Coordination
package import Essentials

/// Offsets sent in an open transaction, which become visible only when it commits (T13).
package struct PendingOffsets: Equatable, Sendable {
    /// The transaction number.
    package var number: Int64
    /// Sorted by partition.
    package var offsets: [CommittedOffset]
}

extension GroupCoordinator {
    /// Returns the partitions with pending transactional offsets, which a new owner must wait for (G5).
    package func unstablePartitions(of group: String) -> Set<TopicPartition> {
        Set(pendingOffsets[group]?.values.flatMap { $0.offsets.map(\.partition) } ?? [])
    }

    mutating func commit(
        _ request: OffsetCommitRequest, producerID: Int64, number: Int64
    ) throws(Failure) -> GroupResponse {
        let group = request.group
        // T13: zombies are fenced by member epoch.
        let results = admit(try check(request, isTransactional: true), to: group)
        defer { charge(group) }
        let existing = pendingOffsets[group]?[producerID].flatMap {
            $0.number == number ? $0.offsets : nil
        }
        let all = (existing ?? []) + results.compactMap { try? $0.get() }
        if !all.isEmpty {
            let newest = Dictionary(all.map { ($0.partition, $0) }, uniquingKeysWith: { $1 })
            let next = PendingOffsets(
                number: number, offsets: newest.values.sorted { $0.partition < $1.partition })
            try pendingAccounts.admit(
                next.footprint - (pendingOffsets[group]?[producerID]?.footprint ?? 0), to: group,
                by: context.caller, else: .throttlingQuotaExceeded)
            pendingOffsets[group, default: [:]][producerID] = next
            chargePendingOffsets(of: group)
            context.output.records.append(.pending(group: group, producerID: producerID, next))
        }
        return .committed(results.map(\.rejection))
    }

    mutating func endTransaction(in group: String, producerID: Int64, number: Int64, commits: Bool)
    {
        // T8: a repeated marker must not end the next transaction, which may already have sent offsets.
        guard let existing = pendingOffsets[group]?[producerID], existing.number <= number else {
            return
        }
        if commits, existing.number == number {
            for var offset in existing.offsets
            where !context.topics.isDeleted(offset.partition.topic) {
                offset.committedAt = context.wallClock
                store(offset, of: group)
            }
        }
        removePendingOffsets(of: group, producerID: producerID)
        let targetOwners = existing.offsets.compactMap {
            consumerGroups[group]?.targetOwners[$0.partition]
        }
        consumerGroups[group]?.changes.toReconcile += targetOwners
        finishStep(group)
    }

    mutating func removePendingOffsets(of group: String, producerID: Int64) {
        pendingOffsets[group]?[producerID] = nil
        if pendingOffsets[group]?.isEmpty == true { pendingOffsets[group] = nil }
        chargePendingOffsets(of: group)
        context.output.records.append(.pending(group: group, producerID: producerID, nil))
    }
}
