import Essentials

/// P23: one slow or stopped follower must not block writes until its session or lag time expires.
///
/// The leader proposes to remove a follower that alone has delayed an `acks=all` write for `replica.write.wait.max.ms`.
/// This is as safe as any ISR shrink: the follower counts until the controller accepts (P12), and the remaining ISR is
/// at least `min.insync.replicas`.
///
/// No follower is removed when all are slow: the leader and a majority of the ISR must have the write. So an ISR of two
/// never shrinks this way. If the majority is slow too, the slowest follower may take twice as long.
extension PartitionLeader {
    /// The offset reached by the whole ISR except the slowest removable followers; `nil` if none is removable.
    var majorityMatchOffset: Offset? {
        let size = assignment.isr.count
        let removableCount = min(size - effectiveMinISR, (size - 1) / 2)
        guard removableCount > 0 else { return nil }
        // This runs several times for each write, so the offsets are sorted on the stack.
        return withUnsafeTemporaryAllocation(of: Offset.self, capacity: size) { ends in
            var count = 0
            for member in assignment.isr where member != id {
                // A follower that has not fetched in this epoch may have none of its records.
                ends.initializeElement(at: count, to: followers[member]?.matchOffset ?? Offset(-1))
                count += 1
            }
            guard removableCount < count else { return nil }
            var initialized = UnsafeMutableBufferPointer(rebasing: ends[..<count])
            initialized.sort()
            return min(matchOffset, initialized[removableCount])
        }
    }

    /// Whether this ISR member is among the few that have delayed a write for too long.
    func isDelayingWrites(_ replica: NodeID) -> Bool {
        guard replica != id, assignment.isr.contains(replica),
            let end = waitingWrites.overdueEnd
        else { return false }
        return followers[replica]?.matchOffset.map { $0 < end } ?? true
    }

    /// Reports a new high watermark to the probations of the followers outside the ISR.
    mutating func updateProbations(now: MonotonicTime) {
        guard !probations.isEmpty else { return }
        for replica in assignment.replicas where !assignment.isr.contains(replica) {
            probations[replica]?.highWatermarkAdvanced(
                to: highWatermark, matchOffset: followers[replica]?.matchOffset ?? 0, now: now)
        }
    }

    /// The earliest time at which a caught-up follower completes its probation.
    var nextProbationEnd: MonotonicTime? {
        var next: MonotonicTime?
        for (replica, probation) in probations
        where !assignment.isr.contains(replica) && !assignment.offlineReplicas.contains(replica)
            && hasAllCommittedRecords(replica)
        {
            guard let end = probation.end(limit: configuration.maxWriteWait) else { continue }
            next = min(next ?? end, end)
        }
        return next
    }
}
