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
        Set(pending[group]?.values.flatMap { $0.offsets.map(\.partition) } ?? [])
    }

    mutating func commit(
        _ request: OffsetCommitRequest, producerID: Int64, number: Int64
    ) throws(Failure) -> GroupResponse {
        let group = request.group
        // T13: zombies are fenced by member epoch.
        let results = admit(try check(request, isTransactional: true), to: group)
        defer { charge(group) }
        let known = pending[group]?[producerID].flatMap { $0.number == number ? $0.offsets : nil }
        let all = (known ?? []) + results.compactMap { try? $0.get() }
        if !all.isEmpty {
            let newest = Dictionary(all.map { ($0.partition, $0) }, uniquingKeysWith: { $1 })
            let next = PendingOffsets(
                number: number, offsets: newest.values.sorted { $0.partition < $1.partition })
            try pendingAccounts.admit(
                next.footprint - (pending[group]?[producerID]?.footprint ?? 0), to: group,
                by: context.caller, else: .throttlingQuotaExceeded)
            pending[group, default: [:]][producerID] = next
            chargePending(of: group)
            context.output.records.append(.pending(group: group, producerID: producerID, next))
        }
        return .committed(results.map(\.rejection))
    }

    mutating func endTransaction(in group: String, producerID: Int64, number: Int64, commits: Bool)
    {
        // T8: a repeated marker must not end the next transaction, which may already have sent offsets.
        guard let known = pending[group]?[producerID], known.number <= number else { return }
        if commits, known.number == number {
            for var offset in known.offsets where !context.topics.isDeleted(offset.partition.topic)
            {
                offset.committedAt = context.wallClock
                store(offset, of: group)
            }
        }
        removePending(of: group, producerID: producerID)
        let targetOwners = known.offsets.compactMap { consumers[group]?.targetOwners[$0.partition] }
        consumers[group]?.changes.toReconcile += targetOwners
        finishStep(group)
    }

    mutating func removePending(of group: String, producerID: Int64) {
        pending[group]?[producerID] = nil
        if pending[group]?.isEmpty == true { pending[group] = nil }
        chargePending(of: group)
        context.output.records.append(.pending(group: group, producerID: producerID, nil))
    }
}
