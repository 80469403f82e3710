internal import Coordination
package import Essentials

/// Offsets that a producer has sent in its open transaction: they count when that commits (T13).
package struct PendingOffsets: Equatable, Sendable {
    /// Of the transaction.
    package var number: Int64
    /// By partition.
    package var offsets: [CommittedOffset]
}

extension GroupCoordinator {
    /// The partitions in which a transaction may be about to commit an offset of the group.
    ///
    /// Whoever begins to read there has to wait for that (G5).
    package func unstablePartitions(of group: String) -> Set<TopicPartition> {
        Set(pending[group]?.values.flatMap { $0.offsets.map(\.partition) } ?? [])
    }

    mutating func commit(
        _ request: OffsetCommitRequest, producerID: Int64, number: Int64
    ) throws(Failure) -> GroupAnswer {
        // Producers of old say nothing of the member that has read the records (KIP-447).
        let isFenced = !request.member.isEmpty || request.epoch >= 0
        let group = request.group
        let results = admit(try check(request, fencing: isFenced), to: group)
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
        return .committed(results.map(\.refusal))
    }

    mutating func endTransaction(in group: String, producerID: Int64, number: Int64, commits: Bool)
    {
        // The marker may come again, when the next transaction has sent its offsets.
        guard let known = pending[group]?[producerID], known.number <= number else { return }
        if commits, known.number == number {
            for var offset in known.offsets where !context.topics.isDeleted(offset.partition.topic)
            {
                offset.committedAt = context.wallClock
                store(offset, of: group)
            }
        }
        removePending(of: group, producerID: producerID)
        let heirs = known.offsets.compactMap { consumers[group]?.heirs[$0.partition] }
        consumers[group]?.changes.unsettled += heirs
        settle(group)
    }

    mutating func removePending(of group: String, producerID: Int64) {
        pending[group]?[producerID] = nil
        if pending[group]?.isEmpty == true { pending[group] = nil }
        chargePending(of: group)
        context.output.records.append(.pending(group: group, producerID: producerID, nil))
    }
}
